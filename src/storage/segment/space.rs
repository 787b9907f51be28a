//! Preallocates space after the end of a segment, so that no write ever extends a file.
//!
//! A segment grows by `fallocate`. The step size doubles while the segment is busy, up to a limit that the shard sets. A batch is admitted
//! only if it fits in the preallocated space. Otherwise the batch waits for the next step. If the disk is full, the producer therefore gets
//! the error before any part of the batch is in the log. An idle segment releases its unused space after its checkpoint.

use corelog_base::model::FilePosition;
use corelog_base::model::limits::{PREPARE_STEP_BYTES_MAX, PREPARE_STEP_BYTES_MIN};

pub struct PreparedSpace {
    segment_bytes: u64,
    prepared: FilePosition,
    step_bytes: u64,
}

impl PreparedSpace {
    pub fn new(segment_bytes: u64, prepared: FilePosition) -> Self {
        Self {
            segment_bytes,
            prepared,
            step_bytes: PREPARE_STEP_BYTES_MIN,
        }
    }

    /// The preallocated space of a segment created by a roll. Its step size starts at `prepared`, the size of its first preallocation.
    pub fn following(segment_bytes: u64, prepared: FilePosition) -> Self {
        Self {
            step_bytes: prepared
                .0
                .clamp(PREPARE_STEP_BYTES_MIN, PREPARE_STEP_BYTES_MAX),
            ..Self::new(segment_bytes, prepared)
        }
    }

    pub fn prepared(&self) -> FilePosition {
        self.prepared
    }

    pub fn holds(&self, end: FilePosition) -> bool {
        end <= self.prepared
    }

    /// The size to which the file should be extended now, if any. `end` is the file position at which the log will end once the waiting batches are
    /// appended. The size is at most `ahead_bytes_max` beyond `end`, rounded up to a multiple of `PREPARE_STEP_BYTES_MIN`.
    pub fn next_step(&self, end: FilePosition, ahead_bytes_max: u64) -> Option<FilePosition> {
        let low_bytes = self.step_bytes.min(ahead_bytes_max) / 2;
        if self.holds(end.plus(low_bytes)) {
            return None;
        }
        let to = (self.prepared.0 + self.step_bytes)
            .min(end.0.saturating_add(ahead_bytes_max))
            .min(self.segment_bytes)
            .max(end.0);
        (to > self.prepared.0).then(|| FilePosition(to.next_multiple_of(PREPARE_STEP_BYTES_MIN)))
    }

    /// Records that the file has been extended to `to`.
    pub fn on_step(&mut self, to: FilePosition) {
        assert!(to >= self.prepared, "preallocation never shrinks the file");
        self.prepared = to;
        self.step_bytes = (self.step_bytes * 2).min(PREPARE_STEP_BYTES_MAX);
    }

    /// Gives up the unused space after `end`, so that no batch is admitted into it. Returns whether the caller should truncate the file.
    pub fn give_back(&mut self, end: FilePosition) -> bool {
        let is_unused = self.prepared > end;
        if is_unused {
            self.prepared = end;
            self.step_bytes = PREPARE_STEP_BYTES_MIN;
        }
        is_unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_double_and_run_ahead_of_the_end() {
        let mut space = PreparedSpace::new(1 << 30, FilePosition::ZERO);
        let mut steps = Vec::new();
        for end in (0..64 << 20).step_by(100_000) {
            if let Some(to) = space.next_step(FilePosition(end), u64::MAX) {
                steps.push(to.0);
                space.on_step(to);
            }
            assert!(space.holds(FilePosition(end)), "{end}");
        }
        assert!(steps.len() < 12, "{steps:?}");
        assert!(steps.is_sorted());
    }

    #[test]
    fn a_batch_larger_than_the_segment_still_gets_its_space() {
        let mut space = PreparedSpace::new(1 << 20, FilePosition::ZERO);
        let to = space.next_step(FilePosition(3_000_000), u64::MAX).unwrap();
        assert!(to.0 >= 3_000_000);
        space.on_step(to);
        assert_eq!(
            space.next_step(FilePosition(3_000_000), u64::MAX),
            None,
            "the segment is full"
        );
    }

    #[test]
    fn an_idle_segment_gives_its_space_back_and_begins_with_small_steps_again() {
        let mut space = PreparedSpace::new(1 << 30, FilePosition::ZERO);
        let first = space.next_step(FilePosition(100), u64::MAX).unwrap();
        space.on_step(first);
        assert!(space.give_back(FilePosition(100)));
        assert!(!space.give_back(FilePosition(100)));
        assert!(!space.holds(FilePosition(101)));
        let next = space.next_step(FilePosition(101), u64::MAX).unwrap();
        assert!(next <= first.plus(PREPARE_STEP_BYTES_MIN), "{next}");
    }

    #[test]
    fn a_step_stays_within_its_limit_and_still_fits_the_waiting_batches() {
        for ahead_bytes_max in [0, 1_000, 300_000, 5 << 20] {
            let mut space = PreparedSpace::new(1 << 30, FilePosition::ZERO);
            for end in (1..64 << 20).step_by(70_001).map(FilePosition) {
                if let Some(to) = space.next_step(end, ahead_bytes_max) {
                    space.on_step(to);
                }
                assert!(space.holds(end));
                assert!(space.prepared() < end.plus(ahead_bytes_max + PREPARE_STEP_BYTES_MIN));
            }
        }
    }
}
