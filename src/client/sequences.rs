//! Gives the batches of an idempotent producer their producer id and sequence numbers.

use std::collections::BTreeMap;

use bytes::Bytes;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::crc::crc32c_with_new_head;
use corelog_base::record::header::CRC_COVERS_FROM;

use super::metadata::TopicPartition;

/// The next sequence number of each partition. It assumes that every earlier batch was written, so
/// drop it after a failure: a broker could take the next batch for a retry of the failed one.
#[derive(Default)]
pub(super) struct Sequences {
    /// The producer for the partitions that are not in `next`. It has not written to them.
    producer: Option<(ProducerId, ProducerEpoch)>,
    next: BTreeMap<TopicPartition, (ProducerId, ProducerEpoch, Sequence)>,
}

/// `None` unless the bytes are exactly one batch.
fn header_of(batch: &[u8]) -> Option<RecordBatchHeader> {
    let header = RecordBatchHeader::parse(batch).ok()?;
    (header.size_bytes() == batch.len() && header.record_count > 0).then_some(header)
}

/// Whether a broker recognizes a retry of the batch.
pub(super) fn has_producer(batch: &[u8]) -> bool {
    header_of(batch).is_some_and(|header| header.producer_id.is_some())
}

impl Sequences {
    pub(super) fn needs_producer(&self, at: &TopicPartition) -> bool {
        self.producer.is_none() && !self.next.contains_key(at)
    }

    pub(super) fn set_producer(&mut self, producer: Option<(ProducerId, ProducerEpoch)>) {
        self.producer = producer;
    }

    /// Makes the partition start again, with a new producer id.
    pub(super) fn restart(&mut self, at: &TopicPartition) {
        self.next.remove(at);
        self.producer = None;
    }

    /// Writes the partition's producer and next sequence number into the batch, and returns that
    /// number. Changes nothing without a producer, or if the bytes are not one batch.
    pub(super) fn number(&mut self, at: &TopicPartition, batch: &mut Bytes) -> Option<Sequence> {
        let mut header = header_of(batch)?;
        let first = self
            .producer
            .map(|(id, epoch)| (id, epoch, Sequence::FIRST));
        let (id, epoch, sequence) = self.next.get(at).copied().or(first)?;
        let next = (id, epoch, sequence.plus(header.record_count));
        self.next.insert(at.clone(), next);
        (header.producer_id, header.producer_epoch) = (id, epoch);
        header.base_sequence = sequence;
        let (old_header, records) = batch.split_at(RECORD_BATCH_HEADER_BYTES);
        // The records are not summed again, so the broker still refuses a damaged batch.
        header.crc = crc32c_with_new_head(
            header.crc,
            &old_header[CRC_COVERS_FROM..],
            &header.to_array()[CRC_COVERS_FROM..],
            records.len(),
        );
        *batch = [&header.to_array()[..], records].concat().into();
        Some(sequence)
    }
}
