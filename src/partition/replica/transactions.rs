//! The part of a replica that concerns transactions: their checks at an append, and the last stable offset.

use crate::checked_batch::CheckedBatch;
use crate::fetch_waiters::WaitsForBytes;
use crate::high_watermark::bytes_between;
use crate::producer_refusal::ProducerRefusal;
use crate::transaction_guard::{self, TransactionalAppend};
use corelog_base::model::{
    FilePosition, IsolationLevel, LogMark, Offset, Sequence, TimestampMs, TransactionFlow,
};
use corelog_base::record::{RecordBatchHeader, marker};
use corelog_io::planted::Planted;
use corelog_storage::producers::roll_snapshot::RollSnapshot;
use corelog_storage::producers::stored_batches;

use super::{Replica, TransactionSync};

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// The end of the records that `read_committed` consumers may see. Retention does not wait for a transaction, so this is at least the log start.
    pub fn last_stable_offset(&self) -> Offset {
        let start = self.log.start().min(self.high_watermark());
        self.stable_end().offset.max(start)
    }

    fn stable_end(&self) -> LogMark {
        let (unstable, end) = (
            self.producers.transactions().first_unstable(),
            self.committed_mark(),
        );
        unstable.map_or(end, |start| start.at_most(end))
    }

    /// The end of the records that a consumer with this isolation level may read. It may lie below the log start offset.
    pub fn visible_end(&self, isolation: IsolationLevel) -> LogMark {
        if isolation == IsolationLevel::ReadCommitted
            && !Planted::ReadBeyondLastStableOffset.is_here()
        {
            self.stable_end()
        } else {
            self.committed_mark()
        }
    }

    /// Whether a transactional batch or a marker is not durable yet. If so, no batch may be acknowledged while it is only in memory.
    pub fn has_unwritten_transactions(&self) -> bool {
        self.transactional_end > self.log.durable().offset
    }

    /// Whether the next ack waits for an fdatasync, because of `flush.messages=1`, a transaction
    /// or a leader without followers.
    pub fn syncs_next_ack(&self) -> bool {
        let synced = self.log.marks().durable_synced().offset;
        self.durable.syncs_next_ack(synced) || self.commit_awaits_sync()
    }

    /// Takes a snapshot of the producer state at the log end, which tiered storage needs to upload the segment. It is stored when the rolled
    /// segment is sealed. Call this right after a tiered log rolls a segment.
    pub fn keep_roll_snapshot(&mut self) {
        let snapshot =
            RollSnapshot::take(&self.producers, self.log.end().offset, self.log.epochs());
        self.log.keep_roll_snapshot(snapshot);
    }

    /// Drops the aborted transactions of segments that were removed from the start of the log. Returns whether there were any.
    pub fn forget_deleted_transactions(&mut self) -> bool {
        let aborted = self.producers.transactions_mut().aborted_mut();
        let before = aborted.removal_count();
        aborted.forget_below(self.log.base());
        aborted.removal_count() != before
    }

    /// Call this after the high watermark has advanced by `grown_bytes`, which may be 0. Returns the fetches that now have enough bytes.
    pub(super) fn wake_fetches(&mut self, grown_bytes: u64) -> Vec<W> {
        let mut woken = Vec::new();
        self.wake_fetches_into(grown_bytes, &mut woken);
        woken
    }

    pub(super) fn wake_fetches_into(&mut self, grown_bytes: u64, woken: &mut Vec<W>) {
        let high_watermark = self.high_watermark();
        self.producers
            .transactions_mut()
            .on_committed(high_watermark);
        let stable_end = self.stable_end();
        let before = std::mem::replace(&mut self.counted_stable_end, stable_end);
        let stable_bytes = bytes_between(before, stable_end);
        if grown_bytes > 0 && stable_bytes == 0 {
            self.stable_waiters.note_change();
        }
        self.assert_invariants();
        woken.extend(self.waiters.on_grown(grown_bytes));
        woken.extend(self.stable_waiters.on_grown(stable_bytes));
    }

    /// Runs the transaction checks that precede the sequence check. They come first so that a fenced producer's retry is never acked as a duplicate.
    pub(super) fn check_transaction(
        &self,
        batch: &CheckedBatch,
        kind: TransactionalAppend,
    ) -> Result<(), ProducerRefusal> {
        let (state, header) = (self.producers.transactions(), batch.header());
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        match kind {
            TransactionalAppend::Marker(flow) => {
                let marker = marker::decode(batch.bytes()).expect("the broker built the marker");
                transaction_guard::check_marker(state, &marker, flow)
            }
            TransactionalAppend::None if header.attributes.is_transactional() => {
                Err(ProducerRefusal::NoTransactionalId)
            }
            TransactionalAppend::None => {
                transaction_guard::check_epoch(state, id, epoch)?;
                if state.is_open(id) {
                    return Err(ProducerRefusal::PlainInTransaction);
                }
                Ok(())
            }
            TransactionalAppend::Produced(guard) | TransactionalAppend::Own(guard) => {
                transaction_guard::check_epoch(state, id, epoch)?;
                transaction_guard::check_batch(state, id, epoch, guard)?;
                let is_new_epoch = state.producer(id).is_some_and(|row| row.epoch < epoch);
                let must_start_at_zero = matches!(kind, TransactionalAppend::Produced(_))
                    && !self.producers.knows(id)
                    && (is_new_epoch || guard.flow == TransactionFlow::V2);
                let (given, expected) = (header.base_sequence, Sequence::FIRST);
                if must_start_at_zero && given != expected {
                    return Err(ProducerRefusal::OutOfOrder { given, expected });
                }
                Ok(())
            }
        }
    }

    /// Updates the transaction state for a transactional batch or a marker that has just been appended and ends at `end`.
    /// `header` is the stored one.
    pub(super) fn on_transactional(
        &mut self,
        header: &RecordBatchHeader,
        end: LogMark,
        now: TimestampMs,
    ) {
        self.transactional_end = end.offset;
        let needs_sync = match self.transaction_sync {
            TransactionSync::Never => false,
            TransactionSync::AtCommit => header.attributes.is_control(),
            TransactionSync::EachBatch => true,
        };
        if needs_sync && !Planted::TransactionUnsynced.is_here() {
            self.durable.require_sync_up_to(end.offset);
        }
        let start = LogMark {
            segment: end.segment,
            position: FilePosition(end.position.0 - header.size_bytes() as u64),
            offset: header.base_offset,
        };
        let state = self.producers.transactions_mut();
        if !marker::may_be_marker(header) {
            state.on_batch(header, start, now);
        } else if let Some(marker) = marker::decode(&self.log.just_appended(start, end.position)) {
            stored_batches::apply_marker(state, &marker, header);
        }
    }
}
