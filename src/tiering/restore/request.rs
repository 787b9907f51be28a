//! What `corelog topic restore` sends to the broker in CreateTopics, once it has copied the topic's objects.

use bytes::{Buf, BufMut};
use uuid::Uuid;

use corelog_base::model::{PartitionIndex, TopicId};

use crate::format::{Damage, put_id, take_id};
use crate::key::ObjectId;

/// The value of the tagged field `RESTORED_MANIFESTS`, little-endian:
///
/// ```text
/// | topic id u128 | for each partition that has a manifest, in ascending order: partition i32, manifest id |
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    pub topic: TopicId,
    pub manifests: Vec<(PartitionIndex, ObjectId)>,
}

impl RestoreRequest {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u128_le(self.topic.0.as_u128());
        for (partition, manifest) in &self.manifests {
            bytes.put_i32_le(partition.0);
            put_id(&mut bytes, *manifest);
        }
        bytes
    }

    /// Also checks that the partitions ascend and are below `partition_count`.
    pub fn decode(mut bytes: &[u8], partition_count: i32) -> Result<Self, Damage> {
        let topic = TopicId(Uuid::from_u128(bytes.try_get_u128_le()?));
        let (mut manifests, mut next) = (Vec::new(), 0);
        while !bytes.is_empty() {
            let index = bytes.try_get_i32_le()?;
            if !(next..partition_count).contains(&index) {
                return Err(Damage::Order);
            }
            manifests.push((PartitionIndex(index), take_id(&mut bytes)?));
            next = index + 1;
        }
        Ok(Self { topic, manifests })
    }
}
