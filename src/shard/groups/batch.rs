//! Packs the records that a coordinator wrote in one event-loop iteration into batches.

use bytes::Bytes;

use crate::group::{GroupWrite, GroupWriteId};
use crate::model::{TimestampMs, TopicId};
use crate::record::encode::BatchBuilder;
use crate::record::records::RecordHeaders;

/// Commits and group metadata of one turn go into one batch up to this size; what is more begins another.
const GROUP_BATCH_BYTES: usize = 256 * 1024;

/// What a record takes beside its key and value at most: lengths, deltas, attributes, and the header with a topic id.
const RECORD_OVERHEAD_BYTES_MAX: usize = 64;

/// An offset with its own expiry time has a value of version 1, which has no topic id. The id's 16 bytes go into this record header, which
/// Kafka's tools and older nodes ignore.
const TOPIC_ID_HEADER: &str = "topic.id";

pub fn topic_id_in(headers: RecordHeaders<'_>) -> Option<TopicId> {
    let (_, value) = headers
        .iter()
        .find(|(name, _)| *name == TOPIC_ID_HEADER.as_bytes())?;
    uuid::Uuid::from_slice(value?).ok().map(TopicId)
}

/// What one append takes.
pub struct GroupBatch {
    builder: BatchBuilder,
    writes: Vec<GroupWriteId>,
}

impl GroupBatch {
    /// Puts writes together, each into one batch as a whole. A write that is larger than `GROUP_BATCH_BYTES` has a batch of its own, which the
    /// log refuses if it is too large for any.
    pub fn all_of(writes: Vec<GroupWrite>, now: TimestampMs) -> Vec<Self> {
        let mut batches: Vec<Self> = Vec::new();
        let mut room_bytes = 0;
        for write in writes {
            let record_bytes = |key: &Bytes, value: Option<&Bytes>| {
                RECORD_OVERHEAD_BYTES_MAX + key.len() + value.map_or(0, Bytes::len)
            };
            let write_bytes: usize = write
                .records
                .iter()
                .map(|record| record_bytes(&record.key, record.value.as_ref()))
                .sum();
            if batches.is_empty() || write_bytes > room_bytes {
                batches.push(Self {
                    builder: BatchBuilder::new(),
                    writes: Vec::new(),
                });
                room_bytes = GROUP_BATCH_BYTES.max(write_bytes);
            }
            room_bytes -= write_bytes;
            let batch = batches.last_mut().expect("a batch was begun");
            for record in &write.records {
                let topic_id = record.topic_id.as_ref();
                let header = topic_id.map(|id| (TOPIC_ID_HEADER, Some(&id.0.as_bytes()[..])));
                let (key, value) = (Some(&record.key[..]), record.value.as_deref());
                batch.builder.push(now, key, value, header.as_slice());
            }
            batch.writes.push(write.id);
        }
        batches
    }

    /// The batch's bytes, and the writes that it holds.
    pub fn build(self) -> (Bytes, Vec<GroupWriteId>) {
        (self.builder.build().into(), self.writes)
    }
}
