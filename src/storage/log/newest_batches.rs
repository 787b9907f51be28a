//! The batches that a log's next journal entry may hold.

use std::collections::VecDeque;

use crate::journal::summary::Checksummed;
use corelog_base::record::RecordBatchHeader;

/// After a burst, the list keeps memory for this many batches.
const SPARE_BATCHES_MAX: usize = 64;

/// Consecutive batches up to the log's end.
#[derive(Default)]
pub(super) struct NewestBatches {
    batches: VecDeque<Checksummed>,
    size_bytes: u64,
}

impl NewestBatches {
    /// Also forgets the batches that start before the log's last `uncovered_bytes`, which do not include the new batches.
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
