//! The current metrics of this node or of one of its shards.

use std::sync::Arc;

use maud::{Html, html};
use serde::Serialize;

use super::Context;
use crate::console::history::Point;
use crate::console::html::chart::{Line, chart};
use crate::console::html::parts::{Tone, fact, toned_fact};
use crate::console::html::units::{self, byte_rate, count, known, percent, size};
use crate::console::lock;
use crate::process::ProcessMetrics;
use corelog_base::metrics::{Counter, Gauge, ShardMetricValues};
use corelog_base::model::counted;

/// A disk that fills up within this time is highlighted.
const FULL_SOON_SECONDS: f64 = 86_400.0;

/// An open transaction of this age is highlighted, as by the alert CorelogTransactionHanging.
const TRANSACTION_LATE_SECONDS: f64 = 1_200.0;

#[derive(Serialize)]
pub(super) struct NodeSummary {
    pub(super) node: i32,
    phase: String,
    version: &'static str,
    commit: &'static str,
    uptime_seconds: f64,
    /// The usage of the fullest log directory. `null` before the first measurement, and on a node that is only a controller.
    disk_used_ratio: Option<f64>,
    /// The time until produce requests are rejected, at the growth rate of the last 5 minutes. `null` if the logs are not growing.
    seconds_until_full: Option<f64>,
    is_rejecting_produce: bool,
    memory_bytes: u64,
    cpu_seconds: f64,
    open_files: u64,
    #[serde(flatten)]
    activity: Activity,
}

/// The metrics of one shard, or their sums and maxima over all shards. The counters are totals since the process started.
#[derive(Serialize)]
pub(super) struct Activity {
    pub(super) latest: Point,
    pub(super) connections: u64,
    pub(super) partitions: u64,
    under_replicated_partitions: u64,
    under_min_isr_partitions: u64,
    isr_shrinks: u64,
    isr_expands: u64,
    follower_lag_offsets_max: u64,
    follower_lag_ms_max: u64,
    follower_last_fetch_ms_max: u64,
    groups: u64,
    group_members: u64,
    /// The age of the oldest open transaction in the partitions that these shards lead, or 0 if there is none.
    oldest_open_transaction_seconds: u64,
    pub(super) request_bytes_in_flight: u64,
    pub(super) mesh_queue_messages: u64,
    pub(super) fetches_waiting: u64,
    pub(super) acks_waiting: u64,
    disk_bytes: u64,
    journal_size_bytes: u64,
    pub(super) journal_used_bytes: u64,
    journal_full_count: u64,
    pub(super) cache_bytes: u64,
    cache_limit_bytes: u64,
    /// `null` before the first read.
    cache_hit_ratio: Option<f64>,
    shard_count: u64,
    direct_io_shard_count: u64,
    log_directories_offline: u64,
}

/// The metrics of `shard`, or of all shards if it is `None`.
pub(super) fn shards(context: &Context, shard: Option<usize>) -> &[Arc<ShardMetricValues>] {
    let all = context.console.node.metrics.shards();
    shard.map_or(all, |shard| {
        all.get(shard).map_or(&[], std::slice::from_ref)
    })
}

