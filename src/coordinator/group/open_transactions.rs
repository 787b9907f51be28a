//! Indexes the pending offsets by producer, so that a marker visits only the offsets of its own transaction.

use std::collections::{BTreeMap, BTreeSet};

use super::id::GroupId;
use corelog_base::model::{PartitionIndex, ProducerId, TopicName};

/// The partitions for which one open transaction has pending offsets, by group.
pub type CommittedPartitions = BTreeMap<GroupId, BTreeSet<(TopicName, PartitionIndex)>>;

/// The partitions with pending offsets, by producer. A partition stays listed until the producer's transaction marker arrives, even if a
/// tombstone has deleted its pending offset.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    by_producer: BTreeMap<ProducerId, CommittedPartitions>,
    entry_count: usize,
}

impl OpenTransactions {
    /// The estimated memory use of one partition in this index.
    pub const ENTRY_BYTES: usize = 128;

    pub fn bytes(&self) -> usize {
        self.entry_count * Self::ENTRY_BYTES
    }

    pub fn add(
        &mut self,
        producer: ProducerId,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
    ) {
        let groups = self.by_producer.entry(producer).or_default();
        let partitions = groups.entry(group.clone()).or_default();
        self.entry_count += usize::from(partitions.insert((topic.clone(), partition)));
    }

    pub fn contains(
        &self,
        producer: ProducerId,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> bool {
        let partitions = self
            .by_producer
            .get(&producer)
            .and_then(|groups| groups.get(group));
        partitions.is_some_and(|partitions| partitions.contains(&(topic.clone(), partition)))
    }

    pub fn producers(&self) -> Vec<ProducerId> {
        self.by_producer.keys().copied().collect()
    }

    pub fn take(&mut self, producer: ProducerId) -> CommittedPartitions {
        let groups = self.by_producer.remove(&producer).unwrap_or_default();
        self.entry_count -= groups.values().map(BTreeSet::len).sum::<usize>();
        groups
    }
}
