//! Plans the full load: the rate at which each broker has the load that it would have in a six-broker cluster at 1 GB/s.

use std::time::Duration;

use corelog_report::model::reproduce::{
    Batches, DISK_BYTES_PER_BYTE, LEADERS_PER_BROKER, MESSAGE_BYTES, PRODUCER_BYTES_PER_S_MAX,
    REPLICATION_FACTOR, RETENTION_BYTES, SEGMENT_BYTES, full_bytes_per_s,
};

use super::super::flags::ReproduceArgs;
use crate::kafka::client::cluster::Cluster;
use crate::probe::broker_metrics::MetricsUrl;
use crate::setup::run_flags::RunArgs;

/// The warm-up time. It is long enough for retention to begin deleting segments at the full rate.
const WARMUP_S: f64 = 5.0;
const DISK_BASELINE_S: f64 = 2.0;

/// The assumed time from a retention check until the deleted segments' disk space is free.
const DELETION_S: f64 = 1.0;

pub const RETENTION_CHECK: TimeConfig = TimeConfig {
    name: "log.retention.check.interval.ms",
    default: Duration::from_secs(300),
};

/// The broker config that delays freeing a deleted topic's files. The topic's `file.delete.delay.ms` has no effect when the whole topic is deleted.
pub const DELETE_DELAY: TimeConfig = TimeConfig {
    name: "log.segment.delete.delay.ms",
    default: Duration::from_secs(60),
};

/// A broker config in milliseconds.
pub struct TimeConfig {
    name: &'static str,
    default: Duration,
}

impl TimeConfig {
    /// The highest value of this config over all brokers. A broker that does not report its configs is assumed to have the default.
    pub fn longest(&self, cluster: &Cluster) -> Duration {
        // Ask each broker directly, because a broker describes only its own configs.
        let of_broker = |node, address: &str| {
            let broker = Cluster::connect(address).ok()?;
            let ms = broker.broker_settings(node).ok()?.remove(self.name)??;
            Some(Duration::from_millis(ms.parse().ok()?))
        };
        let brokers = cluster.brokers().unwrap_or_default().into_iter();
        let times =
            brokers.map(|(node, address)| of_broker(node, &address.0).unwrap_or(self.default));
        times.max().unwrap_or(self.default)
    }
}

#[derive(Clone, Debug)]
pub struct FullLoadPlan {
    pub brokers: usize,
    pub seconds: f64,
    pub topic_prefix: String,
}

impl FullLoadPlan {
    pub fn new(flags: &ReproduceArgs, brokers: usize) -> Self {
        Self {
            brokers,
            seconds: flags.full_load_duration.as_secs_f64(),
            topic_prefix: flags.topic_prefix.clone(),
        }
    }

    pub fn topic(&self, batches: Batches) -> String {
        format!("{}{}", self.topic_prefix, batches.label())
    }

    pub fn partitions(&self) -> u32 {
        LEADERS_PER_BROKER * self.brokers as u32
    }

    /// The topic's configs. `min.insync.replicas` equals the replication factor, so that no follower can leave the ISR and lighten the load.
    pub fn topic_settings() -> Vec<(String, String)> {
        let settings = [
            ("retention.bytes", RETENTION_BYTES),
            ("segment.bytes", SEGMENT_BYTES),
            ("file.delete.delay.ms", 0),
            ("min.insync.replicas", REPLICATION_FACTOR.into()),
        ];
        let as_text = |(name, value): (&str, u64)| (name.to_owned(), value.to_string());
        settings.map(as_text).into()
    }

    /// The peak disk space of all replicas together, if the brokers check retention at the interval `retention_check`.
    pub fn disk_bytes(&self, retention_check: Duration) -> f64 {
        let replication_factor = f64::from(REPLICATION_FACTOR);
        let bytes_per_s = DISK_BYTES_PER_BYTE * replication_factor * full_bytes_per_s(self.brokers);
        let replicas = replication_factor * f64::from(self.partitions());
        // Add two segments per replica: retention deletes only whole segments, and the active segment is preallocated.
        let retained = replicas * (RETENTION_BYTES + 2 * SEGMENT_BYTES) as f64;
        let overdue = bytes_per_s * (retention_check.as_secs_f64() + DELETION_S);
        (retained + overdue).min(bytes_per_s * (WARMUP_S + self.seconds))
    }

    /// Builds the `corelog-perf run` arguments for one batch size. The disk baseline (a benchmark of the disk without a broker) runs only if all
    /// brokers share a disk, which is then assumed to be this machine's.
    pub fn arguments(
        &self,
        flags: &ReproduceArgs,
        batches: Batches,
        shares_disk: bool,
    ) -> Result<RunArgs, String> {
        let (topic, partitions) = (self.topic(batches), self.partitions());
        let bytes_per_s = full_bytes_per_s(self.brokers);
        let producers = (bytes_per_s / PRODUCER_BYTES_PER_S_MAX).ceil() as usize;
        let producers = producers.next_multiple_of(flags.workers.len().max(1));
        let (batch_bytes, linger_ms, request_bytes) = batches.producer_config();
        let baseline_s = if shares_disk { DISK_BASELINE_S } else { 0.0 };
        let fixed = format!(
            "corelog-perf run --topic={topic} --partitions={partitions} --replication-factor={REPLICATION_FACTOR} --acks=all \
             --idempotence --producers={producers} --consumers={} --rate={bytes_per_s:.0}B/s --message-size={MESSAGE_BYTES} \
             --duration={:.0}ms --warmup={WARMUP_S}s --batch-bytes={batch_bytes} --request-bytes={request_bytes} \
             --linger-ms={linger_ms} --read-duration=0s --baseline-seconds=0s --baseline-write={baseline_s}s",
            self.brokers,
            1e3 * self.seconds,
        );
        let mut words: Vec<_> = fixed.split(' ').map(str::to_owned).collect();
        let settings = Self::topic_settings().into_iter();
        words.extend(settings.map(|(name, value)| format!("--topic-config={name}={value}")));
        let pages = flags.broker_metrics.iter();
        words.extend(pages.map(MetricsUrl::flag));
        flags.run_arguments(words)
    }
}
