//! Reduces the active topics to a few classes. All amounts are sums, so merging keeps the totals.

use std::collections::BTreeMap;

use corelog_perf_engine::capture::{Capture, CapturedTopic};

use crate::kafka::compression::Compression;

pub const CLASSES_MAX: usize = 8;
/// A client with more than this to send at once sends full batches one by one.
const BURST_BYTES_MAX: f64 = 2e6;
/// How much a difference in kind counts, compared with a factor of e in the batch size.
const KIND_DISTANCE: f64 = 10.0;
const BISECTIONS: usize = 30;

/// What cannot be averaged. A merged class keeps the kind of its larger part.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Kind {
    pub codec: Compression,
    pub is_transactional: bool,
    pub is_idempotent: bool,
    pub is_keyed: bool,
    pub is_compacted: bool,
    pub is_flushed: bool,
}

/// The fields from `records` to `read_bytes` are rates per second.
#[derive(Clone, Debug)]
pub struct Class {
    /// The name of its main topic.
    pub name: String,
    pub topic_count: usize,
    pub kind: Kind,
    pub records: f64,
    pub batches: f64,
    pub bursts: f64,
    pub markers: f64,
    pub payload_bytes: f64,
    pub stored_bytes: f64,
    pub replicated_bytes: f64,
    pub read_bytes: f64,
    pub producers: f64,
    pub consumers: f64,
    pub partition_records: Vec<f64>,
    /// Records and payload bytes per second, by the power of two of the record size.
    pub sizes: BTreeMap<u32, (f64, f64)>,
}

/// The classes, the busiest first.
pub fn of(capture: &Capture) -> Vec<Class> {
    let mut topics: Vec<_> = capture
        .topics
        .iter()
        .filter_map(|(name, topic)| Class::of(name, topic))
        .collect();
    let all_bytes: f64 = topics.iter().map(|topic| topic.stored_bytes).sum();
    let all_batches: f64 = topics.iter().map(|topic| topic.batches).sum();
    let weight = |class: &Class| class.stored_bytes / all_bytes + class.batches / all_batches;
    topics.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
    let mut classes = Vec::new();
    for topic in topics {
        classes.push(topic);
        if classes.len() > CLASSES_MAX {
            let pairs =
                (0..classes.len()).flat_map(|small| (0..small).map(move |large| (large, small)));
            let errors = pairs.map(|(large, small)| {
                (
                    weight(&classes[small]) * classes[large].distance(&classes[small]),
                    large,
                    small,
                )
            });
            let (_, large, small) = errors
                .min_by(|one, other| one.0.total_cmp(&other.0))
                .expect("there are several classes");
            let merged = classes.remove(small);
            classes[large].absorb(merged);
            classes.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
        }
    }
    classes
}

/// Whether the topic has traffic, and the capture has seen what kind.
pub fn is_replayable(topic: &CapturedTopic) -> bool {
    topic.traffic.record_sizes.is_some()
}

