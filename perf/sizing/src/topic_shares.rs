//! Each captured topic's part in the demand for a resource.

use serde::Serialize;

use crate::demand::Demand;
use crate::resource::Resource;
use crate::skew::{Part, Skew};
use crate::source::Source;
use crate::topic_load::{SpaceRule, TopicLoad};

const DAY_S: f64 = 86_400.0;

/// The topic's amount for one replica, with the hottest partition's share of it.
fn amount(demand: &Demand, topic: &TopicLoad, resource: Resource) -> (f64, f64) {
    match resource {
        Resource::DiskSpace => {
            let space = topic.space(demand.overrides());
            (
                space.bytes,
                (space.largest_partition_bytes / space.bytes).min(1.0),
            )
        }
        Resource::Partitions => (topic.partitions as f64, 1.0 / topic.partitions as f64),
        Resource::NetworkOut => (
            topic.peak_bytes_per_s * send_count(demand, topic),
            topic.levels[0].share,
        ),
        _ => (topic.peak_bytes_per_s, topic.levels[0].share),
    }
}

/// How many times a leader sends each byte of the topic.
fn send_count(demand: &Demand, topic: &TopicLoad) -> f64 {
    let readers = if demand.reader_groups.source == Source::Capture {
        topic.readers
    } else {
        demand.reader_groups.value.count()
    };
    readers + demand.upload_count().count() + (demand.replication_of(topic) - 1) as f64
}

/// None if all partitions are alike. A capture with another partition count has equal partitions.
pub(crate) fn skew(demand: &Demand, resource: Resource) -> Option<Skew> {
    let Some(mix) = &demand.topics else {
        return demand
            .busy_skew()
            .filter(|_| resource != Resource::Partitions);
    };
    let total = match resource {
        Resource::DiskSpace => demand.disk_bytes() as f64,
        Resource::Partitions => mix.partitions as f64,
        Resource::NetworkOut => {
            let sends = demand.reader_groups.value + demand.upload_count() + demand.followers();
            sends.count() * mix.log_bytes_per_s * mix.peak_factor.unwrap_or(1.0)
        }
        _ => mix.log_bytes_per_s * mix.peak_factor.unwrap_or(1.0),
    };
    let part = |topic: &TopicLoad| {
        let (amount, hottest) = amount(demand, topic, resource);
        Part {
            share: amount / total.max(1.0),
            hottest,
            // No other partition is larger than the hottest.
            other_count: topic.other_count().max((1.0 / hottest - 1.0).round()),
            replicated: demand.replication_of(topic) as f64
                / demand.replication_factor.value as f64,
        }
    };
    let skew = Skew::of(mix.cohorts.iter().map(part).collect());
    let is_uneven = demand.partitions.source == Source::Capture && resource != Resource::Partitions;
    Some(if is_uneven { skew } else { skew.evened() })
}

/// The topic whose hottest partition needs the most of the resource, and that partition's share of
/// the demand.
pub(crate) fn hottest(demand: &Demand, resource: Resource) -> Option<(&str, f64)> {
    let mix = demand
        .topics
        .as_ref()
        .filter(|_| demand.partitions.source == Source::Capture)?;
    let of_partition = |topic: &TopicLoad| {
        let (amount, hottest) = amount(demand, topic, resource);
        amount * hottest
    };
    let topic = mix.highest(of_partition);
    Some((
        &topic.name,
        of_partition(topic) / mix.sum(|topic| amount(demand, topic, resource).0).max(1.0),
    ))
}

/// One topic in a plan. Sizes include all replicas.
#[derive(Clone, Debug, Serialize)]
pub struct TopicShare {
    pub name: String,
    /// Its share of the disk space or the replicas if those limit the plan, and otherwise of the
    /// replicated bytes at the peak.
    pub share: f64,
    pub partitions: u64,
    pub replication_factor: u64,
    pub stored_bytes_per_s: f64,
    pub peak_stored_bytes_per_s: f64,
    pub hottest_partition_share: f64,
    pub disk_bytes: f64,
    pub present_bytes: Option<f64>,
    pub space_rule: SpaceRule,
    /// Set if `disk_bytes` does not bound the topic. Compaction removes an unknown part.
    pub growth_bytes_per_day: Option<f64>,
}

impl TopicShare {
    /// The largest share first. Empty without a capture.
    pub(crate) fn all(demand: &Demand, binding: Resource) -> Vec<Self> {
        let Some(mix) = &demand.topics else {
            return Vec::new();
        };
        let plan = demand.overrides();
        let peak_factor =
            plan.rate_factor * demand.peak_factor.value / mix.peak_factor.unwrap_or(1.0);
        let ranked_by = match binding {
            Resource::DiskSpace | Resource::Partitions => binding,
            _ => Resource::DiskBandwidth,
        };
        let replicated = |topic: &TopicLoad| {
            amount(demand, topic, ranked_by).0 * demand.replication_of(topic) as f64
        };
        let total = mix.sum(replicated).max(f64::MIN_POSITIVE);
        let of_topic = |topic: &TopicLoad| {
            let (space, replicas) = (topic.space(plan), demand.replication_of(topic));
            let stored_bytes_per_s = topic.log_bytes_per_s * plan.rate_factor;
            let grows = matches!(space.rule, SpaceRule::Compacted | SpaceRule::Unlimited);
            Self {
                name: topic.name.clone(),
                share: replicated(topic) / total,
                partitions: topic.partitions,
                replication_factor: replicas,
                stored_bytes_per_s,
                peak_stored_bytes_per_s: topic.peak_bytes_per_s * peak_factor,
                hottest_partition_share: topic.levels[0].share,
                disk_bytes: space.bytes * replicas as f64,
                present_bytes: topic
                    .size_bytes
                    .map(|bytes| bytes * topic.replication_factor as f64),
                space_rule: space.rule,
                growth_bytes_per_day: grows.then_some(stored_bytes_per_s * DAY_S * replicas as f64),
            }
        };
        let mut all: Vec<Self> = mix.topics.iter().map(of_topic).collect();
        all.sort_by(|one, other| {
            other
                .share
                .total_cmp(&one.share)
                .then(other.disk_bytes.total_cmp(&one.disk_bytes))
        });
        all
    }
}
