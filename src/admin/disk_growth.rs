//! Measures how fast the logs grow, for the estimate of when the disk will be full.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::log_dirs;
use corelog_base::metrics::{Counter, Gauge, LogDirStatus, MetricsRegistry};

/// The period over which growth is measured.
const WINDOW: Duration = Duration::from_secs(300);

/// After this many of its periodic ticks, a shard has computed the total size of its partitions at least once.
const TICKS_UNTIL_KNOWN: u64 = 2;

/// The growth of the logs and of the disk usage over the last minutes.
#[derive(Debug, Default)]
pub(super) struct DiskGrowth {
    /// Samples of the total size of all logs. It grows by the bytes appended and shrinks by the bytes deleted.
    logs: Samples,
    /// The used bytes of each log directory's file system, by path. Empty on a broker with one directory, whose logs give a smoother rate.
    directories: BTreeMap<String, Samples>,
}

/// Times and sizes in bytes, oldest first.
#[derive(Debug, Default)]
struct Samples(VecDeque<(Duration, u64)>);

impl DiskGrowth {
    /// Records the current size of the logs and the disk usage. `at` is the time since the process started.
    pub(super) fn sample(&mut self, at: Duration, metrics: &MetricsRegistry) {
        let mut shards = metrics.shards().iter();
        if shards.any(|shard| shard.counter(Counter::Ticks) < TICKS_UNTIL_KNOWN) {
            return;
        }
        let shards = metrics.shards().iter();
        let bytes = shards.map(|shard| shard.gauge(Gauge::DiskBytes)).sum();
        self.logs.add(at, bytes);
        let statuses = metrics.directory().each();
        for status in statuses.iter().filter(|_| statuses.len() > 1) {
            if let Some(space) = log_dirs::space(status) {
                let samples = self.directories.entry(status.path.clone()).or_default();
                samples.add(at, space.used_bytes);
            }
        }
    }

    /// The growth rate of all logs together.
    pub(super) fn bytes_per_second(&self) -> f64 {
        self.logs.bytes_per_second()
    }

    /// The estimated time until the first log directory is so full that produce requests are rejected.
    pub(super) fn seconds_until_full(&self, metrics: &MetricsRegistry) -> f64 {
        let statuses = metrics.directory().each();
        if statuses.len() <= 1 {
            let space = metrics.directory().space();
            return space.seconds_until_full(self.bytes_per_second());
        }
        let times = statuses
            .iter()
            .filter_map(|it| self.seconds_until_full_in(it));
        times.fold(f64::INFINITY, f64::min)
    }

    /// The estimated time until one log directory is full. `None` if the directory's space is unknown.
    pub(super) fn seconds_until_full_in(&self, status: &LogDirStatus) -> Option<f64> {
        let samples = self.directories.get(&status.path).unwrap_or(&self.logs);
        Some(log_dirs::space(status)?.seconds_until_full(samples.bytes_per_second()))
    }
}

impl Samples {
    fn add(&mut self, at: Duration, bytes: u64) {
        self.0.push_back((at, bytes));
        while let Some((oldest, _)) = self.0.front()
            && at.saturating_sub(*oldest) > WINDOW
        {
            self.0.pop_front();
        }
    }

    /// The growth rate from the oldest sample to the newest. Negative if more is deleted than appended. 0 until there are two samples.
    fn bytes_per_second(&self) -> f64 {
        let (Some(first), Some(last)) = (self.0.front(), self.0.back()) else {
            return 0.0;
        };
        let seconds = (last.0 - first.0).as_secs_f64();
        if seconds == 0.0 {
            return 0.0;
        }
        (last.1 as f64 - first.1 as f64) / seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::metrics::DirectorySpace;
    use corelog_base::model::ShardId;

    #[test]
    fn the_growth_covers_the_last_minutes_and_starts_when_every_shard_has_counted() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        let mut growth = DiskGrowth::default();
        growth.sample(Duration::from_secs(0), &registry);
        metrics.count(Counter::Ticks, TICKS_UNTIL_KNOWN);
        // The bytes that exist at the start do not count as growth.
        for second in 1..1_000_u64 {
            let bytes = 1_000_000 + if second < 500 { second * 10 } else { 5_000 };
            metrics.set_gauge(Gauge::DiskBytes, bytes);
            growth.sample(Duration::from_secs(second), &registry);
            if second == 400 {
                assert_eq!(growth.bytes_per_second(), 10.0);
            }
        }
        assert_eq!(growth.bytes_per_second(), 0.0);
        metrics.set_gauge(Gauge::DiskBytes, 705_000);
        growth.sample(Duration::from_secs(1_000), &registry);
        assert_eq!(growth.bytes_per_second(), -1_000.0);
    }

    #[test]
    fn the_time_until_full_is_that_of_the_disk_that_fills_first() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        metrics.count(Counter::Ticks, TICKS_UNTIL_KNOWN);
        let status = |path: &str, used_bytes| LogDirStatus {
            path: path.to_owned(),
            space: DirectorySpace {
                used_bytes,
                free_bytes: 1_000 - used_bytes,
                refused_from_bytes: 950,
                guard_level: 0,
            },
            ..LogDirStatus::default()
        };
        let mut growth = DiskGrowth::default();
        for (second, fullest, fastest) in [(0, 800, 50), (10, 810, 150)] {
            metrics.record_log_dirs(vec![status("/a", fullest), status("/b", fastest)]);
            growth.sample(Duration::from_secs(second), &registry);
        }
        assert_eq!(
            growth.seconds_until_full_in(&status("/a", 810)),
            Some(140.0)
        );
        assert_eq!(growth.seconds_until_full(&registry), 80.0);
    }
}
