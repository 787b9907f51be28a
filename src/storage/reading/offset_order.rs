//! Finds batches with damaged offsets during a read from disk.
//!
//! No checksum covers a base offset, and a read does not verify the batches that it skips. Damaged offsets would therefore look like a gap
//! that compaction left. Unlike such a gap, they overlap a neighbouring batch or leave the segment's range.

use std::ops::Range;

use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::header::RecordBatchHeader;

/// The offsets that a read expects, based on the batch headers that it has passed.
#[derive(Debug)]
pub struct OffsetOrder {
    /// The offset after the last intact batch.
    base_min: Offset,
    /// The offset that the next batch should hold, unless compaction has left a gap there.
    expected: Offset,
    segment_next: Offset,
    /// The first damaged batch since the last intact one.
    damaged: Option<FilePosition>,
}

impl OffsetOrder {
    /// Starts checking a read. Its first batch must have a last offset of at least `first`, and all its batches must lie within `offsets`.
    pub fn new(first: Offset, offsets: Range<Offset>) -> Self {
        Self {
            base_min: offsets.start,
            expected: first,
            segment_next: offsets.end,
            damaged: None,
        }
    }

    /// Whether the batch's offsets are higher than the previous batch and the index suggest. That is a compaction gap or damage, and
    /// [`Self::fits`] needs the base offset of the following batch to decide.
    pub fn may_be_too_high(&self, header: &RecordBatchHeader) -> bool {
        header.base_offset > self.base_min && header.last_offset() > self.expected
    }

    pub fn fits(&self, header: &RecordBatchHeader, following: Option<Offset>) -> bool {
        let is_too_low = header.base_offset < self.base_min || header.last_offset() < self.expected;
        let is_too_high = self.may_be_too_high(header)
            && header.next_offset() > following.unwrap_or(self.segment_next);
        header.counts_fit() && !is_too_low && !is_too_high
    }

    pub fn pass_intact(&mut self, header: &RecordBatchHeader) {
        self.base_min = header.next_offset();
        self.expected = self.base_min;
        self.damaged = None;
    }

    pub fn pass_damaged(&mut self, position: FilePosition) {
        self.damaged.get_or_insert(position);
    }

    /// The position of the first damaged batch since the last intact one. It may hold any offset below the next intact batch.
    pub fn damaged(&self) -> Option<FilePosition> {
        self.damaged
    }
}
