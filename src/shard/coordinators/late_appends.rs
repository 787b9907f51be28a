//! Tracks a coordinator's batches that are in the log although their clients got an error. The high watermark may still pass these batches.

use std::collections::VecDeque;

use corelog_base::model::Offset;

/// The most bytes of timed-out batches in one partition. At the limit, new writes are not appended and fail with COORDINATOR_NOT_AVAILABLE.
const LATE_APPENDS_BYTES_MAX: usize = 1024 * 1024;

pub struct LateAppend<W> {
    pub base_offset: Offset,
    pub size_bytes: usize,
    pub writes: Vec<W>,
}

/// The batches that were appended but timed out before they were committed, in log order.
pub struct LateAppends<W> {
    queue: VecDeque<LateAppend<W>>,
    size_bytes: usize,
}

impl<W> Default for LateAppends<W> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            size_bytes: 0,
        }
    }
}

impl<W> LateAppends<W> {
    pub fn push(&mut self, append: LateAppend<W>) {
        let last = self.queue.back().map(|last| last.base_offset);
        assert!(last < Some(append.base_offset), "batches come in log order");
        self.size_bytes += append.size_bytes;
        self.queue.push_back(append);
    }

    pub fn is_full(&self) -> bool {
        self.size_bytes >= LATE_APPENDS_BYTES_MAX
    }

    pub fn first_offset(&self) -> Option<Offset> {
        self.queue.front().map(|first| first.base_offset)
    }

    /// Takes the first batch if it is committed. The high watermark never lies inside a batch.
    pub fn pop_below(&mut self, high_watermark: Offset) -> Option<LateAppend<W>> {
        if self.first_offset()? >= high_watermark {
            return None;
        }
        let first = self.queue.pop_front()?;
        self.size_bytes -= first.size_bytes;
        Some(first)
    }
}
