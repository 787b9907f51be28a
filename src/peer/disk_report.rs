//! The disk usage that a broker reports to the active controller, so that self-healing does not overfill the disk.

use std::cmp::Reverse;

use corelog_base::model::TopicPartition;

/// A `DiskReport` lists the sizes of at most this many replicas, and gives one upper bound for the sizes of all others.
const LISTED_REPLICAS_MAX: usize = 256;

/// One broker's disk usage and its largest replicas. The archived (rkyv) layout is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct DiskReport {
    /// The size of the log directory's file system.
    pub total_bytes: u64,
    pub used_bytes: u64,
    /// The largest replicas and their sizes, sorted by partition.
    largest: Vec<(TopicPartition, u64)>,
    /// No replica outside `largest` is larger than this.
    unlisted_bytes_max: u64,
}

impl DiskReport {
    pub fn new(
        total_bytes: u64,
        used_bytes: u64,
        mut replicas: Vec<(TopicPartition, u64)>,
    ) -> Self {
        let mut unlisted_bytes_max = 0;
        if replicas.len() > LISTED_REPLICAS_MAX {
            let by_size = |replica: &(TopicPartition, u64)| (Reverse(replica.1), replica.0);
            unlisted_bytes_max = replicas
                .select_nth_unstable_by_key(LISTED_REPLICAS_MAX, by_size)
                .1
                .1;
            replicas.truncate(LISTED_REPLICAS_MAX);
        }
        replicas.sort_unstable();
        Self {
            total_bytes,
            used_bytes,
            largest: replicas,
            unlisted_bytes_max,
        }
    }

    /// An upper bound of the size of this broker's replica of `partition`.
    pub fn size_bytes_max(&self, partition: TopicPartition) -> u64 {
        let found = self
            .largest
            .binary_search_by_key(&partition, |replica| replica.0);
        found.map_or(self.unlisted_bytes_max, |position| self.largest[position].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    #[test]
    fn large_replicas_have_their_size_and_small_ones_an_upper_bound() {
        let partition = |index| TopicPartition {
            topic: TopicId(uuid::Uuid::nil()),
            partition: PartitionIndex(index),
        };
        let replicas = (0..1000).map(|index| (partition(index), index as u64));
        let report = DiskReport::new(0, 0, replicas.collect());
        let sizes = [999, 744, 743, 0].map(|index| report.size_bytes_max(partition(index)));
        assert_eq!(sizes, [999, 744, 743, 743]);
    }
}