impl Activity {
    pub(super) fn of(context: &Context, shard: Option<usize>) -> Self {
        let shards = shards(context, shard);
        let sum = |gauge| shards.iter().map(|shard| shard.gauge(gauge)).sum::<u64>();
        let max = |gauge| {
            shards
                .iter()
                .map(|shard| shard.gauge(gauge))
                .max()
                .unwrap_or(0)
        };
        let total = |counter| {
            shards
                .iter()
                .map(|shard| shard.counter(counter))
                .sum::<u64>()
        };
        let hits = total(Counter::CacheTailHits) + total(Counter::CacheBlockHits);
        let reads = hits + total(Counter::CacheMisses);
        let latest = lock(&context.console.history).latest(shard);
        Self {
            latest,
            connections: sum(Gauge::Connections),
            partitions: sum(Gauge::Partitions),
            under_replicated_partitions: sum(Gauge::UnderReplicatedPartitions),
            under_min_isr_partitions: sum(Gauge::UnderMinIsrPartitions),
            isr_shrinks: total(Counter::IsrShrinks),
            isr_expands: total(Counter::IsrExpands),
            follower_lag_offsets_max: max(Gauge::FollowerLagOffsetsMax),
            follower_lag_ms_max: max(Gauge::FollowerLagMsMax),
            follower_last_fetch_ms_max: max(Gauge::FollowerLastFetchMsMax),
            groups: sum(Gauge::Groups),
            group_members: sum(Gauge::GroupMembers),
            oldest_open_transaction_seconds: max(Gauge::OldestOpenTransactionAgeSeconds),
            request_bytes_in_flight: sum(Gauge::RequestBytesInFlight),
            mesh_queue_messages: sum(Gauge::MeshQueueMessages),
            fetches_waiting: sum(Gauge::FetchesWaiting),
            acks_waiting: sum(Gauge::AcksWaiting),
            disk_bytes: sum(Gauge::DiskBytes),
            journal_size_bytes: sum(Gauge::JournalSizeBytes),
            journal_used_bytes: sum(Gauge::JournalUsedBytes),
            journal_full_count: total(Counter::JournalFull),
            cache_bytes: sum(Gauge::TailCacheBytes) + sum(Gauge::CacheBlockBytes),
            cache_limit_bytes: sum(Gauge::CacheLimitBytes),
            cache_hit_ratio: (reads > 0).then(|| hits as f64 / reads as f64),
            shard_count: shards.len() as u64,
            direct_io_shard_count: sum(Gauge::DirectIo),
            log_directories_offline: max(Gauge::LogDirectoriesOffline),
        }
    }
}

impl NodeSummary {
    /// Builds the summary. `shard` limits the `activity` metrics to one shard. The disk and process metrics always cover the whole node.
    pub(super) fn of(context: &Context, shard: Option<usize>) -> Self {
        let (node, process) = (&context.console.node, ProcessMetrics::read());
        let space = node.metrics.directory().space();
        let seconds_until_full = lock(&node.growth).seconds_until_full(&node.metrics);
        Self {
            node: node.config.node_id.0,
            phase: node.readiness.phase().to_string(),
            version: env!("CARGO_PKG_VERSION"),
            commit: crate::commit::commit(),
            uptime_seconds: node.started.elapsed().as_secs_f64(),
            disk_used_ratio: (space.used_bytes > 0 || space.free_bytes > 0)
                .then(|| space.used_ratio()),
            seconds_until_full: seconds_until_full.is_finite().then_some(seconds_until_full),
            is_rejecting_produce: space.guard_level > 0,
            memory_bytes: process.resident_memory_bytes,
            cpu_seconds: process.cpu_seconds,
            open_files: process.open_fds,
            activity: Activity::of(context, shard),
        }
    }

    pub(super) fn tiles(&self) -> Html {
        let latest = &self.activity.latest;
        let (tone, time_left) = match self.seconds_until_full {
            _ if self.is_rejecting_produce => (Tone::Bad, "rejecting produce requests".to_owned()),
            Some(seconds) if seconds > 365.0 * 86_400.0 => (Tone::Plain, "over a year".to_owned()),
            Some(seconds) => (
                Tone::Warn.when(seconds < FULL_SOON_SECONDS),
                units::duration(seconds),
            ),
            None if self.disk_used_ratio.is_none() => (Tone::Plain, units::UNKNOWN.to_owned()),
            None => (Tone::Plain, "not growing".to_owned()),
        };
        html! {
            dl.tiles {
                (fact("in", byte_rate(latest.bytes_in_per_second.into())))
                (fact("out", byte_rate(latest.bytes_out_per_second.into())))
                (fact("connections", count(self.activity.connections)))
                (fact("on disk", size(self.activity.disk_bytes)))
                (fact("disk used", known(self.disk_used_ratio, percent)))
                (toned_fact(tone, "time until full", time_left))
            }
        }
    }

