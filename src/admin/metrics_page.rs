//! Encodes the process, disk, shard and API metrics for `/metrics`.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use kafka_protocol::messages::ApiKey;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::disk_growth::DiskGrowth;
use super::log_dirs::{self, Devices};
use super::process::ProcessMetrics;
use super::replica_metrics;
use super::shard_series::{ShardSeries, ShardView};
use corelog_base::metrics::{LOG_LINES_DROPPED, LOG_LINES_SUPPRESSED, MetricsRegistry};

/// Encodes the metrics of all shards as Prometheus metric families on each scrape. It stores no values itself.
#[derive(Debug)]
pub(super) struct ShardCollector {
    pub(super) metrics: MetricsRegistry,
    pub(super) view: ShardView,
    pub(super) started: SystemTime,
    pub(super) growth: Arc<Mutex<DiskGrowth>>,
    pub(super) devices: Devices,
}

impl Collector for ShardCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_process(&mut encoder)?;
        encode_log_lines(&mut encoder)?;
        self.encode_budgets(&mut encoder)?;
        self.encode_directory(&mut encoder)?;
        replica_metrics::encode(&self.metrics, &mut encoder)?;
        ShardSeries::new(&self.metrics, self.view).encode(&mut encoder)
    }
}

fn encode_log_lines(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let counters = [
        (
            "corelog_log_lines_dropped",
            "Log lines lost because stderr was too slow or could not be written",
            &LOG_LINES_DROPPED,
        ),
        (
            "corelog_log_lines_suppressed",
            "Repeated warnings and errors that the rate limit left out of the log",
            &LOG_LINES_SUPPRESSED,
        ),
    ];
    for (name, help, count) in counters {
        let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(count.get()).encode(metric)?;
    }
    Ok(())
}

impl ShardCollector {
    fn encode_process(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let process = ProcessMetrics::read();
        let started = self
            .started
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs_f64();
        let build = [
            ("version", env!("CARGO_PKG_VERSION")),
            ("commit", super::commit::commit()),
        ];
        let info = encoder.encode_descriptor(
            "corelog_build_info",
            "Always 1; the labels have the Corelog version and commit",
            None,
            MetricType::Gauge,
        )?;
        write_gauge(info, &build, 1)?;
        let info = encoder.encode_descriptor(
            "corelog_io_backend_info",
            "Always 1; the label is io_uring or epoll",
            None,
            MetricType::Gauge,
        )?;
        let backend = corelog_io::executor::backend::current();
        write_gauge(info, &[("backend", backend.name())], 1)?;

        let cpu = ConstCounter::new(process.cpu_seconds);
        cpu.encode(encoder.encode_descriptor(
            "process_cpu_seconds",
            "User and system CPU time",
            None,
            MetricType::Counter,
        )?)?;
        let mut gauge = |name, help, value: f64| {
            ConstGauge::new(value).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Gauge,
            )?)
        };
        gauge(
            "process_resident_memory_bytes",
            "Resident memory",
            process.resident_memory_bytes as f64,
        )?;
        gauge(
            "process_open_fds",
            "Open file descriptors",
            process.open_fds as f64,
        )?;
        gauge(
            "process_max_fds",
            "Maximum number of open file descriptors",
            process.max_fds as f64,
        )?;
        gauge(
            "process_start_time_seconds",
            "Start time of the process, in seconds since 1970",
            started,
        )
    }

    fn encode_budgets(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let budgets = [
            (
                "corelog_descriptor_budget",
                "File descriptors assigned to each part of the broker at start",
                self.metrics.descriptor_budget(),
            ),
            (
                "corelog_memory_budget_bytes",
                "Memory assigned to each part of the broker at start",
                self.metrics.memory_budget(),
            ),
        ];
        for (name, help, parts) in budgets {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for &(part, value) in parts {
                ConstGauge::new(value).encode(family.encode_family(&[("part", part)])?)?;
            }
        }
        Ok(())
    }

    fn encode_directory(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let space = self.metrics.directory().space();
        let growth = self.growth.lock().unwrap_or_else(PoisonError::into_inner);
        log_dirs::encode(&self.metrics, &growth, &self.devices, encoder)?;
        let mut gauge = |name, help, value: f64| {
            ConstGauge::new(value).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Gauge,
            )?)
        };
        gauge(
            "corelog_log_directory_used_ratio",
            "Used fraction of the fullest log directory's file system, including other programs' files",
            space.used_ratio(),
        )?;
        gauge(
            "corelog_log_directory_used_bytes",
            "Used bytes of the fullest log directory's file system, including other programs' files",
            space.used_bytes as f64,
        )?;
        gauge(
            "corelog_log_directory_free_bytes",
            "Free bytes of the fullest log directory's file system",
            space.free_bytes as f64,
        )?;
        gauge(
            "corelog_log_directory_limit_bytes",
            "Used bytes of the fullest log directory's file system at which produce requests are rejected",
            space.refused_from_bytes as f64,
        )?;
        gauge(
            "corelog_disk_guard_level",
            "Of the fullest log directory. 0: all writes are accepted; 1: produce requests are rejected, because disk usage has \
             reached log.dirs.high.watermark; 2: writes to internal topics are also rejected, \
             because it has reached log.dirs.reserve.watermark",
            space.guard_level as f64,
        )?;
        gauge(
            "corelog_log_growth_bytes_per_second",
            "Bytes appended minus bytes deleted per second, over the last 5 minutes",
            growth.bytes_per_second(),
        )?;
        gauge(
            "corelog_seconds_until_full",
            "Seconds until the disk guard rejects produce requests in a log directory, at the growth rate of the \
             last 5 minutes; +Inf if the logs are not growing",
            growth.seconds_until_full(&self.metrics),
        )
    }
}

