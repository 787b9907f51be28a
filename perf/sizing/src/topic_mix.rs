//! All topics of a capture, and their totals.

use std::collections::{BTreeMap, BTreeSet};

use corelog_perf_engine::capture::{Capture, CapturedTopic};
use corelog_perf_engine::kafka::compression::Compression;

use crate::replication_cost::decompression_cost;
use crate::topic_load::{Overrides, TopicLoad};

/// The search evaluates every cohort many times. So a topic with less than this share of the
/// traffic and of the space is merged with the topics like it.
const OWN_COHORT_SHARE_MIN: f64 = 0.005;

/// Means are weighted by bytes.
#[derive(Debug)]
pub struct TopicMix {
    pub topics: Vec<TopicLoad>,
    /// The same load in fewer entries.
    pub cohorts: Vec<TopicLoad>,
    pub partitions: u64,
    pub log_bytes_per_s: f64,
    /// The busiest hour of all topics together, relative to the mean. None without any history.
    pub peak_factor: Option<f64>,
    /// None if it is unknown for every topic. Otherwise such a topic counts with one reader.
    pub readers: Option<f64>,
    /// The mean over the bytes that groups of a known size read.
    pub consumers_per_group: Option<f64>,
    pub replication_factor: f64,
    pub replication_factors: BTreeSet<u64>,
    pub decompression_cost: f64,
}

impl TopicMix {
    pub fn of(capture: &Capture, assumed_record_bytes: f64) -> Self {
        let topics: Vec<_> = capture
            .topics
            .iter()
            .map(|(name, topic)| TopicLoad::of(name, topic, assumed_record_bytes))
            .collect();
        let mean = |weight: fn(&TopicLoad) -> f64,
                    value: &dyn Fn(&TopicLoad, &CapturedTopic) -> f64| {
            let pairs = topics.iter().zip(capture.topics.values());
            let weighted: f64 = pairs
                .map(|(load, topic)| weight(load) * value(load, topic))
                .sum();
            Some(weighted / topics.iter().map(weight).sum::<f64>()).filter(|mean| mean.is_finite())
        };
        let stored = |topic: &TopicLoad| topic.log_bytes_per_s;
        let hour_count = topics
            .iter()
            .map(|topic| topic.profile.len())
            .max()
            .unwrap_or(0);
        let hours = (0..hour_count).filter_map(|hour| {
            mean(stored, &|load, _| {
                load.profile.get(hour).copied().unwrap_or(1.0)
            })
        });
        let codec = |topic: &CapturedTopic| Compression::named(topic.traffic.codec.as_ref()?);
        let has_readers = capture.topics.values().any(|topic| topic.readers.is_some());
        let read = |topic: &TopicLoad| topic.log_bytes_per_s * topic.readers;
        let consumers = |topic: &CapturedTopic| topic.consumers_per_group.unwrap_or(0.0);
        let known_share = mean(read, &|_, topic| f64::from(consumers(topic) > 0.0));
        Self {
            consumers_per_group: mean(read, &|_, topic| consumers(topic))
                .zip(known_share.filter(|share| *share > 0.0))
                .map(|(count, share)| count / share),
            cohorts: cohorts(&topics),
            partitions: topics.iter().map(|topic| topic.partitions).sum(),
            log_bytes_per_s: topics.iter().map(stored).sum(),
            peak_factor: (hour_count > 1).then(|| hours.fold(1.0, f64::max)),
            readers: mean(stored, &|load, _| load.readers).filter(|_| has_readers),
            replication_factor: mean(stored, &|load, _| load.replication_factor as f64)
                .unwrap_or(1.0),
            replication_factors: topics
                .iter()
                .map(|topic| topic.replication_factor)
                .collect(),
            decompression_cost: mean(|topic| topic.payload_bytes_per_s, &|_, topic| {
                codec(topic).map_or(0.0, decompression_cost)
            })
            .unwrap_or(0.0),
            topics,
        }
    }

    /// The replication factor whose replicas have the largest share of the traffic and the space.
    /// A placement with factor 1 has no failover, so any replicated bytes take precedence.
    pub fn main_replication_factor(&self) -> u64 {
        let space = |topic: &TopicLoad| topic.space(Overrides::NONE).bytes;
        let (all_space, all_traffic) = (self.sum(space).max(1.0), self.log_bytes_per_s.max(1.0));
        let mut shares = BTreeMap::<u64, f64>::new();
        for topic in &self.topics {
            let share = space(topic) / all_space + topic.log_bytes_per_s / all_traffic;
            *shares.entry(topic.replication_factor).or_default() +=
                share * topic.replication_factor as f64;
        }
        if shares.range(2..).any(|(_, share)| *share > 0.0) {
            shares.remove(&1);
        }
        let main = shares
            .into_iter()
            .max_by(|one, other| one.1.total_cmp(&other.1));
        main.expect("a capture has topics").0
    }

    pub fn sum(&self, of: impl Fn(&TopicLoad) -> f64) -> f64 {
        self.topics.iter().map(of).sum()
    }

    /// The topic that has the highest value.
    pub fn highest(&self, of: impl Fn(&TopicLoad) -> f64) -> &TopicLoad {
        let highest = self
            .topics
            .iter()
            .max_by(|one, other| of(one).total_cmp(&of(other)));
        highest.expect("a capture has topics")
    }
}

fn cohorts(topics: &[TopicLoad]) -> Vec<TopicLoad> {
    let space = |topic: &TopicLoad| topic.space(Overrides::NONE).bytes;
    let space_min = OWN_COHORT_SHARE_MIN * topics.iter().map(space).sum::<f64>();
    let rate_min = OWN_COHORT_SHARE_MIN
        * topics
            .iter()
            .map(|topic| topic.peak_bytes_per_s)
            .sum::<f64>();
    let read = |topic: &TopicLoad| topic.peak_bytes_per_s * topic.readers;
    let read_min = OWN_COHORT_SHARE_MIN * topics.iter().map(read).sum::<f64>();
    let (mut large, mut small) = (Vec::new(), BTreeMap::<_, TopicLoad>::new());
    for topic in topics {
        if space(topic) > space_min || topic.peak_bytes_per_s > rate_min || read(topic) > read_min {
            large.push(topic.clone());
        } else {
            small
                .entry(topic.likeness())
                .and_modify(|like| like.absorb(topic))
                .or_insert_with(|| topic.clone());
        }
    }
    large.extend(small.into_values());
    large
}
