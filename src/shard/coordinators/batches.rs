//! Packs the records that a coordinator wrote in one event-loop iteration into batches.

use bytes::Bytes;

use crate::record::encode::BatchBuilder;

/// The writes of one iteration share a batch up to this size. Further writes begin another batch.
const STATE_BATCH_BYTES: usize = 256 * 1024;

/// The most that a record takes beside its key and value: lengths, deltas, attributes, and a header with a topic id.
const RECORD_OVERHEAD_BYTES_MAX: usize = 64;

/// One append. `W` is the id of a write.
pub struct StateBatch<W> {
    pub records: Bytes,
    pub writes: Vec<W>,
}

pub struct BatchPacker<W> {
    batches: Vec<(BatchBuilder, Vec<W>)>,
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
    /// Returns the batch that takes all records of `write`. A write that is larger than `STATE_BATCH_BYTES` has a batch of its own, which
    /// the log refuses if it is too large for any.
    pub fn batch_for(&mut self, write: W, write_bytes: usize) -> &mut BatchBuilder {
        if self.batches.is_empty() || write_bytes > self.room_bytes {
            self.batches.push((BatchBuilder::new(), Vec::new()));
            self.room_bytes = STATE_BATCH_BYTES.max(write_bytes);
        }
        self.room_bytes -= write_bytes;
        let (builder, writes) = self.batches.last_mut().expect("a batch was begun");
        writes.push(write);
        builder
    }

    pub fn finish(self) -> Vec<StateBatch<W>> {
        let batches = self.batches.into_iter();
        batches
            .map(|(builder, writes)| StateBatch {
                records: builder.build().into(),
                writes,
            })
            .collect()
    }
}
