//! The metadata of one topic.

use std::sync::Arc;

use super::growth::Growth;
use super::partition::Partition;
use super::partitions::Partitions;
use corelog_base::config::Overrides;
use corelog_base::model::internal_topic::offsets_partition_of;
use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};

/// The metadata of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    /// Indexed by partition number. Never empty.
    pub partitions: Partitions,
    /// The topic's config overrides.
    pub overrides: Overrides,
    /// Set if the topic took the default replication factor while too few brokers were available.
    pub growth: Option<Arc<Growth>>,
}

impl Topic {
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    /// The partition of this internal topic whose leader coordinates `key`, a group id or a transactional id.
    pub fn coordinator_partition(&self, key: &str) -> TopicPartition {
        TopicPartition {
            topic: self.id,
            partition: PartitionIndex(offsets_partition_of(key, self.partition_count())),
        }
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
        let partitions = self.partitions.iter().enumerate();
        partitions
            .skip(first.max(0) as usize)
            .map(|(index, partition)| (self.id_of(index), partition))
    }

    /// The partitions that may differ from those of `other`, which is another version of this topic. Most unchanged partitions are skipped
    /// without a comparison.
    pub(super) fn partitions_unshared_with<'a>(
        &'a self,
        other: Option<&'a Self>,
    ) -> impl Iterator<Item = (TopicPartition, &'a Partition)> {
        let unshared = self
            .partitions
            .unshared_with(other.map(|other| &other.partitions));
        unshared.map(|(index, partition)| (self.id_of(index), partition))
    }

    fn id_of(&self, index: usize) -> TopicPartition {
        TopicPartition {
            topic: self.id,
            partition: PartitionIndex(index as i32),
        }
    }
}
