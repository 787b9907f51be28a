//! Packs the records that a coordinator wrote in one event-loop iteration into batches.

use bytes::Bytes;

use corelog_base::model::{ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::Attributes;
use corelog_partition::transaction_guard::TransactionGuard;

/// The coordinator's writes of one event-loop iteration share a batch up to this size. Further writes begin another batch.
const STATE_BATCH_BYTES: usize = 256 * 1024;

/// The maximum size of a record without its key and value: lengths, deltas, attributes, and a header with a topic id.
const RECORD_OVERHEAD_BYTES_MAX: usize = 64;

/// One batch to append, with the ids (`W`) of the writes that it contains.
pub struct StateBatch<W> {
    pub records: Bytes,
    pub writes: Vec<W>,
    /// For a transactional batch: the proof that its transaction was verified (KIP-890).
    pub guard: Option<TransactionGuard>,
}

/// A producer whose transaction is known to include the coordinator's partition.
#[derive(Clone, Copy)]
pub struct VerifiedProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    pub guard: TransactionGuard,
}

pub struct BatchPacker<W> {
    batches: Vec<(BatchBuilder, Vec<W>, Option<TransactionGuard>)>,
    room_bytes: usize,
}

pub fn record_bytes_max(key: &Bytes, value: Option<&Bytes>) -> usize {
    RECORD_OVERHEAD_BYTES_MAX + key.len() + value.map_or(0, Bytes::len)
}

impl<W> Default for BatchPacker<W> {
    fn default() -> Self {
        Self {
            batches: Vec::new(),
            room_bytes: 0,
        }
    }
}

impl<W> BatchPacker<W> {
    /// Returns the batch to which all records of `write` must be added. A write larger than `STATE_BATCH_BYTES` gets its own batch, which the
    /// log rejects if it exceeds the maximum batch size.
    pub fn batch_for(&mut self, write: W, write_bytes: usize) -> &mut BatchBuilder {
        if self.room_bytes == 0 || write_bytes > self.room_bytes {
            self.batches.push((BatchBuilder::new(), Vec::new(), None));
            self.room_bytes = STATE_BATCH_BYTES.max(write_bytes);
        }
        self.room_bytes -= write_bytes;
        let (builder, writes, _) = self.batches.last_mut().expect("a batch was begun");
        writes.push(write);
        builder
    }

    /// Starts a transactional batch of `producer` for the records of `write`. No other write shares this batch.
    pub fn transactional_batch_for(
        &mut self,
        write: W,
        producer: VerifiedProducer,
    ) -> &mut BatchBuilder {
        let builder = BatchBuilder::new()
            .attributes(Attributes(0).with_transactional())
            .producer(producer.id, producer.epoch, Sequence::FIRST);
        self.batches
            .push((builder, vec![write], Some(producer.guard)));
        self.room_bytes = 0;
        &mut self.batches.last_mut().expect("a batch was begun").0
    }

    pub fn finish(self) -> Vec<StateBatch<W>> {
        let batches = self.batches.into_iter();
        batches
            .map(|(builder, writes, guard)| StateBatch {
                records: builder.build().into(),
                writes,
                guard,
            })
            .collect()
    }
}
