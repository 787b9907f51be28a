//! Adds up the shards' metric samples by topic, within the limit on the number of Prometheus series.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use corelog_base::metrics::{ShardSample, Traffic};
use corelog_base::model::{TopicId, TopicName};
use corelog_metadata::MetadataImage;

/// The number of Prometheus series that a topic has on a broker that hosts, or has hosted, one of its replicas.
pub(super) const HOSTED_SERIES: usize = 8;

/// The series reserved per topic. This includes the one for offline partitions, so that an outage does not push other topics over `series_max`.
const SERIES_PER_TOPIC: usize = HOSTED_SERIES + 1;

/// The number of additional series of a topic with tiered storage.
pub(super) const TIERED_SERIES: usize = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct TopicSeries {
    pub(super) hosted: Vec<(TopicName, TopicTotals)>,
    /// The number of partitions without a leader, for the topics that have any.
    pub(super) offline: Vec<(TopicName, u64)>,
    pub(super) omitted_count: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct TopicTotals {
    pub(super) traffic: Traffic,
    pub(super) disk_bytes: u64,
    pub(super) led_bytes: u64,
    pub(super) led_count: u64,
    pub(super) under_replicated_count: u64,
    pub(super) under_min_isr_count: u64,
    pub(super) is_tiered: bool,
    pub(super) remote_bytes: u64,
    pub(super) remote_segment_count: u64,
    pub(super) upload_lag_bytes: u64,
}

impl TopicSeries {
    /// Exports topics in name order until `series_max` is reached, counting all topics of the cluster, not only those hosted here. Brokers with
    /// the same limit therefore export the same topics, and a sum over the cluster is either complete or absent.
    pub(super) fn new(
        image: &MetadataImage,
        samples: &[Arc<ShardSample>],
        is_controller: bool,
        series_max: usize,
    ) -> Self {
        let mut totals = add_up(samples);
        let reports_offline = is_controller && image.leaderless_count() > 0;
        let mut series = Self::default();
        let mut series_count = 0;
        for topic in image.topics() {
            let is_tiered = topic.is_tiered();
            let tiered_count = if is_tiered { TIERED_SERIES } else { 0 };
            series_count += SERIES_PER_TOPIC + tiered_count;
            let hosted = totals.remove(&topic.id).map(|totals| TopicTotals {
                is_tiered,
                ..totals
            });
            let offline = reports_offline
                .then(|| {
                    let partitions = topic.partitions.iter();
                    partitions.filter(|state| state.leader.is_none()).count() as u64
                })
                .filter(|count| *count > 0);
            if series_count <= series_max {
                let name = || topic.name.clone();
                series.hosted.extend(hosted.map(|totals| (name(), totals)));
                series.offline.extend(offline.map(|count| (name(), count)));
            } else {
                series.omitted_count += hosted.map_or(0, |_| HOSTED_SERIES + tiered_count)
                    + usize::from(offline.is_some());
            }
        }
        series
    }
}

fn add_up(samples: &[Arc<ShardSample>]) -> FxHashMap<TopicId, TopicTotals> {
    let mut topics = FxHashMap::<TopicId, TopicTotals>::default();
    for (topic, traffic) in samples.iter().flat_map(|sample| &sample.traffic) {
        let sum = &mut topics.entry(*topic).or_default().traffic;
        sum.bytes_in += traffic.bytes_in;
        sum.records_in += traffic.records_in;
        sum.bytes_out += traffic.bytes_out;
    }
    for replica in samples.iter().flat_map(|sample| &sample.replicas) {
        let totals = topics.entry(replica.partition.topic).or_default();
        totals.disk_bytes += replica.size_bytes;
        if let Some(leader) = replica.leader {
            totals.led_bytes += replica.size_bytes;
            totals.led_count += 1;
            totals.under_replicated_count += u64::from(leader.is_under_replicated);
            totals.under_min_isr_count += u64::from(leader.is_under_min_isr);
        }
    }
    for partition in samples.iter().flat_map(|sample| &sample.tiered) {
        let totals = topics.entry(partition.topic).or_default();
        totals.remote_bytes += partition.remote_bytes;
        totals.remote_segment_count += partition.remote_segment_count;
        totals.upload_lag_bytes += partition.upload_lag_bytes;
    }
    topics
}
