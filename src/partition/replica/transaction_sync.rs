//! Which transactional writes a replica syncs before it acknowledges them.

use super::Replica;
use crate::fetch_waiters::WaitsForBytes;
use corelog_base::model::{Offset, ProducerId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionSync {
    /// `transaction.flush.enable=false`
    Never,
    /// Only markers. The coordinator has the batches synced before it records a commit.
    AtCommit,
    /// Markers and batches.
    EachBatch,
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// Applies to later appends.
    pub fn set_transaction_sync(&mut self, sync: TransactionSync) {
        self.transaction_sync = sync;
    }

    /// Acks wait until the log is synced up to this offset.
    pub fn required_sync_end(&self) -> Offset {
        self.durable.required_sync_end()
    }

    /// An offset after all batches of the producer's open transaction that may be unsynced.
    pub fn end_of_transaction(&self, producer: ProducerId) -> Offset {
        if self.producers.transactions().is_open(producer) {
            self.transactional_end
        } else {
            Offset::ZERO
        }
    }
}