    pub(super) fn details(&self) -> Html {
        let activity = &self.activity;
        let alarming = |tone: Tone, label, number: u64| {
            toned_fact(tone.when(number > 0), label, count(number))
        };
        let part = |used, all| format!("{} of {}", size(used), size(all));
        let direct_io = match (activity.direct_io_shard_count, activity.shard_count) {
            (direct, all) if direct == all => "on".to_owned(),
            (direct, all) => format!("on {direct} of {all} shards"),
        };
        let follower_lag = counted(activity.follower_lag_offsets_max, "offset");
        let open_seconds = activity.oldest_open_transaction_seconds as f64;
        let oldest_open = if open_seconds > 0.0 {
            units::duration(open_seconds)
        } else {
            "none".to_owned()
        };
        html! {
            h2 { "Replication and groups" }
            dl.facts {
                (fact("partitions", count(activity.partitions)))
                (alarming(Tone::Warn, "under-replicated", activity.under_replicated_partitions))
                (alarming(Tone::Bad, "below min ISR", activity.under_min_isr_partitions))
                (fact("ISR changes", format!("{} left, {} joined", activity.isr_shrinks, activity.isr_expands)))
                (fact("follower lag", format!("{follower_lag}, {} ms", activity.follower_lag_ms_max)))
                (fact("longest follower silence", format!("{} ms", activity.follower_last_fetch_ms_max)))
                (fact("groups", count(activity.groups)))
                (fact("group members", count(activity.group_members)))
                (toned_fact(Tone::Warn.when(open_seconds > TRANSACTION_LATE_SECONDS), "oldest open transaction", oldest_open))
            }
            h2 { "Storage" }
            dl.facts {
                (fact("journal", part(activity.journal_used_bytes, activity.journal_size_bytes)))
                (fact("journal was full", counted(activity.journal_full_count, "time")))
                (fact("cache", part(activity.cache_bytes, activity.cache_limit_bytes)))
                (fact("cache hits", known(activity.cache_hit_ratio, percent)))
                (fact("O_DIRECT", direct_io))
                (alarming(Tone::Bad, "log directories offline", activity.log_directories_offline))
            }
            h2 { "Process" }
            dl.facts {
                (fact("state", &self.phase))
                (fact("uptime", units::duration(self.uptime_seconds)))
                (fact("memory", size(self.memory_bytes)))
                (fact("CPU time", format!("{:.1} s", self.cpu_seconds)))
                (fact("open files", count(self.open_files)))
            }
        }
    }
}

pub(super) fn main_charts(history: &[Point]) -> Html {
    let traffic: [Line; 2] = [
        ("in", |point| Some(point.bytes_in_per_second)),
        ("out", |point| Some(point.bytes_out_per_second)),
    ];
    let produce: [Line; 2] = [
        ("p50", |point| point.produce_p50_seconds),
        ("p99", |point| point.produce_p99_seconds),
    ];
    html! {
        (chart("Throughput", history, &traffic, byte_rate))
        (chart("Produce latency", history, &produce, units::latency))
        (chart("CPU", history, &[("per shard", |point| Some(point.cpu_ratio))], percent))
    }
}

pub(super) fn storage_charts(history: &[Point]) -> Html {
    let buffers: [Line; 2] = [
        ("cache", |point| Some(point.cache_bytes)),
        ("journal", |point| Some(point.journal_used_bytes)),
    ];
    html! {
        (chart("Disk write latency", history, &[("p99", |point| point.disk_write_p99_seconds)], units::latency))
        (chart("Cache and journal", history, &buffers, units::bytes))
        (chart("Logs on disk", history, &[("size", |point| Some(point.disk_bytes))], units::bytes))
    }
}
