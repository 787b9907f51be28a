//! Keeps the last hour of this node's rates, latencies and gauges, for the console's charts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use serde::Serialize;

use corelog_base::metrics::{
    Counter, Gauge, Latency, LatencyHistogram, MetricsRegistry, ShardMetricValues, Stage,
};

pub(super) const INTERVAL: Duration = Duration::from_secs(5);

/// The number of points in one hour of history. They take about 45 kB for each shard.
const POINTS_MAX: usize = 720;

/// The metrics of one sampling interval, for one shard or for the whole node.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Point {
    /// The end of the interval, since the process started.
    pub(super) uptime_seconds: f32,
    /// The bytes of client requests and responses, counted on the shard that has the client's connection.
    pub(super) bytes_in_per_second: f32,
    pub(super) bytes_out_per_second: f32,
    /// The records that were appended as a leader or as a follower.
    pub(super) records_per_second: f32,
    /// The CPU utilization, averaged over the shards, from 0 to 1.
    pub(super) cpu_ratio: f32,
    /// A latency is `None` if the interval had no such operation.
    pub(super) produce_p50_seconds: Option<f32>,
    pub(super) produce_p99_seconds: Option<f32>,
    pub(super) disk_write_p99_seconds: Option<f32>,
    pub(super) journal_used_bytes: f32,
    pub(super) cache_bytes: f32,
    pub(super) disk_bytes: f32,
}

#[derive(Debug, Default)]
pub(super) struct History {
    node: Track,
    shards: Vec<Track>,
}

#[derive(Debug, Default)]
struct Track {
    last: Option<Totals>,
    /// The sampled intervals, the oldest first.
    points: VecDeque<Point>,
}

/// The cumulative counters of one shard, or summed over all shards, at one moment.
#[derive(Debug, Default)]
struct Totals {
    uptime: Duration,
    bytes_in: u64,
    bytes_out: u64,
    records: u64,
    cpu_seconds: f64,
    produce: Buckets,
    disk_write: Buckets,
}

/// The buckets of a latency histogram, each as its upper bound in nanoseconds and its count.
#[derive(Debug, Default)]
struct Buckets(Vec<(u64, u64)>);

impl History {
    /// Records a point for the node and for each shard. `cpu_seconds` has each shard's total CPU time.
    pub(super) fn sample(
        &mut self,
        uptime: Duration,
        metrics: &MetricsRegistry,
        cpu_seconds: &[f64],
    ) {
        let shards = metrics.shards();
        self.node.sample(uptime, shards, cpu_seconds.iter().sum());
        self.shards.resize_with(shards.len(), Track::default);
        for ((track, shard), cpu_seconds) in self.shards.iter_mut().zip(shards).zip(cpu_seconds) {
            track.sample(uptime, std::slice::from_ref(shard), *cpu_seconds);
        }
    }

    /// The points of one shard, or of the node for `None`. The oldest first.
    pub(super) fn points(&self, shard: Option<usize>) -> Vec<Point> {
        let track = self.track(shard);
        track.map_or_else(Vec::new, |track| track.points.iter().copied().collect())
    }

    pub(super) fn latest(&self, shard: Option<usize>) -> Point {
        let latest = self.track(shard).and_then(|track| track.points.back());
        latest.copied().unwrap_or_default()
    }

    fn track(&self, shard: Option<usize>) -> Option<&Track> {
        shard.map_or(Some(&self.node), |shard| self.shards.get(shard))
    }
}

