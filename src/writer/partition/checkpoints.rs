//! Tracks the checkpoints of one partition: which checkpoint is on disk, and which are in flight.

use std::cell::Cell;

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;

/// What is on disk, and what is under way, of one partition.
#[derive(Debug)]
pub struct Checkpoints {
    last: Cell<Checkpointed>,
    /// After a failure: before this none is begun that nobody waits for.
    not_before: Cell<Monotonic>,
    /// How many snapshots were taken.
    taken: Cell<u64>,
    /// The number of the newest one that was written.
    written: Cell<u64>,
    /// What that one says, if this process wrote one.
    on_disk: Cell<Option<SavedPoint>>,
    under_way_count: Cell<usize>,
}

/// The last checkpoint.
#[derive(Clone, Copy, Debug)]
pub struct Checkpointed {
    pub offset: Offset,
    pub high_watermark: Offset,
    pub at: Monotonic,
    /// The log's size then, as far as it counts for how much a recovery would read.
    pub size_bytes: u64,
}

/// From where a start reads, and where its log begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedPoint {
    pub offset: Offset,
    pub segment: Offset,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

impl Checkpoints {
    pub fn new(last: Checkpointed) -> Self {
        Self {
            last: Cell::new(last),
            not_before: Cell::new(last.at),
            taken: Cell::new(0),
            written: Cell::new(0),
            on_disk: Cell::new(None),
            under_way_count: Cell::new(0),
        }
    }

    pub fn last(&self) -> Checkpointed {
        self.last.get()
    }

    /// Whether one that nobody waits for may begin.
    pub fn may_begin(&self, now: Monotonic) -> bool {
        self.not_before.get() <= now && !self.is_in_flight()
    }

    pub fn put_off(&self, until: Monotonic) {
        self.not_before.set(until);
    }

    pub fn is_in_flight(&self) -> bool {
        self.under_way_count.get() > 0
    }

    /// So much of what the last checkpoint covers is gone, which a recovery would not read either.
    pub fn on_removed(&self, bytes: u64) {
        let mut last = self.last.get();
        last.size_bytes = last.size_bytes.saturating_sub(bytes);
        self.last.set(last);
    }

    pub fn begin(&self) -> UnderWay<'_> {
        self.under_way_count.set(self.under_way_count.get() + 1);
        UnderWay(self)
    }

    /// The number of a snapshot that is taken now.
    pub fn on_taken(&self) -> u64 {
        self.taken.set(self.taken.get() + 1);
        self.taken.get()
    }

    /// Whether a snapshot is still to be written. After a later one it would take the log's start and its recovery point back, and to
    /// segments that may have been replaced; and one that says the same is of no use.
    pub fn is_news(&self, number: u64, point: SavedPoint, changes_files: bool) -> bool {
        number > self.written.get() && (changes_files || self.on_disk.get() != Some(point))
    }

    pub fn on_written(&self, number: u64, point: SavedPoint, checkpointed: Checkpointed) {
        self.written.set(number);
        self.on_disk.set(Some(point));
        self.last.set(checkpointed);
    }
}

pub struct UnderWay<'a>(&'a Checkpoints);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let count = &self.0.under_way_count;
        count.set(count.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpointed(offset: i64) -> Checkpointed {
        Checkpointed {
            offset: Offset(offset),
            high_watermark: Offset(offset),
            at: Monotonic::ZERO,
            size_bytes: 100,
        }
    }

    fn point(offset: i64, segment: i64) -> SavedPoint {
        SavedPoint {
            offset: Offset(offset),
            segment: Offset(segment),
            log_start: Offset(0),
            high_watermark: Offset(offset),
        }
    }

    #[test]
    fn a_snapshot_is_not_written_after_a_later_one_nor_one_that_says_the_same() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (first, second) = (checkpoints.on_taken(), checkpoints.on_taken());
        assert!(checkpoints.is_news(first, point(5, 0), false));
        checkpoints.on_written(second, point(9, 0), checkpointed(9));
        assert!(!checkpoints.is_news(first, point(5, 0), false));
        let third = checkpoints.on_taken();
        assert!(!checkpoints.is_news(third, point(9, 0), false));
        assert!(
            checkpoints.is_news(third, point(9, 9), false),
            "the log has rolled"
        );
        assert_eq!(checkpoints.last().offset, Offset(9));
    }

    #[test]
    fn what_was_removed_does_not_count_as_read_by_a_recovery() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        checkpoints.on_removed(30);
        assert_eq!(checkpoints.last().size_bytes, 70);
        checkpoints.on_removed(100);
        assert_eq!(checkpoints.last().size_bytes, 0);
    }

    #[test]
    fn one_is_in_flight_until_its_task_is_done_or_dropped() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (one, other) = (checkpoints.begin(), checkpoints.begin());
        drop(one);
        assert!(checkpoints.is_in_flight());
        drop(other);
        assert!(!checkpoints.is_in_flight());
    }
}
