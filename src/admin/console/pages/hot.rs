//! `/topics/NAME/hot`: the hottest partitions, shards and keys of a topic.

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page, PageError};
use crate::console::html::parts::{self, Tone, share};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, table};
use crate::console::html::units::{byte_rate, count, duration, known, length, percent, rate};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Surveyed};
use corelog_base::model::counted;
use corelog_client::skew::{HotKey, KEYS_VISIBLE_CONFIG, Load, PartitionLoad, ShardLoad, Skew};
use corelog_metadata::Topic;

/// A partition or shard is highlighted if its load is this many times the average.
const HOT_FACTOR: f64 = 2.0;

#[derive(Serialize)]
pub struct Hot {
    topic: String,
    /// Absent until the sampling of the topic's records has finished.
    #[serde(flatten)]
    measured: Option<Measured>,
    survey: Coverage,
}

/// The measured load of a topic. Each list is sorted with the busiest entry first.
#[derive(Serialize)]
struct Measured {
    period_ms: u64,
    records: u64,
    keys_visible: bool,
    offline_partitions: Vec<i32>,
    warning: Option<String>,
    /// The partition whose keys are listed. `null`: the whole topic.
    partition: Option<i32>,
    keys: Vec<HotKey>,
    partitions: Paged<PartitionLoad>,
    shards: Vec<ShardLoad>,
}

pub fn build(
    context: &Context,
    topic: &Topic,
    skew: &Surveyed<Result<Skew, String>>,
) -> Result<Hot, PageError> {
    let partition = context.query.get("partition").parse().ok();
    let measured = match skew.data() {
        None => None,
        Some(Err(error)) => {
            return Err(PageError::unavailable(&format!(
                "The topic cannot be sampled: {error}"
            )));
        }
        Some(Ok(skew)) => Some(Measured {
            period_ms: skew.period_ms,
            records: skew.records,
            keys_visible: skew.keys_visible,
            offline_partitions: skew.offline_partitions.clone(),
            warning: skew.compaction_warning(),
            partition,
            keys: top_keys(skew, partition).to_vec(),
            partitions: context
                .query
                .page_of(skew.partitions.iter().collect())
                .map(PartitionLoad::clone),
            shards: skew.shards.clone(),
        }),
    };
    Ok(Hot {
        topic: topic.name.to_string(),
        measured,
        survey: skew.coverage(),
    })
}

fn top_keys(skew: &Skew, partition: Option<i32>) -> &[HotKey] {
    let Some(partition) = partition else {
        return &skew.keys;
    };
    let found = skew
        .partitions
        .iter()
        .find(|row| row.partition == partition);
    found.map_or(&[], |row| &row.keys)
}

impl Page for Hot {
    fn title(&self) -> String {
        format!("Hot spots of {}", self.topic)
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let Some(skew) = &self.measured else {
            return html! {};
        };
        let load = [
            Text("Share of the topic"),
            Number("Records in"),
            Number("Bytes in"),
        ];
        let keys = [
            Text("Key"),
            Text("Share of the topic"),
            Number("Records in"),
            Number("Partition"),
            Text("Share of the partition"),
        ];
        let partitions = [
            &[Number("Partition")],
            &load[..],
            &[
                Number("Broker"),
                Number("Shard"),
                Text("Top key and its share"),
            ],
        ]
        .concat();
        let shards = [&[Text("Shard")], &load[..], &[Number("Partitions")]].concat();
        html! {
            p {
                (parts::topic_link(&self.topic)) " received " (count(skew.records)) " records in the last "
                (duration(skew.period_ms as f64 / 1e3)) ". The shares of keys are estimates from sampled batches."
                @if let Some(warning) = &skew.warning { " " (warning) }
            }
            @if !skew.offline_partitions.is_empty() {
                p.notice.warn { "The results leave out " (counted(skew.offline_partitions.len(), "offline partition")) "." }
            }
            h2 {
                "Top keys"
                @if let Some(partition) = skew.partition {
                    " of partition " (partition) a href=(query.link_with("partition", "")) { "Show the whole topic" }
                }
            }
            @if !skew.keys_visible {
                p.notice { "Keys are user data, so they are hidden. The broker config " code { (KEYS_VISIBLE_CONFIG) "=true" } " shows them." }
            }
            (table(&keys, &skew.keys, "No key stands out in the sample.", |hot| html! {
                td { (key(hot)) }
                td { (share(Tone::Plain, hot.topic_share)) }
                td.n { (rate(hot.records_per_s)) }
                td.n { (hot.partition) }
                td { (share(Tone::Plain, hot.partition_share)) }
            }))
            h2 { "Partitions" }
            (table(&partitions, &skew.partitions.rows, "No partition has a leader.", |row| html! {
                td.n { a href=(query.link_with("partition", &row.partition.to_string())) { (row.partition) } }
                (load_cells(&row.load, skew.partitions.total))
                td.n { (row.broker) }
                td.n { (known(row.shard, count)) }
                td { @if let Some(hot) = row.keys.first() { (key(hot)) " " small { (percent(hot.partition_share)) } } }
            }))
            (pager(query, &skew.partitions))
            h2 { "Shards" }
            (table(&shards, &skew.shards, "No partition has a leader.", |row| html! {
                td { "Broker " (row.broker) @if let Some(shard) = row.shard { ", shard " (shard) } }
                (load_cells(&row.load, skew.shards.len()))
                td.n { (length(row.partitions)) }
            }))
        }
    }
}

fn key(hot: &HotKey) -> Html {
    match &hot.key {
        Some(key) => parts::name(key),
        None => html! { small { "hidden, " (counted(hot.key_bytes, "byte")) } },
    }
}

fn load_cells(load: &Load, row_count: usize) -> Html {
    html! {
        td { (share(Tone::Warn.when(load.share * row_count as f64 >= HOT_FACTOR), load.share)) }
        td.n { (rate(load.records_per_s)) }
        td.n { (known(load.bytes_per_s, byte_rate)) }
    }
}