impl Class {
    fn of(name: &str, topic: &CapturedTopic) -> Option<Self> {
        let traffic = &topic.traffic;
        let (sizes, records, batches) = (
            traffic.record_sizes.as_ref()?,
            traffic.records_per_s?,
            traffic.batches_per_s?,
        );
        let (stored_bytes, markers) = (traffic.stored_bytes_per_s?, traffic.transactions_per_s?);
        let is_usual = |share: Option<f64>| share.is_some_and(|share| share >= 0.5);
        let kind = Kind {
            codec: Compression::named(traffic.codec.as_ref()?)?,
            is_transactional: markers > 0.0 || is_usual(traffic.transactional_share),
            is_idempotent: is_usual(traffic.idempotent_share),
            is_keyed: is_usual(traffic.keyed_share),
            is_compacted: topic.configs.compacted == Some(true),
            is_flushed: topic.configs.flush_messages == Some(1),
        };
        // Keys scatter the records of one linger time over the partitions, which then send together.
        let shares = topic.partition_shares();
        let keyed_bursts = records / draws_for(&shares, records / batches);
        let sends_together = kind.is_keyed && stored_bytes / keyed_bursts <= BURST_BYTES_MAX;
        let sizes = sizes.iter().map(|size| {
            (
                (2.0 * size.mean_bytes).log2() as u32,
                (records * size.share, records * size.share * size.mean_bytes),
            )
        });
        let mut class = Self {
            name: name.to_owned(),
            topic_count: 1,
            kind,
            records,
            batches,
            bursts: if sends_together {
                keyed_bursts.min(batches)
            } else {
                batches
            },
            markers,
            payload_bytes: traffic.payload_bytes_per_s?,
            stored_bytes,
            replicated_bytes: stored_bytes * f64::from(topic.replication_factor),
            read_bytes: stored_bytes * topic.readers.unwrap_or(1.0),
            producers: traffic.idempotent_producers.unwrap_or(0).max(1) as f64,
            consumers: topic.consumers_per_group.unwrap_or(0.0),
            partition_records: shares.iter().map(|share| share * records).collect(),
            sizes: BTreeMap::new(),
        };
        class.add_sizes(sizes);
        Some(class)
    }

    fn add_sizes(&mut self, sizes: impl Iterator<Item = (u32, (f64, f64))>) {
        for (power, (records, bytes)) in sizes {
            let sums = self.sizes.entry(power).or_default();
            *sums = (sums.0 + records, sums.1 + bytes);
        }
    }

    fn distance(&self, other: &Self) -> f64 {
        let gap = |of: fn(&Self) -> f64| (of(self) - of(other)).abs();
        let main_kind = |class: &Self| {
            (
                class.kind.codec,
                class.kind.is_transactional,
                class.kind.is_flushed,
            )
        };
        KIND_DISTANCE * f64::from(main_kind(self) != main_kind(other))
            + f64::from(self.kind != other.kind)
            + gap(|class| (class.stored_bytes / class.batches).ln())
            + gap(|class| (class.stored_bytes / class.records).ln())
            + gap(|class| class.read_bytes / class.stored_bytes)
            + gap(|class| class.replicated_bytes / class.stored_bytes)
    }

    fn absorb(&mut self, other: Self) {
        self.topic_count += other.topic_count;
        self.records += other.records;
        self.batches += other.batches;
        self.bursts += other.bursts;
        self.markers += other.markers;
        self.payload_bytes += other.payload_bytes;
        self.stored_bytes += other.stored_bytes;
        self.replicated_bytes += other.replicated_bytes;
        self.read_bytes += other.read_bytes;
        self.producers += other.producers;
        self.consumers += other.consumers;
        self.partition_records.extend(other.partition_records);
        self.add_sizes(other.sizes.into_iter());
    }

    /// The commits per second that give the captured markers: one in each partition that a
    /// transaction's bursts reach.
    pub fn commits_per_s(&self) -> f64 {
        let shares: Vec<f64> = self
            .partition_records
            .iter()
            .map(|records| records / self.records)
            .collect();
        if self.bursts < self.batches {
            self.records / draws_for(&shares, self.records / self.markers)
        } else {
            self.batches / draws_for(&shares, self.batches / self.markers)
        }
    }
}

/// How many items, scattered at random by `shares`, give `mean` items in each partition they reach.
fn draws_for(shares: &[f64], mean: f64) -> f64 {
    let (mut low, mut high) = (mean.max(1.0), mean.max(1.0) * shares.len() as f64);
    for _ in 0..BISECTIONS {
        let draws = f64::midpoint(low, high);
        let reached: f64 = shares
            .iter()
            .map(|share| 1.0 - (1.0 - share).max(0.0).powf(draws))
            .sum();
        if draws / reached < mean {
            low = draws;
        } else {
            high = draws;
        }
    }
    low
}
