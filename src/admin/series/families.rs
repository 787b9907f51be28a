//! The names, help texts and encoding of the per-topic and per-group Prometheus series.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::groups::GroupSeries;
use super::topics::{HOSTED_SERIES, TIERED_SERIES, TopicSeries, TopicTotals};
use crate::viewer::Viewer;
use corelog_client::lag::Lag;

/// A per-topic metric: its name, its help text, and the function that reads its value.
type TopicFamily = (&'static str, &'static str, fn(&TopicTotals) -> u64);

const TOPIC_COUNTERS: &[TopicFamily] = &[
    (
        "corelog_topic_bytes_in",
        "Bytes of record batches that this broker appended to the topic as a leader",
        |topic| topic.traffic.bytes_in,
    ),
    (
        "corelog_topic_records_in",
        "Records that this broker appended to the topic as a leader",
        |topic| topic.traffic.records_in,
    ),
    (
        "corelog_topic_bytes_out",
        "Bytes of record batches that this broker read from the topic for consumers",
        |topic| topic.traffic.bytes_out,
    ),
];

const TOPIC_GAUGES: &[TopicFamily] = &[
    (
        "corelog_topic_size_bytes",
        "Local size of the topic's partitions that this broker leads",
        |topic| topic.led_bytes,
    ),
    (
        "corelog_topic_disk_bytes",
        "Size of all of the topic's replicas on this broker",
        |topic| topic.disk_bytes,
    ),
    (
        "corelog_topic_partitions",
        "Partitions of the topic that this broker leads",
        |topic| topic.led_count,
    ),
    (
        "corelog_topic_under_replicated_partitions",
        "Partitions of the topic that this broker leads and whose ISR is smaller than the replication factor",
        |topic| topic.under_replicated_count,
    ),
    (
        "corelog_topic_under_min_isr_partitions",
        "Partitions of the topic that this broker leads and whose ISR is smaller than min.insync.replicas",
        |topic| topic.under_min_isr_count,
    ),
];

const TIERED_GAUGES: [TopicFamily; TIERED_SERIES] = [
    (
        "corelog_topic_remote_bytes",
        "Bytes in the remote store of the topic's partitions that this broker leads; only for tiered topics",
        |topic| topic.remote_bytes,
    ),
    (
        "corelog_topic_remote_segments",
        "Segments in the remote store of the topic's partitions that this broker leads; only for tiered topics",
        |topic| topic.remote_segment_count,
    ),
    (
        "corelog_topic_remote_upload_lag_bytes",
        "Bytes of the topic's sealed segments that this broker is due to upload; only for tiered topics",
        |topic| topic.upload_lag_bytes,
    ),
];

const _: () = assert!(TOPIC_COUNTERS.len() + TOPIC_GAUGES.len() == HOSTED_SERIES);

/// The most recently collected per-topic and per-group series. Clones share the same data.
#[derive(Clone, Debug, Default)]
pub(crate) struct Families(Arc<Mutex<(TopicSeries, GroupSeries)>>);

impl Families {
    pub(super) fn set(&self, topics: TopicSeries, groups: GroupSeries) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (topics, groups);
    }

    pub(super) fn visible_to(&self, viewer: &Viewer) -> VisibleFamilies {
        let (mut topics, mut groups) = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut has_hidden = false;
        let mut keep = |is_visible: bool| {
            has_hidden |= !is_visible;
            is_visible
        };
        topics
            .hosted
            .retain(|(topic, _)| keep(viewer.sees_topic(topic.as_str())));
        topics
            .offline
            .retain(|(topic, _)| keep(viewer.sees_topic(topic.as_str())));
        groups
            .groups
            .retain(|group| keep(viewer.sees_group(&group.id)));
        for group in &mut groups.groups {
            group
                .lags
                .retain(|(topic, _)| keep(viewer.sees_topic(topic.as_str())));
        }
        VisibleFamilies {
            topics,
            groups,
            has_hidden,
        }
    }
}

/// The series of one scrape.
#[derive(Debug)]
pub(crate) struct VisibleFamilies {
    topics: TopicSeries,
    groups: GroupSeries,
    has_hidden: bool,
}

