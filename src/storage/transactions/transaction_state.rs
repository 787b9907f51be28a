//! The transactional producers of one partition, as a function of the batches in its log.

use std::collections::{BTreeMap, VecDeque};

use rustc_hash::FxHashMap;

use crate::producers::expiry::Expiry;
use crate::transactions::aborted_index::AbortedIndex;
use crate::transactions::aborted_transaction::AbortedTransaction;
use corelog_base::model::{
    CoordinatorEpoch, LogMark, Marker, Offset, ProducerEpoch, ProducerId, TimestampMs,
    TransactionOutcome,
};
use corelog_base::record::RecordBatchHeader;

/// The most transactional producers whose epochs one partition remembers.
pub const TRANSACTIONAL_PRODUCERS_MAX: usize = 10_000;

/// With this many open transactions in a partition, the leader rejects any batch that would open another transaction.
pub const OPEN_TRANSACTIONS_PER_PARTITION_MAX: usize = TRANSACTIONAL_PRODUCERS_MAX / 2;

/// The most entries in the undo log, which lets a truncation revert state changes above the high watermark. At this limit, the oldest change is
/// treated as if the high watermark had passed it, so its transaction may become stable early. That is safe for consumers, because a
/// transaction coordinator has already decided the outcome when it sends a marker.
pub(super) const UNCOMMITTED_CHANGES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The start of the transaction's first batch.
    pub start: LogMark,
    /// When this replica first saw the transaction, or `NONE` if recovery found it. Record timestamps cannot be used, because clients choose them.
    pub seen_at: TimestampMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionalProducer {
    /// The highest epoch in the producer's batches and markers.
    pub epoch: ProducerEpoch,
    pub coordinator_epoch: CoordinatorEpoch,
    /// The offset of the producer's last transaction marker, or `UNKNOWN` if it has none yet.
    pub marker_offset: Offset,
    pub marker_timestamp: TimestampMs,
    /// The offset of the last marker that this replica, as the leader, has appended for a transaction of the classic protocol (before KIP-890's
    /// version 2), or `UNKNOWN`. It is not persisted: the log does not record the protocol, and only transaction verifications in flight need it.
    pub classic_marker_offset: Offset,
    pub open: Option<OpenTransaction>,
}

impl TransactionalProducer {
    const UNKNOWN: Self = Self {
        epoch: ProducerEpoch::NONE,
        coordinator_epoch: CoordinatorEpoch::NONE,
        marker_offset: Offset::UNKNOWN,
        marker_timestamp: TimestampMs::NONE,
        classic_marker_offset: Offset::UNKNOWN,
        open: None,
    };

    pub fn has_expired(&self, expiry: Expiry) -> bool {
        let age_ms = expiry.now.0.saturating_sub(self.marker_timestamp.0);
        self.open.is_none() && u64::try_from(age_ms).is_ok_and(|age_ms| age_ms >= expiry.after_ms)
    }
}

/// An undo entry: the batch at `offset` changed a producer's state, and `before` is the previous state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub offset: Offset,
    pub producer_id: ProducerId,
    pub before: Option<TransactionalProducer>,
    /// The first offset of the transaction that the batch has ended.
    pub ended: Option<Offset>,
}

/// The transaction state of one partition. Its rules:
/// - A producer's first transactional batch after a marker opens a transaction, and its next marker ends it.
/// - A transaction is *unstable* until the high watermark has passed its marker.
/// - An aborted transaction has an index entry if the log had one of its batches.
/// - A producer with an open transaction is never forgotten. Above `TRANSACTIONAL_PRODUCERS_MAX` producers, the oldest 1/16 of the others
///   are forgotten.
#[derive(Clone, Debug, Default)]
pub struct TransactionState {
    pub(super) producers: FxHashMap<ProducerId, TransactionalProducer>,
    /// The producer of each open transaction, by first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// The start of each unstable transaction, by first offset.
    unstable: BTreeMap<Offset, LogMark>,
    /// The undo log, oldest first. It has every change from `undoable_from` on.
    pub(super) changes: VecDeque<Change>,
    pub(super) undoable_from: Offset,
    aborted: AbortedIndex,
}

impl TransactionState {
    pub(super) fn restored(
        producers: FxHashMap<ProducerId, TransactionalProducer>,
        changes: VecDeque<Change>,
        undoable_from: Offset,
    ) -> Self {
        let mut state = Self {
            producers,
            changes,
            undoable_from,
            ..Self::default()
        };
        state.derive_offsets();
        state
    }

