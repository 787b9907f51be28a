//! Surveys the sizes, offsets and produce rates of all partitions.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use super::brokers::Peers;
use corelog_base::model::{NodeId, Offset};
use corelog_client::log_dirs::{ReplicaTiers, Tiers};
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;
use corelog_client::sizes::ReplicaSizes;

/// Rates need two readings of the sizes and offsets. Without a recent earlier reading, two are taken this far apart.
const FIRST_RATE_INTERVAL: Duration = Duration::from_millis(500);

pub struct Logs {
    reading: Reading,
    rates: BTreeMap<TopicPartition, Rate>,
}

/// The sizes and offsets that the brokers report at about the same time.
struct Reading {
    sizes: ReplicaSizes,
    /// The tiered storage state of the leader replicas.
    tiers: ReplicaTiers,
    starts: BTreeMap<TopicPartition, Offset>,
    ends: BTreeMap<TopicPartition, Offset>,
    sizes_asked: Instant,
    ends_asked: Instant,
}

/// A partition's produce rate, in records and bytes per second.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Rate {
    records: f64,
    bytes: Option<f64>,
}

pub(super) fn survey(peers: &Peers, previous: Option<&Logs>) -> Logs {
    let topics = peers.image().topics();
    let partitions: Vec<_> = topics
        .flat_map(|topic| {
            (0..topic.partition_count())
                .map(|index| TopicPartition::new(topic.name.as_str(), index))
        })
        .collect();
    let first;
    let earlier = if let Some(previous) = previous {
        &previous.reading
    } else {
        first = Reading::take(peers, &partitions);
        thread::sleep(FIRST_RATE_INTERVAL);
        &first
    };
    let reading = Reading::take(peers, &partitions);
    let rates = partitions.into_iter().filter_map(|name| {
        let rate = reading.rate_since(earlier, &name, peers.leader_of(&name)?)?;
        Some((name, rate))
    });
    Logs {
        rates: rates.collect(),
        reading,
    }
}

impl Reading {
    fn take(peers: &Peers, partitions: &[TopicPartition]) -> Self {
        let (mut sizes, sizes_asked) = (ReplicaSizes::default(), Instant::now());
        let mut tiers = ReplicaTiers::new();
        for (node, (dirs, mut replicas)) in peers.ask(
            |_| true,
            |cluster, broker| cluster.tiered_log_dirs(broker, None),
        ) {
            sizes.add(node, dirs);
            replicas.retain(|name, _| peers.leader_of(name) == Some(node));
            tiers.extend(replicas);
        }
        let starts = peers.offsets(partitions, OffsetAt::Earliest);
        let ends_asked = Instant::now();
        Self {
            sizes,
            tiers,
            starts,
            ends: peers.offsets(partitions, OffsetAt::Latest),
            sizes_asked,
            ends_asked,
        }
    }

    /// A partition's produce rate since the `earlier` reading. `None` if its end offset moved back, as after its topic was recreated.
    fn rate_since(&self, earlier: &Self, name: &TopicPartition, leader: NodeId) -> Option<Rate> {
        let added = self.ends.get(name)?.since(*earlier.ends.get(name)?);
        if added < 0 {
            return None;
        }
        let records = added as f64 / (self.ends_asked - earlier.ends_asked).as_secs_f64();
        let bytes = if added == 0 {
            Some(0.0)
        } else {
            self.growth_since(earlier, name, leader)
                .or_else(|| Some(records * self.mean_record_bytes(name, leader)?))
        };
        Some(Rate { records, bytes })
    }

    /// The growth of the leader's log in bytes per second. `None` if records were deleted meanwhile, because growth then differs from bytes appended.
    fn growth_since(&self, earlier: &Self, name: &TopicPartition, leader: NodeId) -> Option<f64> {
        let size = |reading: &Self| reading.sizes.of_replica(name, leader);
        let grown = size(self)?.checked_sub(size(earlier)?)?;
        let seconds = (self.sizes_asked - earlier.sizes_asked).as_secs_f64();
        (self.local_start(name)? == earlier.local_start(name)?).then(|| grown as f64 / seconds)
    }

    /// The first offset on the leader's local disk, which is where its reported size starts.
    fn local_start(&self, name: &TopicPartition) -> Option<Offset> {
        let tiered = self.tiers.get(name).map(|tiers| tiers.local_start);
        tiered.or_else(|| self.starts.get(name).copied())
    }

    /// Estimates the mean record size as log size per offset. It is too high after DeleteRecords, whose records stay on disk until their whole
    /// segment is deleted, and too low after compaction.
    fn mean_record_bytes(&self, name: &TopicPartition, leader: NodeId) -> Option<f64> {
        let records = self.ends.get(name)?.since(self.local_start(name)?);
        let size = self.sizes.of_replica(name, leader)?;
        (records > 0).then(|| size as f64 / records as f64)
    }
}

impl Logs {
    pub fn sizes(&self) -> &ReplicaSizes {
        &self.reading.sizes
    }

    /// A partition's tiered storage state. `None` unless the topic has remote storage and the leader has answered.
    pub fn tiers(&self, name: &TopicPartition) -> Option<&Tiers> {
        self.reading.tiers.get(name)
    }

    pub fn start(&self, name: &TopicPartition) -> Option<i64> {
        Some(self.reading.starts.get(name)?.0)
    }

    pub fn end(&self, name: &TopicPartition) -> Option<i64> {
        Some(self.reading.ends.get(name)?.0)
    }

    pub fn records_per_second(&self, name: &TopicPartition) -> Option<f64> {
        Some(self.rates.get(name)?.records)
    }

    pub fn bytes_per_second(&self, name: &TopicPartition) -> Option<f64> {
        self.rates.get(name)?.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_client::log_dirs::LogDirs;

    /// The records and bytes per second between two readings 10 s apart. Each has a start offset, an end offset and a size.
    fn rate(earlier: (i64, i64, u64), later: (i64, i64, u64)) -> Option<(f64, Option<f64>)> {
        let (name, leader) = (TopicPartition::new("t", 0), NodeId(1));
        let reading = |asked, (start, end, size)| {
            let mut sizes = ReplicaSizes::default();
            let dirs = LogDirs {
                replica_sizes: [(name.clone(), size)].into(),
                space: None,
            };
            sizes.add(leader, dirs);
            Reading {
                sizes,
                tiers: ReplicaTiers::new(),
                starts: [(name.clone(), Offset(start))].into(),
                ends: [(name.clone(), Offset(end))].into(),
                sizes_asked: asked,
                ends_asked: asked,
            }
        };
        let now = Instant::now();
        let later = reading(now + Duration::from_secs(10), later);
        let rate = later.rate_since(&reading(now, earlier), &name, leader)?;
        Some((rate.records, rate.bytes))
    }

    #[test]
    fn a_partition_whose_end_has_moved_back_has_no_rate() {
        assert_eq!(rate((0, 80, 800), (0, 3, 30)), None);
    }

    #[test]
    fn deleted_records_that_are_still_on_disk_do_not_raise_the_byte_rate() {
        let rate = rate((9_000, 9_000, 90_000), (9_000, 9_050, 90_500));
        assert_eq!(rate, Some((5.0, Some(50.0))));
    }

    #[test]
    fn the_byte_rate_is_estimated_if_retention_has_deleted_a_segment_meanwhile() {
        let earlier = (0, 100, 1_000);
        assert_eq!(rate(earlier, (80, 150, 700)), Some((5.0, Some(50.0))));
        assert_eq!(rate(earlier, (20, 150, 1_300)), Some((5.0, Some(50.0))));
    }
}
