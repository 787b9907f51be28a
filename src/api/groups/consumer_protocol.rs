//! Code shared by the two APIs of the consumer group protocol (KIP-848): whether the broker accepts them, and the form of an assignment.
//!
//! As in Kafka, the APIs are always advertised, and answer UNSUPPORTED_VERSION while they are off. Clients keep the result of ApiVersions
//! for the life of a connection, so they would otherwise not notice when a completed rolling upgrade turns the APIs on.

use crate::admin_context::AdminContext;
use corelog_base::model::{TopicId, TopicPartition};
use corelog_metadata::ClusterLevel;

/// The cluster level (metadata version) that KIP-848 needs. Nodes of lower levels cannot load its records in `__consumer_offsets`.
const NEEDED_LEVEL: ClusterLevel = ClusterLevel::Tiering;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error(
        "the consumer group protocol needs cluster level {NEEDED_LEVEL}, but the cluster is at level {0}; finish the upgrade, or set \
         group.protocol=classic"
    )]
    Level(ClusterLevel),
    #[error(
        "the broker config group.coordinator.rebalance.protocols disables the consumer group protocol; set group.protocol=classic"
    )]
    Disabled,
}

pub fn check_available(context: &impl AdminContext) -> Result<(), Unavailable> {
    let level = context.image().level();
    if !level.allows(NEEDED_LEVEL) {
        return Err(Unavailable::Level(level));
    }
    if !context.config().consumer_groups.is_enabled {
        return Err(Unavailable::Disabled);
    }
    Ok(())
}

/// Groups the partition indexes by topic. `partitions` must be sorted.
pub fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    partitions.chunk_by(|a, b| a.topic == b.topic).map(|run| {
        let indexes = run.iter().map(|partition| partition.partition.0);
        (run[0].topic, indexes.collect())
    })
}
