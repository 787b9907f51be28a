//! Decides, for one pass of compaction, which batches are aborted and which transaction markers are still needed.
//!
//! A marker leaves the log in three steps. One pass removes the last batch of its transaction and gives the marker a delete horizon.
//! Then a checkpoint drops the transaction from the aborted-transaction index. A later pass removes the marker once the horizon has passed.
//! An index entry without its marker would make consumers skip the producer's later transactions.

use std::cell::RefCell;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::transactions::aborted_transaction::AbortedTransaction;
use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::{Offset, ProducerId};
use corelog_base::record::RecordBatchHeader;

/// Tracks transactions while a compaction pass rewrites the log. It must be given every batch, in order, from the start of the log.
#[derive(Debug, Default)]
pub struct TransactionFilter {
    /// Each producer's aborted transactions, in the order of their markers.
    aborted: FxHashMap<ProducerId, Vec<AbortedTransaction>>,
    /// The offset of each unexpired producer's last marker. That marker must stay, because it holds the epoch that fences older producer instances.
    last_markers: FxHashSet<Offset>,
    /// The producers that have had a batch kept since their last marker.
    has_batches: RefCell<FxHashSet<ProducerId>>,
    /// Producers of which a batch has been removed since their last marker.
    had_batches: RefCell<FxHashSet<ProducerId>>,
    emptied: RefCell<Vec<Offset>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerUse {
    /// A batch of the marker's transaction remains.
    EndsBatches,
    /// No batch of the transaction remains, but the marker must stay in this pass, for example for the aborted-transaction index. It may get a
    /// delete horizon.
    Referenced,
    Unused,
}

impl TransactionFilter {
    /// Creates the filter for a compaction pass that stops at `end`, which must not be above the last stable offset.
    pub fn new(state: &TransactionState, end: Offset) -> Self {
        let mut filter = Self::default();
        for entry in state.aborted().overlapping(Offset::ZERO..end) {
            let of_producer = filter.aborted.entry(entry.producer_id).or_default();
            of_producer.push(entry);
        }
        let markers = state.producers().map(|(_, row)| row.marker_offset);
        filter.last_markers = markers.collect();
        filter
    }

    /// Whether the batch belongs to a transaction in the aborted-transaction index, as a data batch or as its abort marker.
    pub fn is_aborted(&self, header: &RecordBatchHeader) -> bool {
        let of_producer = self.aborted.get(&header.producer_id);
        let offset = header.base_offset;
        header.attributes.is_transactional()
            && of_producer.is_some_and(|entries| {
                let index = entries.partition_point(|entry| entry.marker_offset < offset);
                let entry = entries.get(index);
                entry.is_some_and(|entry| entry.first_offset <= offset)
            })
    }

    /// Records that a batch is kept, with or without records.
    pub fn on_kept(&self, header: &RecordBatchHeader) {
        if header.attributes.is_transactional() {
            self.has_batches.borrow_mut().insert(header.producer_id);
        }
    }

    /// Records that a batch is removed. A follower may be replicating the batch right now, so its transaction's marker is kept in this pass,
    /// even if the marker came from another replica with a delete horizon that has passed.
    pub(super) fn on_removed(&self, header: &RecordBatchHeader) {
        if header.attributes.is_transactional() {
            self.had_batches.borrow_mut().insert(header.producer_id);
        }
    }

    pub fn on_marker(&self, header: &RecordBatchHeader) -> MarkerUse {
        let had_batches = self.had_batches.borrow_mut().remove(&header.producer_id);
        if self.has_batches.borrow_mut().remove(&header.producer_id) {
            MarkerUse::EndsBatches
        } else if self.is_aborted(header) {
            self.emptied.borrow_mut().push(header.base_offset);
            MarkerUse::Referenced
        } else if had_batches || self.last_markers.contains(&header.base_offset) {
            MarkerUse::Referenced
        } else {
            MarkerUse::Unused
        }
    }

    /// The marker offsets of the aborted transactions that have no batch left, in order. Valid once the pass has replaced all its segments.
    pub fn take_emptied(&self) -> Vec<Offset> {
        self.emptied.take()
    }
}
