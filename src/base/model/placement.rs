//! The shard of a partition for which the metadata image names none. Old data and the tables that
//! derive from it depend on this rule.

use super::{ShardId, TopicPartition};

/// Returns `(hash(topic id) + partition) % shards`. A topic's partitions are spread round-robin, and the hash picks the first shard.
pub fn owner_of(partition: TopicPartition, shard_count: u16) -> ShardId {
    let hash = partition.topic.0.as_u128();
    let folded = (hash as u64) ^ (hash >> 64) as u64;
    let place = folded.wrapping_add(partition.partition.0 as u64) % u64::from(shard_count);
    ShardId(place as u16)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{PartitionIndex, TopicId};

    #[test]
    fn the_partitions_of_a_topic_spread_evenly() {
        let topic = TopicId(uuid::Uuid::from_u64_pair(1, 0x5eed));
        let mut counts = [0; 3];
        for partition in 0..99 {
            let partition = TopicPartition {
                topic,
                partition: PartitionIndex(partition),
            };
            counts[owner_of(partition, 3).index()] += 1;
        }
        assert_eq!(counts, [33, 33, 33]);
    }
}
