//! The state of each log directory of this broker, for `/metrics` and the console.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::disk_growth::DiskGrowth;
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::metrics::{DirectorySpace, Gauge, LogDirStatus, MetricsRegistry};
use corelog_io::fs;

/// A Prometheus metric family: its name, its help text, and a function that returns a directory's value, if it has one.
type Family<'a> = (&'a str, &'a str, &'a dyn Fn(&LogDirStatus) -> Option<f64>);

/// The status of each log directory, in the order of `log.dirs`.
pub(super) fn statuses(metrics: &MetricsRegistry) -> Vec<LogDirStatus> {
    let mut all = metrics.directory().each();
    // A broker with one directory does not track which replicas it holds, so count them from the shards' gauges.
    if let [only] = &mut all[..] {
        let shards = metrics.shards().iter();
        let counts =
            shards.map(|it| it.gauge(Gauge::Partitions) + it.gauge(Gauge::PartitionsNotOpen));
        only.replica_count = counts.sum::<u64>() as usize;
    }
    all
}

/// The used and free space of a log directory. `None` if the directory is offline, or has not been measured yet.
pub(super) fn space(status: &LogDirStatus) -> Option<DirectorySpace> {
    let is_known = status.failure.is_none() && status.space != DirectorySpace::default();
    is_known.then_some(status.space)
}

/// The device of each log directory's file system, by path. It is read once, because a hung disk must not stall a scrape.
#[derive(Clone, Debug, Default)]
pub(super) struct Devices(BTreeMap<String, u64>);

impl Devices {
    /// Looks up each log directory's device. A directory that does not exist yet gets that of its nearest existing parent. Does blocking I/O.
    pub(super) fn read(config: &BrokerConfig) -> Self {
        let device = |path: PathBuf| {
            let path = absolute_path(&path);
            let found = path.ancestors().find_map(|it| fs::metadata(it).ok())?;
            Some((path.display().to_string(), found.device()))
        };
        Self(config.log_dirs().into_iter().filter_map(device).collect())
    }

    fn sharer_count(&self, status: &LogDirStatus, all: &[LogDirStatus]) -> usize {
        let online = all.iter().filter(|other| other.failure.is_none());
        let device = self.0.get(&status.path);
        let sharers = online.filter(|other| device.is_some() && self.0.get(&other.path) == device);
        sharers.count().max(1)
    }
}

pub(super) fn encode(
    metrics: &MetricsRegistry,
    growth: &DiskGrowth,
    devices: &Devices,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let all = statuses(metrics);
    let families: [Family<'_>; 12] = [
        (
            "corelog_log_dir_offline",
            "1 if the log directory is offline, because it has failed or is not mounted",
            &|status| Some(status.failure.is_some().into()),
        ),
        (
            "corelog_log_dir_cordoned",
            "1 if cordoned.log.dirs keeps new replicas out of the log directory",
            &|status| Some(status.is_cordoned.into()),
        ),
        (
            "corelog_log_dir_replicas",
            "Replicas in the log directory, including offline ones",
            &|status| Some(status.replica_count as f64),
        ),
        (
            "corelog_log_dir_incoming_replicas",
            "Replicas that are moving into the log directory from another one of this broker",
            &|status| Some(status.incoming_count as f64),
        ),
        (
            "corelog_log_dir_used_ratio",
            "Used fraction of the log directory's file system, including other programs' files",
            &|status| Some(space(status)?.used_ratio()),
        ),
        (
            "corelog_log_dir_used_bytes",
            "Used bytes of the log directory's file system, including other programs' files",
            &|status| Some(space(status)?.used_bytes as f64),
        ),
        (
            "corelog_log_dir_free_bytes",
            "Free bytes of the log directory's file system",
            &|status| Some(space(status)?.free_bytes as f64),
        ),
        (
            "corelog_log_dir_deleting_bytes",
            "Bytes of deleted replicas, and of deleted segments after file.delete.delay.ms, that are not free yet",
            &|status| Some(status.deleting_bytes as f64),
        ),
        (
            "corelog_log_dir_limit_bytes",
            "Used bytes of the log directory's file system at which produce requests are rejected",
            &|status| Some(space(status)?.refused_from_bytes as f64),
        ),
        (
            "corelog_log_dir_guard_level",
            "Like corelog_disk_guard_level, for the replicas in the log directory",
            &|status| Some(space(status)?.guard_level as f64),
        ),
        (
            "corelog_log_dir_seconds_until_full",
            "Like corelog_seconds_until_full, for the log directory",
            &|status| growth.seconds_until_full_in(status),
        ),
        (
            "corelog_log_dir_file_system_sharers",
            "Online log directories on this one's file system, including itself; divide by it before adding up bytes",
            &|status| space(status).map(|_| devices.sharer_count(status, &all) as f64),
        ),
    ];
    for (name, help, value) in families {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for status in &all {
            if let Some(value) = value(status) {
                let labels = [("log_dir", status.path.as_str())];
                ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_online_directories_share_a_file_system() {
        let devices = [("/a", 1), ("/b", 1), ("/unmounted", 1), ("/c", 2)];
        let all = devices.map(|(path, _)| LogDirStatus {
            path: path.to_owned(),
            failure: (path == "/unmounted").then(|| "it is empty".into()),
            ..LogDirStatus::default()
        });
        let devices = Devices(devices.map(|(path, id)| (path.to_owned(), id)).into());
        assert_eq!(devices.sharer_count(&all[0], &all), 2);
        assert_eq!(devices.sharer_count(&all[3], &all), 1);
    }
}
