//! Counts the batches that a shard has taken and not answered yet.
//!
//! The request budget covers them only while their connection is open. On a disk that hangs, clients that reconnect would pile them up.

use std::cell::Cell;

/// The memory of a batch's token and of its place in the response.
const BATCH_OVERHEAD_BYTES: usize = 512;

/// A sweep visits every partition, so the next one waits until this part of the limit has been added.
const SWEEP_PART: usize = 4;

/// One batch's part of the count.
#[derive(Clone, Copy, Default)]
pub struct BatchCost {
    pub is_of_broker: bool,
    bytes: usize,
}

pub struct UnansweredBatches {
    /// For each of the two kinds.
    limit_bytes: usize,
    producer_bytes: Cell<usize>,
    broker_bytes: Cell<usize>,
    /// The lowest `producer_bytes` since the last sweep.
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

    /// At the limit, markers and coordinator records are refused with a retriable error.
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
