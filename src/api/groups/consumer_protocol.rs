//! Code shared by the two APIs of the consumer group protocol (KIP-848): whether the broker accepts them, and the form of an assignment.
//!
//! As in Kafka, the APIs are always advertised, and answer UNSUPPORTED_VERSION while they are off.

use crate::admin_context::AdminContext;
use corelog_base::model::{TopicId, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the broker config group.coordinator.rebalance.protocols disables the consumer group protocol; set group.protocol=classic"
)]
pub struct Disabled;

pub fn check_available(context: &impl AdminContext) -> Result<(), Disabled> {
    if !context.config().consumer_groups.is_enabled {
        return Err(Disabled);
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
