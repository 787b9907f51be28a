//! What a walk over a damaged log finds: intact batches, and the holes between them.

use std::ops::Range;

use crate::recovery::salvage::splice::Splice;
use corelog_base::model::{LeaderEpoch, Marker, Offset, ProducerId};
use corelog_base::record::RecordBatchHeader;

pub enum Piece {
    Batch {
        header: RecordBatchHeader,
        position: u64,
        marker: Option<Marker>,
        /// Set if the stored bytes differ: the edit that writes the restored `header`, or the corrected transaction marker, into the segment.
        repair: Option<Splice>,
    },
    Hole(Hole),
}

/// A range of at least one offset whose batches are damaged or missing.
pub struct Hole {
    pub segment: Offset,
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
    pub leader_epoch: LeaderEpoch,
    pub markers: LostMarkers,
}

/// The transaction markers that may have been among the lost batches of a `Hole`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LostMarkers {
    None,
    /// The hole is one batch whose damaged header looks like a transaction marker of this producer.
    Of(ProducerId),
    Any,
}
