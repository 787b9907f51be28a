//! Surveys the sizes, offsets and produce rates of all partitions.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use super::brokers::Peers;
use crate::client::metadata::TopicPartition;
use crate::client::offsets::OffsetAt;
use crate::client::sizes::ReplicaSizes;
use crate::model::Offset;

/// Without a recent survey to compare with, the end offsets are read twice, at least this far apart.
const FIRST_RATE_INTERVAL: Duration = Duration::from_millis(500);

pub struct Logs {
    sizes: ReplicaSizes,
    starts: BTreeMap<TopicPartition, Offset>,
    ends: Ends,
    records_per_second: BTreeMap<TopicPartition, f64>,
}

struct Ends {
    offsets: BTreeMap<TopicPartition, Offset>,
    asked: Instant,
}

pub(super) fn survey(peers: &Peers, previous: Option<&Logs>) -> Logs {
    let topics = peers.image().topics();
    let partitions: Vec<_> = topics
        .flat_map(|topic| {
            (0..topic.partition_count())
                .map(|index| TopicPartition::new(topic.name.as_str(), index))
        })
        .collect();
    let read_ends = || Ends {
        asked: Instant::now(),
        offsets: peers.offsets(&partitions, OffsetAt::Latest),
    };
    let first;
    let earlier = if let Some(previous) = previous {
        &previous.ends
    } else {
        first = read_ends();
        &first
    };
    let mut sizes = ReplicaSizes::default();
    for (node, dirs) in peers.ask(
        |_| true,
        |cluster, broker| cluster.describe_log_dirs(broker),
    ) {
        sizes.add(node, dirs);
    }
    let starts = peers.offsets(&partitions, OffsetAt::Earliest);
    thread::sleep(FIRST_RATE_INTERVAL.saturating_sub(earlier.asked.elapsed()));
    let ends = read_ends();
    Logs {
        sizes,
        starts,
        records_per_second: ends.rates_since(earlier),
        ends,
    }
}

impl Ends {
    /// A partition whose end has moved back, as after its topic was recreated, has no rate.
    fn rates_since(&self, earlier: &Self) -> BTreeMap<TopicPartition, f64> {
        let seconds = self.asked.duration_since(earlier.asked).as_secs_f64();
        let rate = |(name, end): (&TopicPartition, &Offset)| {
            let records = end.since(*earlier.offsets.get(name)?);
            (records >= 0).then(|| (name.clone(), records as f64 / seconds))
        };
        self.offsets.iter().filter_map(rate).collect()
    }
}

impl Logs {
    pub fn sizes(&self) -> &ReplicaSizes {
        &self.sizes
    }

    pub fn start(&self, name: &TopicPartition) -> Option<i64> {
        Some(self.starts.get(name)?.0)
    }

    pub fn end(&self, name: &TopicPartition) -> Option<i64> {
        Some(self.ends.offsets.get(name)?.0)
    }

    pub fn records_per_second(&self, name: &TopicPartition) -> Option<f64> {
        self.records_per_second.get(name).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_partition_with_two_ascending_end_offsets_has_a_rate() {
        let name = |index| TopicPartition::new("t", index);
        let ends = |asked, offsets: &[i64]| Ends {
            asked,
            offsets: (0..)
                .zip(offsets)
                .map(|(index, end)| (name(index), Offset(*end)))
                .collect(),
        };
        let start = Instant::now();
        let later = ends(start + Duration::from_secs(10), &[150, 3, 9]);
        let rates = later.rates_since(&ends(start, &[100, 80]));
        assert_eq!(rates, BTreeMap::from([(name(0), 5.0)]));
    }
}
