//! What the batches in a log say about their producers.
//!
//! Producer ids are unique only within a cluster. So a batch that a mirror has copied leaves no
//! sequence, and a copied marker leaves no epoch. Otherwise a local producer with the same id would
//! be fenced, or its batch would be acknowledged as a duplicate and dropped.

use crate::transactions::transaction_state::TransactionState;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{Marker, ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::RecordBatchHeader;
use corelog_io::planted::Planted;

/// The idempotence fields of a batch (KIP-98).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub first_sequence: Sequence,
    pub last_sequence: Sequence,
}

impl ProducerBatch {
    /// Returns `None` if the producer is not idempotent, or if the batch is a transaction marker, which has no sequence.
    pub fn of(header: &RecordBatchHeader) -> Option<Self> {
        if !header.producer_id.is_some()
            || header.base_sequence.0 < 0
            || header.attributes.is_control()
        {
            return None;
        }
        Some(Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            last_sequence: header.base_sequence.plus(header.last_offset_delta),
        })
    }
}

/// The sequences to remember of a stored batch.
#[inline]
pub fn sequences_of(stored: &RecordBatchHeader) -> Option<ProducerBatch> {
    let is_copy = is_mirror_epoch(stored.leader_epoch) && !Planted::CopiedProducersKept.is_here();
    ProducerBatch::of(stored).filter(|_| !is_copy)
}

/// Applies the marker that the batch with the header `stored` holds.
pub fn apply_marker(state: &mut TransactionState, marker: &Marker, stored: &RecordBatchHeader) {
    state.on_marker(marker, stored.base_offset, stored.max_timestamp);
    if is_mirror_epoch(stored.leader_epoch) {
        state.forget(marker.producer_id);
    }
}
