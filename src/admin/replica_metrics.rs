//! The metrics of replicas that cannot serve requests, and of bad sectors.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use corelog_base::metrics::{MetricsRegistry, UnavailableCount, UnavailableReason};
use corelog_io::bad_sectors;

pub(super) fn encode(
    metrics: &MetricsRegistry,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let (name, help) = (
        "corelog_unavailable_replicas",
        "Replicas on this broker that cannot serve some or all requests, by reason and role",
    );
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for &reason in UnavailableReason::ALL {
        let count = UnavailableCount::of(metrics.shards().iter().map(|shard| &**shard), reason);
        for (role, count) in [("leader", count.leaders), ("follower", count.followers)] {
            let labels = [("reason", reason.name()), ("role", role)];
            ConstGauge::new(count).encode(family.encode_family(&labels)?)?;
        }
    }
    let (name, help) = (
        "corelog_unreadable_sectors",
        "Different sectors of 512 bytes that this process could not read, up to 4,096",
    );
    let counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    ConstCounter::new(bad_sectors::found_count() as u64).encode(counter)
}
