//! Remembers the size and CRC of a log's newest batches. The next journal block's summary lists both, for salvaging that block if it is damaged.

use std::collections::VecDeque;

use crate::journal::summary::Checksummed;
use corelog_base::record::RecordBatchHeader;

/// When the list becomes empty, its capacity shrinks to this many batches.
const SPARE_BATCHES_MAX: usize = 64;

/// The size and CRC of each of the last batches of a log, oldest first.
#[derive(Default)]
pub(super) struct NewestBatches {
    batches: VecDeque<Checksummed>,
    size_bytes: u64,
}

impl NewestBatches {
    /// Adds new batches to the list. First drops the old batches that the next journal entry will not hold in full. That entry takes only the last
    /// `uncovered_bytes` before the new batches.
    pub fn append(&mut self, headers: &[RecordBatchHeader], uncovered_bytes: u64) {
        while self.size_bytes > uncovered_bytes
            && let Some(oldest) = self.batches.pop_front()
        {
            self.size_bytes -= u64::from(oldest.size_bytes);
        }
        if self.batches.is_empty() {
            self.batches.shrink_to(SPARE_BATCHES_MAX);
        }
        for header in headers {
            self.size_bytes += header.size_bytes() as u64;
            self.batches.push_back(Checksummed::batch(header));
        }
    }

    pub fn newest_first(&self) -> impl Iterator<Item = Checksummed> {
        self.batches.iter().rev().copied()
    }
}
