//! The edits that a salvage makes to a segment file.

use std::ops::Range;

use corelog_base::model::{LeaderEpoch, Offset};
use corelog_base::record::RecordBatchHeader;

/// A byte range of a segment file, and the bytes that replace it in the rewritten segment.
pub(super) struct Splice {
    pub bytes: Range<u64>,
    pub with: Vec<u8>,
}

/// Encodes a batch without records that spans `offsets`, which must fit into one segment. Returns no bytes if the range is empty.
pub(super) fn empty_batch(offsets: Range<Offset>, leader_epoch: LeaderEpoch) -> Vec<u8> {
    if offsets.is_empty() {
        return Vec::new();
    }
    let count = i32::try_from(offsets.end.since(offsets.start)).expect("they fit into a segment");
    RecordBatchHeader::filler(offsets.start, count, leader_epoch)
        .to_array()
        .to_vec()
}
