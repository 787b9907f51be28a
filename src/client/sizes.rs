//! Adds up the sizes of topics from the sizes that the brokers report for their replicas.

use std::collections::BTreeMap;

use super::log_dirs::LogDirs;
use super::metadata::TopicPartition;
use corelog_base::model::NodeId;

/// The sizes in bytes of each partition's replicas, on the brokers that answered.
#[derive(Debug, Default)]
pub struct ReplicaSizes(BTreeMap<TopicPartition, Vec<(NodeId, u64)>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSize {
    /// The sum of each partition's largest replica.
    pub size_bytes: u64,
    /// The sum of all replicas.
    pub replicated_bytes: u64,
}

impl ReplicaSizes {
    pub fn add(&mut self, broker: NodeId, dirs: LogDirs) {
        for (name, size_bytes) in dirs.replica_sizes {
            self.0.entry(name).or_default().push((broker, size_bytes));
        }
    }

    pub fn of_replica(&self, partition: &TopicPartition, broker: NodeId) -> Option<u64> {
        let mut replicas = self.0.get(partition)?.iter();
        Some(replicas.find(|(node, _)| *node == broker)?.1)
    }

    /// Adds up the sizes of `partitions`. `None` if any of them has no reported replica.
    pub fn of(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Option<TopicSize> {
        let (mut size_bytes, mut replicated_bytes) = (0u64, 0u64);
        for name in partitions {
            let replicas = self.0.get(&name)?.iter().map(|(_, bytes)| *bytes);
            size_bytes = size_bytes.saturating_add(replicas.clone().max()?);
            replicated_bytes = replicas.fold(replicated_bytes, u64::saturating_add);
        }
        Some(TopicSize {
            size_bytes,
            replicated_bytes,
        })
    }
}