/// The name of an API, as Kafka spells it.
pub(super) fn api_name(api_key: i16) -> String {
    ApiKey::try_from(api_key).map_or_else(|()| "other".to_owned(), |api| format!("{api:?}"))
}

fn write_gauge(
    mut family: MetricEncoder<'_>,
    labels: &impl EncodeLabelSet,
    value: u64,
) -> fmt::Result {
    ConstGauge::new(value).encode(family.encode_family(labels)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::metrics::{Counter, Deletion, DirectorySpace, Gauge, LogDirStatus};
    use corelog_base::model::ShardId;
    use prometheus_client::encoding::prometheus_text;
    use prometheus_client::registry::Registry;

    fn page(metrics: &MetricsRegistry) -> String {
        page_of(metrics, ShardView::Each)
    }

    fn page_of(metrics: &MetricsRegistry, view: ShardView) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(ShardCollector {
            metrics: metrics.clone(),
            view,
            started: SystemTime::now(),
            growth: Arc::default(),
            devices: Devices::default(),
        }));
        let mut page = String::new();
        prometheus_text::encode(&mut page, &registry).unwrap();
        page
    }

    #[test]
    fn the_page_shows_each_shard_and_api_with_its_labels() {
        let registry = MetricsRegistry::new(2);
        let metrics = registry.shard(ShardId(1));
        metrics.record_request(0, 1000, 60, 20_000);
        metrics.record_error(0, 6);
        metrics.set_gauge(Gauge::Partitions, 16);
        metrics.record_disk_write(4096, 1 << 20);
        metrics.count_deleted(Deletion::RetentionMs, 2, 5_000);
        metrics.record_directory(DirectorySpace {
            used_bytes: 80,
            free_bytes: 20,
            refused_from_bytes: 95,
            guard_level: 0,
        });
        let page = page(&registry);
        for line in [
            "corelog_requests_total{shard=\"1\",api=\"Produce\"} 1",
            "corelog_request_bytes_total{shard=\"1\",api=\"Produce\"} 1000",
            "corelog_request_errors_total{shard=\"1\",api=\"Produce\",code=\"6\",error=\"NOT_LEADER_OR_FOLLOWER\"} 1",
            "corelog_partitions{shard=\"0\"} 0",
            "corelog_partitions{shard=\"1\"} 16",
            "corelog_disk_write_bytes_total{shard=\"1\"} 4096",
            "corelog_segments_deleted_total{shard=\"1\",reason=\"retention_ms\"} 2",
            "corelog_deleted_bytes_total{shard=\"1\",reason=\"retention_ms\"} 5000",
            "corelog_log_directory_used_ratio 0.8",
            "corelog_disk_guard_level 0.0",
            "corelog_seconds_until_full +Inf",
            "corelog_disk_write_seconds_count{shard=\"1\"} 1",
            "corelog_request_duration_seconds_count{shard=\"1\",api=\"Produce\",stage=\"total\"} 1",
        ] {
            assert!(
                page.lines().any(|found| found == line),
                "{line} is missing in:\n{page}"
            );
        }
        assert!(
            !page.contains("stage=\"disk\""),
            "a stage that never happened takes no room"
        );
    }

    #[test]
    fn each_log_directory_has_its_series_and_an_offline_one_has_no_space() {
        let registry = MetricsRegistry::new(1);
        let status = |path: &str, failure: Option<&str>| LogDirStatus {
            path: path.to_owned(),
            failure: failure.map(Into::into),
            space: DirectorySpace {
                used_bytes: 80,
                free_bytes: 20,
                ..DirectorySpace::default()
            },
            replica_count: 3,
            ..LogDirStatus::default()
        };
        let statuses = vec![status("/a\"", None), status("/b", Some("EIO"))];
        registry.shard(ShardId(0)).record_log_dirs(statuses);
        let page = page(&registry);
        for line in [
            r#"corelog_log_dir_used_ratio{log_dir="/a\""} 0.8"#,
            r#"corelog_log_dir_offline{log_dir="/b"} 1.0"#,
            r#"corelog_log_dir_replicas{log_dir="/b"} 3.0"#,
        ] {
            assert!(page.lines().any(|found| found == line), "{line}");
        }
        assert!(!page.contains(r#"corelog_log_dir_used_ratio{log_dir="/b"}"#));
    }

    #[test]
    fn every_metric_in_milliseconds_has_a_twin_in_seconds() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        for &gauge in Gauge::ALL {
            metrics.set_gauge(gauge, 1500);
        }
        for &counter in Counter::ALL {
            metrics.count(counter, 1500);
        }
        let page = page(&registry);
        let names = page
            .lines()
            .filter_map(|line| line.strip_suffix("{shard=\"0\"} 1500"));
        let twins: Vec<String> = names
            .filter(|name| name.split('_').any(|word| word == "ms"))
            .map(|name| {
                name.replace("_ms_max", "_max_ms")
                    .replace("_ms", "_seconds")
            })
            .collect();
        assert_eq!(twins.len(), 5);
        for twin in twins {
            let line = format!("{twin}{{shard=\"0\"}} 1.5\n");
            assert!(page.contains(&line), "{twin}");
        }
    }

    #[test]
    fn buckets_are_cumulative_and_end_at_the_count() {
        let registry = MetricsRegistry::new(1);
        let metrics = registry.shard(ShardId(0));
        for ns in [1_000, 20_000, 40_000, u64::MAX / 4] {
            metrics.record_fdatasync(ns);
        }
        let page = page(&registry);
        let bucket = |bound: &str| {
            let line = format!("corelog_fdatasync_seconds_bucket{{shard=\"0\",le=\"{bound}\"}} ");
            page.lines()
                .find_map(|found| found.strip_prefix(&line))
                .unwrap_or_else(|| panic!("{line} in\n{page}"))
        };
        assert_eq!(
            [bucket("1.6384e-05"), bucket("3.2768e-05"), bucket("+Inf")],
            ["1", "2", "4"]
        );
        assert_eq!(
            page.lines()
                .filter(|line| line.starts_with("corelog_fdatasync_seconds_bucket"))
                .count(),
            24
        );
    }

    #[test]
    fn every_family_appears_once_with_help_and_type() {
        let page = page(&MetricsRegistry::new(3));
        let mut helped: Vec<&str> = page
            .lines()
            .filter_map(|line| line.strip_prefix("# HELP "))
            .collect();
        let families = helped.len();
        helped.sort_by_key(|line| line.split(' ').next());
        helped.dedup_by_key(|line| line.split(' ').next());
        assert_eq!(helped.len(), families);
        assert_eq!(
            page.lines()
                .filter(|line| line.starts_with("# TYPE "))
                .count(),
            families
        );
    }

    #[test]
    fn the_totals_have_every_metric_once_whatever_the_number_of_shards() {
        let registry = MetricsRegistry::new(3);
        for (shard, value) in [(0, 2), (1, 7), (2, 4)] {
            let metrics = registry.shard(ShardId(shard));
            for &gauge in Gauge::ALL {
                metrics.set_gauge(gauge, value);
            }
            metrics.record_request(0, value as usize, 60, 10_000 * value);
            metrics.record_error(0, 6);
            metrics.count_deleted(Deletion::RetentionMs, 2, 5_000);
        }
        registry.shard(ShardId(2)).record_request(1, 1, 1, 1);
        let totals = page_of(&registry, ShardView::Total);
        for line in [
            "corelog_partitions 13",
            "corelog_follower_lag_offsets_max 7",
            "corelog_oldest_open_transaction_age_seconds 7",
            "corelog_metadata_lag_seconds 0.007",
            "corelog_log_directories_offline 7",
            "corelog_direct_io 2",
            "corelog_requests_total{api=\"Fetch\"} 1",
            "corelog_request_bytes_total{api=\"Produce\"} 13",
            "corelog_request_errors_total{api=\"Produce\",code=\"6\",error=\"NOT_LEADER_OR_FOLLOWER\"} 3",
            "corelog_segments_deleted_total{reason=\"retention_ms\"} 6",
            "corelog_disk_write_seconds_bucket{le=\"+Inf\"} 0",
            "corelog_request_duration_seconds_count{api=\"Produce\",stage=\"total\"} 3",
            "corelog_request_duration_seconds_bucket{api=\"Produce\",stage=\"total\",le=\"6.5536e-05\"} 2",
        ] {
            let is_there = totals.lines().any(|found| found == line);
            assert!(is_there, "{line} is missing in:\n{totals}");
        }
        let series_without_shards = |page: &str| -> Vec<String> {
            let series = page.lines().filter_map(|line| line.rsplit_once(' '));
            let others = ["shard=\"0\"", "shard=\"1\""];
            series
                .filter(|(name, _)| !others.iter().any(|label| name.contains(label)))
                .map(|(name, _)| {
                    name.replace("{shard=\"2\"}", "")
                        .replace("shard=\"2\",", "")
                })
                .collect()
        };
        assert!(!totals.contains("shard=\""));
        assert_eq!(
            series_without_shards(&totals),
            series_without_shards(&page(&registry))
        );
    }
}
