//! The replication factor that a topic grows to, because it took the default while the cluster had
//! too few brokers.

use std::collections::BTreeSet;

use super::record::MetadataRecord;
use corelog_base::model::{PartitionIndex, TopicId};

/// The archived layout is part of the file format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Growth {
    replication_factor: u16,
    /// The partitions whose replication factor an operator has chosen since.
    exempt: BTreeSet<i32>,
}

impl Growth {
    pub fn to(replication_factor: u16) -> Self {
        Self {
            replication_factor,
            exempt: BTreeSet::new(),
        }
    }

    /// The number of replicas that the partition grows to. `None` if an operator has chosen one.
    pub fn target_of(&self, partition: PartitionIndex) -> Option<usize> {
        (!self.exempt.contains(&partition.0)).then_some(self.replication_factor.into())
    }

    pub fn exempt(&mut self, partition: PartitionIndex) {
        self.exempt.insert(partition.0);
    }

    pub fn into_record(self, topic: TopicId) -> MetadataRecord {
        MetadataRecord::GrowthSet {
            topic_id: topic.0.as_u128(),
            growth: Box::new(self),
        }
    }
}
