//! Counts the memory of the batches that a shard has accepted and not answered yet.
//!
//! The limit on request memory covers these batches only while their connection is open. While a disk hangs, clients that reconnect would
//! otherwise pile them up.

use std::cell::Cell;

/// The memory for one batch's pending acknowledgement and for its entry in the response.
const BATCH_OVERHEAD_BYTES: usize = 512;

/// Limits how often the shard sweeps all partitions to drop the batches of closed connections, which is expensive. The next sweep waits until
/// producers' unanswered batches have grown by `limit_bytes / SWEEP_PART`.
const SWEEP_PART: usize = 4;

/// What one batch adds to the byte counts of `UnansweredBatches`.
#[derive(Clone, Copy, Default)]
pub struct BatchCost {
    pub is_of_broker: bool,
    bytes: usize,
}

pub struct UnansweredBatches {
    /// Applies separately to producers' batches and to the broker's own batches (markers and coordinator records).
    limit_bytes: usize,
    producer_bytes: Cell<usize>,
    broker_bytes: Cell<usize>,
    /// The lowest `producer_bytes` since the last sweep for batches of closed connections.
    swept_bytes: Cell<usize>,
}

impl UnansweredBatches {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            producer_bytes: Cell::new(0),
            broker_bytes: Cell::new(0),
            swept_bytes: Cell::new(0),
        }
    }

    pub fn add(&self, is_of_broker: bool, batch_bytes: usize) -> BatchCost {
        let bytes = batch_bytes + BATCH_OVERHEAD_BYTES;
        self.count(is_of_broker).update(|before| before + bytes);
        BatchCost {
            is_of_broker,
            bytes,
        }
    }

    pub fn remove(&self, cost: BatchCost) {
        self.count(cost.is_of_broker)
            .update(|before| before - cost.bytes);
        self.swept_bytes
            .update(|lowest| lowest.min(self.producer_bytes.get()));
    }

    /// Whether the unanswered transaction markers and coordinator records use less than `limit_bytes`. If not, further ones get a retriable error.
    pub fn takes_broker_batch(&self) -> bool {
        self.broker_bytes.get() < self.limit_bytes
    }

    /// Whether the caller must now drop the batches whose connections have closed.
    pub fn begin_sweep(&self) -> bool {
        let bytes = self.producer_bytes.get();
        let is_due = bytes > self.limit_bytes
            && bytes > self.swept_bytes.get() + self.limit_bytes / SWEEP_PART;
        if is_due {
            self.swept_bytes.set(bytes);
        }
        is_due
    }

    #[cfg(test)]
    pub fn producer_bytes(&self) -> usize {
        self.producer_bytes.get()
    }

    fn count(&self, is_of_broker: bool) -> &Cell<usize> {
        if is_of_broker {
            &self.broker_bytes
        } else {
            &self.producer_bytes
        }
    }
}
