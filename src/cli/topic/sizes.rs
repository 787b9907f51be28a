//! Adds up the sizes of topics from the sizes that the brokers report for their replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cli::tell;
use crate::client::cluster::Cluster;
use crate::client::metadata::{Broker, TopicMetadata, TopicPartition};

/// The sizes in bytes of each partition's replicas, on the brokers that answered.
#[derive(Debug, Default)]
pub(super) struct ReplicaSizes(BTreeMap<TopicPartition, Vec<u64>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TopicSize {
    /// The sum of each partition's largest replica.
    pub(super) size_bytes: u64,
    /// The sum of all replicas.
    pub(super) replicated_bytes: u64,
}

impl ReplicaSizes {
    /// A broker that does not answer within `timeout` is reported on stderr and left out.
    pub(super) fn collect(cluster: &mut Cluster, brokers: &[Broker], timeout: Duration) -> Self {
        let mut sizes = Self::default();
        for broker in brokers {
            cluster.wait().restart(timeout, Duration::ZERO);
            match cluster.describe_log_dirs(broker) {
                Ok(dirs) => {
                    for (name, size_bytes) in dirs.replica_sizes {
                        sizes.0.entry(name).or_default().push(size_bytes);
                    }
                }
                Err(error) => tell(&format!(
                    "the sizes leave out broker {}: {error}",
                    broker.node
                )),
            }
        }
        sizes
    }

    /// `None` if no broker reported a replica of one of the partitions.
    pub(super) fn of(&self, topic: &TopicMetadata) -> Option<TopicSize> {
        let (mut size_bytes, mut replicated_bytes) = (0u64, 0u64);
        for name in topic.partition_indexes() {
            let replicas = self.0.get(&name)?;
            size_bytes = size_bytes.saturating_add(*replicas.iter().max()?);
            replicated_bytes = replicas
                .iter()
                .copied()
                .fold(replicated_bytes, u64::saturating_add);
        }
        Some(TopicSize {
            size_bytes,
            replicated_bytes,
        })
    }
}
