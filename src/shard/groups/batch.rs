//! Turns the writes of a group coordinator into batches.

use crate::coordinators::batches::{BatchPacker, StateBatch, VerifiedProducer, record_bytes_max};
use corelog_base::model::{ProducerId, TimestampMs, TopicId, TransactionOutcome};
use corelog_base::record::records::RecordHeaders;
use corelog_coordinator::group::{GroupWrite, GroupWriteId};

/// The record header that holds the 16-byte topic id of a committed offset with its own expiry time. Such an offset is stored as an
/// `OffsetCommitValue` of version 1, which has no field for the id. Kafka's tools and older nodes ignore the header.
const TOPIC_ID_HEADER: &str = "topic.id";

/// A write that the group coordinator applies once it is committed.
#[derive(Clone, Copy)]
pub enum LogWrite {
    Records(GroupWriteId),
    Marker(ProducerId, TransactionOutcome),
}

/// A write that is appended at the end of this event-loop iteration, with its producer if it belongs to a transaction.
pub type QueuedWrite = (GroupWrite, Option<VerifiedProducer>);

pub fn topic_id_in(headers: RecordHeaders<'_>) -> Option<TopicId> {
    let (_, value) = headers
        .iter()
        .find(|(name, _)| *name == TOPIC_ID_HEADER.as_bytes())?;
    uuid::Uuid::from_slice(value?).ok().map(TopicId)
}

/// Packs the writes into batches. A write is never split across batches.
pub fn batches_of(writes: Vec<QueuedWrite>, now: TimestampMs) -> Vec<StateBatch<LogWrite>> {
    let mut packer = BatchPacker::default();
    for (write, producer) in writes {
        let records = write.records.iter();
        let write_bytes = records
            .map(|record| record_bytes_max(&record.key, record.value.as_ref()))
            .sum();
        let id = LogWrite::Records(write.id);
        let batch = match producer {
            None => packer.batch_for(id, write_bytes),
            Some(producer) => packer.transactional_batch_for(id, producer),
        };
        for record in &write.records {
            let topic_id = record.topic_id.as_ref();
            let header = topic_id.map(|id| (TOPIC_ID_HEADER, Some(&id.0.as_bytes()[..])));
            let (key, value) = (Some(&record.key[..]), record.value.as_deref());
            batch.push(now, key, value, header.as_slice());
        }
    }
    packer.finish()
}
