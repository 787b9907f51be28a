//! Tracks the checkpoints of one partition: which checkpoint is on disk, and which are in flight.

use std::cell::Cell;

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;

#[derive(Debug)]
pub struct Checkpoints {
    last: Cell<Checkpointed>,
    /// After a failure, no background checkpoint starts before this time.
    not_before: Cell<Monotonic>,
    /// How many checkpoints have captured the partition's state so far. Each gets the next number.
    taken: Cell<u64>,
    /// The number of the newest checkpoint that was written to disk.
    written: Cell<u64>,
    /// The offsets in the checkpoint on disk. `None` until this process has written a checkpoint.
    on_disk: Cell<Option<SavedPoint>>,
    /// The highest recovery point of any checkpoint, including those in flight and those that have failed.
    highest_point: Cell<Offset>,
    in_flight_count: Cell<usize>,
}

/// What the partition's last checkpoint covers, and when it was taken.
#[derive(Clone, Copy, Debug)]
pub struct Checkpointed {
    pub offset: Offset,
    pub high_watermark: Offset,
    pub at: Monotonic,
    /// The size of the part of the log that the checkpoint covers.
    pub size_bytes: u64,
}

/// The recovery point, the log start offset and the high watermark in a checkpoint.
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
            highest_point: Cell::new(last.offset),
            in_flight_count: Cell::new(0),
        }
    }

    pub fn last(&self) -> Checkpointed {
        self.last.get()
    }

    pub fn set_last(&self, last: Checkpointed) {
        self.last.set(last);
    }

    pub fn on_disk(&self) -> Option<SavedPoint> {
        self.on_disk.get()
    }

    pub fn highest_point(&self) -> Offset {
        self.highest_point.get()
    }

    pub fn raise_highest_point(&self, to: Offset) {
        self.highest_point.update(|point| point.max(to));
    }

    /// Whether a background checkpoint may start.
    pub fn may_begin(&self, now: Monotonic) -> bool {
        self.not_before.get() <= now && !self.is_in_flight()
    }

    pub fn back_off(&self, until: Monotonic) {
        self.not_before.set(until);
    }

    pub fn is_in_flight(&self) -> bool {
        self.in_flight_count.get() > 0
    }

    /// Records that segments below the recovery point were deleted or have shrunk, by `bytes` in total.
    pub fn on_removed(&self, bytes: u64) {
        let mut last = self.last.get();
        last.size_bytes = last.size_bytes.saturating_sub(bytes);
        self.last.set(last);
    }

    pub fn begin(&self) -> InFlight<'_> {
        self.in_flight_count.set(self.in_flight_count.get() + 1);
        InFlight(self)
    }

    /// Records that a checkpoint has captured the partition's state, and returns that checkpoint's number.
    pub fn on_taken(&self) -> u64 {
        self.taken.set(self.taken.get() + 1);
        self.taken.get()
    }

    /// Whether checkpoint `number` must be written. It is skipped if nothing has changed. It is also skipped if a newer one is already on disk,
    /// because it would move the log start offset and the recovery point back, to segments that may have been replaced.
    pub fn is_needed(&self, number: u64, point: SavedPoint, changes_files: bool) -> bool {
        number > self.written.get() && (changes_files || self.on_disk.get() != Some(point))
    }

    pub fn on_written(&self, number: u64, point: SavedPoint, checkpointed: Checkpointed) {
        self.written.set(number);
        self.on_disk.set(Some(point));
        self.last.set(checkpointed);
    }
}

pub struct InFlight<'a>(&'a Checkpoints);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let count = &self.0.in_flight_count;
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
    fn an_outdated_or_unchanged_snapshot_is_not_written() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (first, second) = (checkpoints.on_taken(), checkpoints.on_taken());
        assert!(checkpoints.is_needed(first, point(5, 0), false));
        checkpoints.on_written(second, point(9, 0), checkpointed(9));
        assert!(!checkpoints.is_needed(first, point(5, 0), false));
        let third = checkpoints.on_taken();
        assert!(!checkpoints.is_needed(third, point(9, 0), false));
        assert!(
            checkpoints.is_needed(third, point(9, 9), false),
            "the log has rolled"
        );
        assert_eq!(checkpoints.last().offset, Offset(9));
    }

    #[test]
    fn removed_bytes_are_subtracted_from_the_checkpointed_size() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        checkpoints.on_removed(30);
        assert_eq!(checkpoints.last().size_bytes, 70);
        checkpoints.on_removed(100);
        assert_eq!(checkpoints.last().size_bytes, 0);
    }

    #[test]
    fn a_checkpoint_is_in_flight_until_its_task_is_done_or_dropped() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (one, other) = (checkpoints.begin(), checkpoints.begin());
        drop(one);
        assert!(checkpoints.is_in_flight());
        drop(other);
        assert!(!checkpoints.is_in_flight());
    }
}
