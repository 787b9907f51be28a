//! The metadata of one topic.

use super::partition::Partition;
use crate::config::Overrides;
use crate::model::{PartitionIndex, TopicId, TopicName, TopicPartition};

/// The metadata of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    /// Indexed by partition number. Never empty.
    pub partitions: Vec<Partition>,
    /// The topic's config overrides.
    pub overrides: Overrides,
}

impl Topic {
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    /// The replication factor of partition 0. Reassignments can give the other partitions different ones.
    pub fn replication_factor(&self) -> i16 {
        self.partitions
            .first()
            .map_or(0, |partition| partition.replication_factor() as i16)
    }

    /// The partitions from `first` up, with their ids.
    pub fn partitions_from(
        &self,
        first: i32,
    ) -> impl Iterator<Item = (TopicPartition, &Partition)> {
        let topic = self.id;
        let id = move |index: usize| TopicPartition {
            topic,
            partition: PartitionIndex(index as i32),
        };
        let partitions = self.partitions.iter().enumerate();
        partitions
            .skip(first.max(0) as usize)
            .map(move |(index, partition)| (id(index), partition))
    }
}
