//! Checks the aborted-transaction index against the batches of the log, for `corelog log verify`.

use std::collections::BTreeMap;
use std::ops::Range;

use rustc_hash::FxHashSet;

use crate::transactions::aborted_index::AbortedIndex;
use corelog_base::model::{Offset, ProducerId, TransactionOutcome};
use corelog_base::record::{RecordBatchHeader, marker};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionFault {
    #[error("the control batch is not a valid transaction marker")]
    NotAMarker,
    #[error("the marker aborts a transaction of producer {0} that no .txnindex file has")]
    NotIndexed(ProducerId),
    #[error("a .txnindex file has an abort marker of producer {0} here, but the log has none")]
    NoAbortMarker(ProducerId),
}

#[derive(Debug, Default)]
pub struct TransactionCheck {
    /// The offsets whose abort markers must be in the `.txnindex` files. Later markers are only added by the next checkpoint.
    indexed: Range<Offset>,
    /// The `.txnindex` entries, by marker offset, whose abort markers have not been found in the log yet.
    expected: BTreeMap<Offset, ProducerId>,
    open: FxHashSet<ProducerId>,
}

impl TransactionCheck {
    pub fn new(index: &AbortedIndex, indexed: Range<Offset>) -> Self {
        let entries = index.iter();
        let entries = entries.map(|entry| (entry.marker_offset, entry.producer_id));
        Self {
            expected: entries.filter(|(at, _)| indexed.contains(at)).collect(),
            indexed,
            open: FxHashSet::default(),
        }
    }

    pub fn on_batch(
        &mut self,
        header: &RecordBatchHeader,
        batch: &[u8],
    ) -> Result<(), TransactionFault> {
        let (id, offset) = (header.producer_id, header.base_offset);
        if !header.attributes.is_control() {
            if header.attributes.is_transactional() {
                self.open.insert(id);
            }
            return Ok(());
        }
        if header.record_count == 0 {
            return Ok(());
        }
        let marker = marker::decode(batch).ok_or(TransactionFault::NotAMarker)?;
        let was_open = self.open.remove(&id);
        if marker.outcome == TransactionOutcome::Commit {
            return Ok(());
        }
        if self.expected.get(&offset) == Some(&id) {
            self.expected.remove(&offset);
        } else if was_open && self.indexed.contains(&offset) {
            return Err(TransactionFault::NotIndexed(id));
        }
        Ok(())
    }

    /// Returns a fault for each `.txnindex` entry whose abort marker should be in `offsets` but was not found. Call this after all batches in
    /// `offsets` have been checked.
    pub fn unmatched(&self, offsets: Range<Offset>) -> Vec<(Offset, TransactionFault)> {
        let entries = self.expected.range(offsets.start..);
        entries
            .take_while(|(offset, _)| **offset < offsets.end)
            .map(|(offset, id)| (*offset, TransactionFault::NoAbortMarker(*id)))
            .collect()
    }
}