    fn derive_offsets(&mut self) {
        self.open.clear();
        self.unstable.clear();
        for (id, producer) in &self.producers {
            if let Some(OpenTransaction { start, .. }) = producer.open {
                self.open.insert(start.offset, *id);
                self.unstable.insert(start.offset, start);
            }
        }
        let endings = self.changes.iter().filter(|change| change.ended.is_some());
        for open in endings.filter_map(|change| change.before?.open) {
            self.unstable.insert(open.start.offset, open.start);
        }
    }

    /// Whether the log has had no transaction. Its producers may be forgotten while it has their markers.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
            && self.changes.is_empty()
            && self.aborted.is_empty()
            && self.undoable_from == Offset::ZERO
    }

    pub fn producer(&self, id: ProducerId) -> Option<&TransactionalProducer> {
        self.producers.get(&id)
    }

    /// The transactional producers, in no particular order.
    pub fn producers(&self) -> impl Iterator<Item = (ProducerId, &TransactionalProducer)> {
        self.producers.iter().map(|(id, producer)| (*id, producer))
    }

    pub fn producer_count(&self) -> usize {
        self.producers.len()
    }

    pub fn is_open(&self, id: ProducerId) -> bool {
        self.producer(id)
            .is_some_and(|producer| producer.open.is_some())
    }

    /// The outcome of the producer's transaction that spans `offset`, or `None` while it is open. Such a transaction must exist.
    pub fn outcome_at(&self, id: ProducerId, offset: Offset) -> Option<TransactionOutcome> {
        let aborted = self.aborted.overlapping(offset..offset.plus(1));
        if aborted.iter().any(|entry| entry.producer_id == id) {
            return Some(TransactionOutcome::Abort);
        }
        let open = self.producer(id).and_then(|producer| producer.open);
        open.is_none_or(|open| open.start.offset > offset)
            .then_some(TransactionOutcome::Commit)
    }

    /// The producer and first offset of each open transaction, oldest first.
    pub fn open_transactions(&self) -> impl ExactSizeIterator<Item = (ProducerId, Offset)> {
        self.open.iter().map(|(offset, id)| (*id, *offset))
    }

    /// Where the oldest unstable transaction starts: one that is open, or whose marker is not yet below the high watermark.
    pub fn first_unstable(&self) -> Option<LogMark> {
        self.unstable.first_key_value().map(|(_, start)| *start)
    }

    /// When this replica first saw the oldest open transaction. If recovery found that transaction, this is the time of the first call.
    pub fn oldest_open_since(&mut self, now: TimestampMs) -> Option<TimestampMs> {
        let (_, id) = self.open.first_key_value()?;
        let open = self.producers.get_mut(id)?.open.as_mut()?;
        if open.seen_at == TimestampMs::NONE {
            open.seen_at = now;
        }
        Some(open.seen_at)
    }

    pub fn aborted(&self) -> &AbortedIndex {
        &self.aborted
    }

    pub fn aborted_mut(&mut self) -> &mut AbortedIndex {
        &mut self.aborted
    }

    /// Applies a batch that starts at `start`. Ignores control batches and batches that are not transactional.
    pub fn on_batch(&mut self, header: &RecordBatchHeader, start: LogMark, now: TimestampMs) {
        if !header.attributes.is_transactional() || header.attributes.is_control() {
            return;
        }
        let id = header.producer_id;
        let before = *self.producer(id).unwrap_or(&TransactionalProducer::UNKNOWN);
        let opened = OpenTransaction {
            start,
            seen_at: now,
        };
        let after = TransactionalProducer {
            epoch: before.epoch.max(header.producer_epoch),
            open: before.open.or(Some(opened)),
            ..before
        };
        if before.open.is_none() {
            self.open.insert(start.offset, id);
            self.unstable.insert(start.offset, start);
        }
        if after != before {
            self.change(id, after, start.offset, None);
        }
    }

    pub fn on_marker(&mut self, marker: &Marker, offset: Offset, timestamp: TimestampMs) {
        let id = marker.producer_id;
        let before = *self.producer(id).unwrap_or(&TransactionalProducer::UNKNOWN);
        let ended = before.open.map(|open| open.start.offset);
        if let Some(first_offset) = ended {
            self.open.remove(&first_offset);
            if marker.outcome == TransactionOutcome::Abort {
                let oldest_open = self.open.keys().next().copied();
                self.aborted.push(AbortedTransaction {
                    producer_id: id,
                    first_offset,
                    marker_offset: offset,
                    stable_offset: oldest_open.unwrap_or(offset.plus(1)),
                });
            }
        }
        let after = TransactionalProducer {
            epoch: before.epoch.max(marker.producer_epoch),
            coordinator_epoch: before.coordinator_epoch.max(marker.coordinator_epoch),
            marker_offset: offset,
            marker_timestamp: timestamp,
            open: None,
            ..before
        };
        self.change(id, after, offset, ended);
    }

    /// Records that the producer's last marker was written under the classic transaction protocol (before KIP-890's version 2).
    pub fn note_classic_marker(&mut self, id: ProducerId) {
        if let Some(producer) = self.producers.get_mut(&id) {
            producer.classic_marker_offset = producer.marker_offset;
        }
    }

    fn change(
        &mut self,
        producer_id: ProducerId,
        after: TransactionalProducer,
        offset: Offset,
        ended: Option<Offset>,
    ) {
        if self.changes.len() >= UNCOMMITTED_CHANGES_MAX {
            self.on_committed(self.changes[0].offset.plus(1));
        }
        let before = self.producers.insert(producer_id, after);
        self.changes.push_back(Change {
            offset,
            producer_id,
            before,
            ended,
        });
        if self.producers.len() > TRANSACTIONAL_PRODUCERS_MAX {
            self.forget_oldest();
        }
    }

    /// Forgets a producer whose transaction has just ended. Undoing that marker restores it.
    pub(crate) fn forget(&mut self, id: ProducerId) {
        assert!(
            !self.is_open(id),
            "a producer with an open transaction is never forgotten"
        );
        self.producers.remove(&id);
    }

    fn forget_oldest(&mut self) {
        let idle = self.producers.values().filter(|row| row.open.is_none());
        let mut markers: Vec<Offset> = idle.map(|row| row.marker_offset).collect();
        if !markers.is_empty() {
            let index = markers.len() / 16;
            let (_, &mut newest_forgotten, _) = markers.select_nth_unstable(index);
            self.producers
                .retain(|_, row| row.open.is_some() || row.marker_offset > newest_forgotten);
        }
    }

    /// Drops the undo entries below `high_watermark`. The transactions that ended below it become stable.
    pub fn on_committed(&mut self, high_watermark: Offset) {
        while let Some(change) = self.changes.front()
            && change.offset < high_watermark
        {
            if let Some(first_offset) = change.ended {
                self.unstable.remove(&first_offset);
            }
            self.undoable_from = change.offset.plus(1);
            self.changes.pop_front();
        }
    }

    /// Like [`Self::on_committed`], for the end of recovery. Also frees the memory that the undo log has taken while recovery replayed the batches.
    pub fn on_recovered(&mut self, high_watermark: Offset) {
        self.on_committed(high_watermark);
        self.changes.shrink_to_fit();
    }

    /// Forgets the producers without an open transaction whose last marker has expired.
    pub fn expire(&mut self, expiry: Expiry) {
        self.producers.retain(|_, row| !row.has_expired(expiry));
        self.producers.shrink_to(2 * self.producers.len());
        self.changes.shrink_to(2 * self.changes.len());
    }

    /// Whether [`Self::undo_from`] can restore the state at `end`. Otherwise the log must be read again.
    pub fn can_undo_from(&self, end: Offset) -> bool {
        end >= self.undoable_from
    }

    /// Undoes the changes at or above `end`, to which the log was truncated.
    pub fn undo_from(&mut self, end: Offset) {
        assert!(self.can_undo_from(end), "committed changes are forgotten");
        while let Some(change) = self.changes.back().copied()
            && change.offset >= end
        {
            match change.before {
                Some(before) => self.producers.insert(change.producer_id, before),
                None => self.producers.remove(&change.producer_id),
            };
            self.changes.pop_back();
        }
        self.derive_offsets();
        self.aborted.truncate_from_end(end);
    }

    /// Replaces the state after a truncation to `end`, below the high watermark. `replayed` is the state rebuilt from the remaining batches. The
    /// aborted-transaction index keeps its own entries below `end`, so that it still matches its files.
    pub(crate) fn replace_with(&mut self, replayed: Self, end: Offset) {
        let aborted = std::mem::take(&mut self.aborted);
        *self = Self {
            aborted,
            ..replayed
        };
        self.on_committed(end);
        self.aborted.truncate_from_end(end);
    }
}