impl Track {
    fn sample(&mut self, uptime: Duration, shards: &[Arc<ShardMetricValues>], cpu_seconds: f64) {
        let now = Totals::read(uptime, shards, cpu_seconds);
        if let Some(last) = self.last.as_ref().filter(|last| last.uptime < uptime) {
            let seconds = (uptime - last.uptime).as_secs_f32();
            let rate =
                |read: fn(&Totals) -> u64| read(&now).saturating_sub(read(last)) as f32 / seconds;
            let level = |gauge| shards.iter().map(|shard| shard.gauge(gauge)).sum::<u64>() as f32;
            let cpu_cores = (now.cpu_seconds - last.cpu_seconds) as f32 / seconds;
            if self.points.len() == POINTS_MAX {
                self.points.pop_front();
            }
            self.points.push_back(Point {
                uptime_seconds: uptime.as_secs_f32(),
                bytes_in_per_second: rate(|totals| totals.bytes_in),
                bytes_out_per_second: rate(|totals| totals.bytes_out),
                records_per_second: rate(|totals| totals.records),
                cpu_ratio: (cpu_cores / shards.len().max(1) as f32).clamp(0.0, 1.0),
                produce_p50_seconds: now.produce.quantile_since(&last.produce, 0.5),
                produce_p99_seconds: now.produce.quantile_since(&last.produce, 0.99),
                disk_write_p99_seconds: now.disk_write.quantile_since(&last.disk_write, 0.99),
                journal_used_bytes: level(Gauge::JournalUsedBytes),
                cache_bytes: level(Gauge::TailCacheBytes) + level(Gauge::CacheBlockBytes),
                disk_bytes: level(Gauge::DiskBytes),
            });
        }
        self.last = Some(now);
    }
}

impl Totals {
    fn read(uptime: Duration, shards: &[Arc<ShardMetricValues>], cpu_seconds: f64) -> Self {
        let mut totals = Self {
            uptime,
            cpu_seconds,
            ..Self::default()
        };
        for shard in shards {
            totals.records += shard.counter(Counter::RecordsAppended);
            totals.disk_write.add(shard.latency(Latency::DiskWrite));
            for (key, api) in shard.apis() {
                totals.bytes_in += api.bytes_in();
                totals.bytes_out += api.bytes_out();
                if key == ApiKey::Produce as i16 {
                    totals.produce.add(api.stage(Stage::Total));
                }
            }
        }
        totals
    }
}

impl Buckets {
    fn add(&mut self, histogram: &LatencyHistogram) {
        if self.0.is_empty() {
            self.0.extend(histogram.buckets());
            return;
        }
        for ((_, total), (_, count)) in self.0.iter_mut().zip(histogram.buckets()) {
            *total += count;
        }
    }

    /// The latency quantile, in seconds, of the values that were recorded since the `earlier` copy of this histogram. `None` if there are none.
    fn quantile_since(&self, earlier: &Self, quantile: f64) -> Option<f32> {
        let added = self.0.iter().enumerate().map(|(index, &(ns, count))| {
            let before = earlier.0.get(index).map_or(0, |bucket| bucket.1);
            (ns, count.saturating_sub(before))
        });
        let total: u64 = added.clone().map(|(_, count)| count).sum();
        let rank = ((total as f64 * quantile).ceil() as u64).max(1);
        let mut seen = 0;
        for (ns, count) in added {
            seen += count;
            if seen >= rank {
                return Some(ns as f32 / 1e9);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::ShardId;

    #[test]
    fn a_point_covers_only_its_own_interval() {
        let registry = MetricsRegistry::new(2);
        let (shard, mut history) = (registry.shard(ShardId(1)), History::default());
        shard.record_request(0, 1_000_000, 10, 900_000_000);
        history.sample(Duration::ZERO, &registry, &[0.0, 7.0]);
        shard.record_request(0, 500, 50, 2_000_000);
        history.sample(INTERVAL, &registry, &[0.0, 12.0]);
        let node = history.latest(None);
        assert_eq!(
            (node.bytes_in_per_second, node.bytes_out_per_second),
            (100.0, 10.0)
        );
        assert!((0.002..0.0021).contains(&node.produce_p99_seconds.unwrap()));
        assert_eq!(
            (node.cpu_ratio, history.latest(Some(1)).cpu_ratio),
            (0.5, 1.0)
        );
        assert_eq!(history.latest(Some(0)).produce_p99_seconds, None);
    }

    #[test]
    fn points_older_than_an_hour_are_dropped() {
        let (registry, mut history) = (MetricsRegistry::new(1), History::default());
        for tick in 0..=800 {
            history.sample(INTERVAL * tick, &registry, &[0.0]);
        }
        let points = history.points(Some(0));
        assert_eq!((points.len(), points[0].uptime_seconds), (720, 405.0));
    }
}
