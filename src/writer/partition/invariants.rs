//! The writer's invariants. Debug builds and the simulation check them for a partition after each of its transitions, while it is usable.
//!
//! - A checkpoint's recovery point lies within the synced segments.
//! - The journal frees an entry only when its bytes are in synced segments.
//! - Each journal block that is not written yet is in flight.
//! - Bytes are acknowledged from memory only while the partition's `write.caching` file exists.
//! - The ack buffer (a file in the page cache) frees an entry only when the journal or the segment has its bytes.
//! - A partition with bytes that are not in its segments yet is active or waits for a checkpoint, which will write them.
//! - The shard's count of the memory that unwritten bytes hold (write-back memory) includes the partition's share.
//! - Only the partition's preallocation task (see `preparer`) rolls a segment for a waiting batch.
//!
//! Release builds check the first two just before a checkpoint or a journal header is written, with `assert_synced`.

use super::{CachingMark, OpenPartition};
use corelog_base::model::Offset;
use corelog_io::planted::Planted;

/// Injected bugs that `assert_synced` lets pass. They must reach the disk, to show that the simulation's clients notice them.
const UNCHECKED_FAULTS: [Planted; 3] = [
    Planted::CheckpointAhead,
    Planted::RecoveryPointByJournalSync,
    Planted::JournalFreedEarly,
];

impl OpenPartition {
    #[inline]
    pub fn assert_invariants(&self) {
        if !cfg!(debug_assertions) || self.check_usable().is_err() {
            return;
        }
        let Some(shared) = self.shared.upgrade() else {
            return;
        };
        let (id, replica) = (self.id, self.replica());
        if let Some(point) = self.checkpoints.on_disk() {
            self.assert_synced(point.offset, "the recovery point");
        }
        if let Some(tail) = shared.journal_tail()
            && let Some((block, end)) = self.last_entry.get()
            && block < tail
        {
            self.assert_synced(end, "a freed journal entry");
        }
        shared.assert_journal_blocks_in_flight();
        assert!(
            !replica.log().marks().has_cached_writes()
                || self.caching_mark() == CachingMark::Present,
            "{id} has acknowledged from memory without a caching mark"
        );
        assert!(
            !replica.log().marks().has_buffered_writes()
                || (shared.ack_buffer_tail())
                    .is_none_or(|tail| self.last_buffer_block() >= Some(tail))
                || Planted::AckBufferFreedEarly.is_here(),
            "the ack buffer has freed unwritten bytes of {id}"
        );
        assert!(
            replica.log().is_all_in_segment() || self.places.is_unreleased(),
            "{id} is idle with unwritten bytes"
        );
        assert!(
            self.held_bytes.get() <= shared.write_back_bytes(),
            "the write-back memory omits {id}"
        );
        assert!(
            !self.preparation.is_rolling() || self.preparation.is_running(),
            "{id} rolls outside the task that makes room"
        );
    }

    /// Panics unless the segments of a usable partition are synced up to `end`.
    pub fn assert_synced(&self, end: Offset, what: &str) {
        let synced = self.replica().log().marks().segment_synced().offset;
        assert!(
            end <= synced
                || self.check_usable().is_err()
                || UNCHECKED_FAULTS.iter().any(|fault| fault.is_here()),
            "{what} of {} reaches {end}, but the segments are synced only to {synced}",
            self.id
        );
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::partition::checkpoints::SavedPoint;
    use crate::partition::places::Deadline;
    use crate::tests::fixture::TestWriter;
    use corelog_storage::journal::ring::BlockSequence;

    fn assert_found(expected: &'static str, break_state: fn(&OpenPartition)) {
        TestWriter::run(async move |test| {
            let partition = test.open("t", &[]);
            // Write enough that the journal frees its first blocks.
            for _ in 0..40 {
                test.produce(&partition, 20_000).await.unwrap();
            }
            test.pass(1).await;
            let _ack = test.produce(&partition, 10);
            partition.assert_invariants();
            break_state(&partition);
            let panic = catch_unwind(AssertUnwindSafe(|| partition.assert_invariants()));
            let message = panic.unwrap_err().downcast::<String>().unwrap();
            assert!(message.contains(expected), "{message}");
            partition.set_closed();
        });
    }

    #[test]
    fn a_broken_state_is_found() {
        assert_found("the recovery point", |partition| {
            let point = SavedPoint {
                offset: Offset(41),
                segment: Offset::ZERO,
                log_start: Offset::ZERO,
                high_watermark: Offset::ZERO,
            };
            partition
                .checkpoints
                .on_written(1, point, partition.checkpoints.last());
        });
        assert_found("a freed journal entry", |partition| {
            partition
                .last_entry
                .set(Some((BlockSequence(0), Offset(41))))
        });
        assert_found("caching mark", |partition| {
            partition.replica_mut().log_mut().cache_writes()
        });
        assert_found("is idle", |partition| {
            partition.places.unschedule(Deadline::IdleCheck);
        });
        assert_found("write-back memory", |partition| {
            partition.held_bytes.set(usize::MAX)
        });
        assert_found("rolls", |partition| partition.preparation.begin_roll());
    }
}