impl Collector for VisibleFamilies {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (topics, groups) = (&self.topics, &self.groups);
        ConstGauge::new(u64::from(self.has_hidden)).encode(encoder.encode_descriptor(
            "corelog_series_hidden",
            "1 if this scrape lacks the series of topics or groups that its user may not describe",
            None,
            MetricType::Gauge,
        )?)?;
        encode_topics(&mut encoder, topics)?;
        encode_groups(&mut encoder, groups)?;
        encode_gauges(
            &mut encoder,
            "corelog_series_omitted",
            "Series by topic or by group that this node leaves out because of metrics.series.max",
            [
                ([("kind", "topic")], topics.omitted_count as u64),
                ([("kind", "group")], groups.omitted_count as u64),
            ],
        )
    }
}

fn encode_topics(encoder: &mut DescriptorEncoder<'_>, series: &TopicSeries) -> fmt::Result {
    let values = |read: fn(&TopicTotals) -> u64| {
        let topics = series.hosted.iter();
        topics.map(move |(topic, totals)| ([("topic", topic.as_str())], read(totals)))
    };
    for &(name, help, read) in TOPIC_COUNTERS {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in values(read) {
            ConstCounter::new(value).encode(family.encode_family(&labels)?)?;
        }
    }
    for &(name, help, read) in TOPIC_GAUGES {
        encode_gauges(encoder, name, help, values(read))?;
    }
    for (name, help, read) in TIERED_GAUGES {
        let tiered = series.hosted.iter().filter(|(_, totals)| totals.is_tiered);
        encode_gauges(
            encoder,
            name,
            help,
            tiered.map(|(topic, totals)| ([("topic", topic.as_str())], read(totals))),
        )?;
    }
    encode_gauges(
        encoder,
        "corelog_topic_offline_partitions",
        "Partitions of the topic that have no leader; only on the active controller, and absent if there are none",
        (series.offline.iter()).map(|(topic, count)| ([("topic", topic.as_str())], *count)),
    )
}

fn encode_groups(encoder: &mut DescriptorEncoder<'_>, series: &GroupSeries) -> fmt::Result {
    let groups = || series.groups.iter();
    encode_gauges(
        encoder,
        "corelog_consumer_group_members",
        "Members of the group; only on the group's coordinator",
        groups().map(|group| ([("group", group.label.as_str())], group.member_count as u64)),
    )?;
    let blockers = groups().flat_map(|group| {
        let labels = |member| [("group", group.label.as_str()), ("member", member)];
        group
            .blockers
            .iter()
            .map(move |member| (labels(member.as_str()), 1))
    });
    encode_gauges(
        encoder,
        "corelog_consumer_group_rebalance_blocker",
        "1 while the group waits for this member to rejoin or to revoke partitions; only on the group's coordinator, and for at most 5 \
         members",
        blockers,
    )?;
    let lags = || {
        groups().flat_map(|group| {
            group.lags.iter().map(|(topic, lag)| {
                let labels = [("group", group.label.as_str()), ("topic", topic.as_str())];
                let seconds = lag.seconds.filter(|_| group.has_time_lag);
                (labels, Lag { seconds, ..*lag })
            })
        })
    };
    encode_gauges(
        encoder,
        "corelog_consumer_group_lag_records",
        "High watermark minus committed offset, or minus log start offset without one, summed over all partitions of the topic; only on \
         the group's coordinator, and absent if unknown",
        lags().filter_map(|(labels, lag)| Some((labels, lag.records? as u64))),
    )?;
    encode_gauges(
        encoder,
        "corelog_consumer_group_lag_seconds",
        "Age of the oldest batch of the topic that the group has not finished; only on the group's coordinator, and absent if unknown",
        lags().filter_map(|(labels, lag)| Some((labels, lag.seconds? as u64))),
    )?;
    let unknown_count = lags().filter(|(_, lag)| lag.records.is_none()).count();
    ConstGauge::new(unknown_count as u64).encode(encoder.encode_descriptor(
        "corelog_consumer_group_lags_unknown",
        "Series of corelog_consumer_group_lag_records that are absent because a partition has no leader, its leader did not respond, or a \
         share group has never fetched from it",
        None,
        MetricType::Gauge,
    )?)
}

fn encode_gauges<'a, const LABELS: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl IntoIterator<Item = ([(&'a str, &'a str); LABELS], u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in series {
        ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}
