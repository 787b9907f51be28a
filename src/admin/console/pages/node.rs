//! `/node` and `/node?shard=N`: the metrics of this node or of one of its shards.

use maud::{Html, html};
use serde::Serialize;

use super::latencies::Latencies;
use super::log_dirs::{self, OwnLogDirRow};
use super::node_summary::{self, Activity, NodeSummary};
use super::{Context, Page, PageError};
use crate::console::history::Point;
use crate::console::html::parts::{Tone, share};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::table;
use crate::console::html::units::{byte_rate, count, rate, size};
use crate::console::lock;
use crate::console::query::Query;

/// A shard that uses this much of its core is highlighted.
const BUSY_RATIO: f64 = 0.85;

#[derive(Serialize)]
pub struct NodePage {
    /// The shard that the page shows. `null` if it covers all shards.
    shard: Option<usize>,
    #[serde(flatten)]
    summary: NodeSummary,
    shards: Vec<ShardRow>,
    log_dirs: Vec<OwnLogDirRow>,
    #[serde(flatten)]
    latencies: Latencies,
    history: Vec<Point>,
}

#[derive(Serialize)]
struct ShardRow {
    shard: usize,
    #[serde(flatten)]
    activity: Activity,
}

pub fn build(context: &Context) -> Result<NodePage, PageError> {
    let all = 0..context.console.node.metrics.shards().len();
    let shard = match context.query.get("shard") {
        "" => None,
        number => {
            let shard = number.parse().ok().filter(|shard| all.contains(shard));
            Some(shard.ok_or_else(|| PageError::not_found("There is no such shard."))?)
        }
    };
    let row = |shard| ShardRow {
        shard,
        activity: Activity::of(context, Some(shard)),
    };
    let history = lock(&context.console.history).points(shard);
    Ok(NodePage {
        shard,
        summary: NodeSummary::of(context, shard),
        shards: all.map(row).collect(),
        log_dirs: log_dirs::own_rows(context),
        latencies: Latencies::of(node_summary::shards(context, shard)),
        history,
    })
}

impl Page for NodePage {
    fn title(&self) -> String {
        match self.shard {
            Some(shard) => format!("Node {}, shard {shard}", self.summary.node),
            None => format!("Node {}", self.summary.node),
        }
    }

    fn reload_seconds(&self) -> Option<u32> {
        Some(10)
    }

    fn body(&self, _: &Query) -> Html {
        let load = [
            "In",
            "Out",
            "Records",
            "Connections",
            "Partitions",
            "Journal",
            "Cache",
        ]
        .map(Number);
        let load = [&[Text("Shard"), Text("CPU")], &load[..]].concat();
        let queues = [
            "Requests in flight",
            "Mesh queue",
            "Fetches waiting",
            "Acks waiting",
        ]
        .map(Number);
        let queues = [&[Text("Shard")], &queues[..]].concat();
        html! {
            (self.summary.tiles())
            div.charts { (node_summary::main_charts(&self.history)) (node_summary::storage_charts(&self.history)) }
            @if !self.log_dirs.is_empty() { h2 { "Log directories" } (log_dirs::own_table(&self.log_dirs)) }
            h2 { "Shards" @if self.shard.is_some() { a href="/node" { "Show the whole node" } } }
            (table(&load, &self.shards, "This node has no shards.", ShardRow::load_cells))
            (self.summary.details())
            h2 { "Queues" }
            (table(&queues, &self.shards, "This node has no shards.", ShardRow::queue_cells))
            (self.latencies.tables())
        }
    }
}

impl ShardRow {
    fn queue_cells(&self) -> Html {
        let activity = &self.activity;
        html! {
            td { "Shard " (self.shard) }
            td.n { (size(activity.request_bytes_in_flight)) }
            td.n { (count(activity.mesh_queue_messages)) }
            td.n { (count(activity.fetches_waiting)) }
            td.n { (count(activity.acks_waiting)) }
        }
    }

    fn load_cells(&self) -> Html {
        let (activity, latest) = (&self.activity, &self.activity.latest);
        let cpu_ratio = f64::from(latest.cpu_ratio);
        html! {
            td { a href={ "/node?shard=" (self.shard) } { "Shard " (self.shard) } }
            td { (share(Tone::Warn.when(cpu_ratio >= BUSY_RATIO), cpu_ratio)) }
            td.n { (byte_rate(latest.bytes_in_per_second.into())) }
            td.n { (byte_rate(latest.bytes_out_per_second.into())) }
            td.n { (rate(latest.records_per_second.into())) }
            td.n { (count(activity.connections)) }
            td.n { (count(activity.partitions)) }
            td.n { (size(activity.journal_used_bytes)) }
            td.n { (size(activity.cache_bytes)) }
        }
    }
}
