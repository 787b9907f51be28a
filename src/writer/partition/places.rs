//! Records which of the writer's lists and schedules contain a partition. Only `PartitionList` and `Schedule` change these records.

use std::cell::Cell;

use corelog_io::clock::Monotonic;

/// Names a `PartitionList`. A writer has one list of each kind.
#[derive(Clone, Copy, Debug)]
pub enum ListKind {
    /// The partition has bytes to write.
    Dirty,
    /// The partition's newest bytes wait to be written to the journal (the write-ahead log).
    Unjournaled,
    /// The partition's newest bytes wait to be acknowledged from memory (`write.caching`).
    Uncached,
    /// The partition's newest bytes wait to be copied into the ack buffer (a file in the page cache), after which they are acknowledged.
    Unbuffered,
    /// The partition has journal entries that the reclaimer has not yet begun to free.
    Journaled,
    /// The partition holds write-back memory: it has bytes that are not in its segments yet.
    Gathering,
    /// The partition's next background write waits for the disk scheduler.
    Backlogged,
    /// The partition is in the next round of fdatasyncs.
    WantsSync,
}

/// Names a `Schedule`. A writer has one schedule of each kind.
#[derive(Clone, Copy, Debug)]
pub enum Deadline {
    /// When the partition's acknowledged bytes that are only in memory will be written.
    WriteBack,
    /// When the partition's bytes that are only in the ack buffer will be written.
    BufferFlush,
    /// When `flush.ms` expires for the partition's written but unsynced bytes.
    Sync,
    /// Since when the partition waits in the `CheckpointQueue`.
    CheckpointTurn,
    /// When a partition with recent appends is next checked for idleness.
    IdleCheck,
}

#[derive(Default)]
pub struct Places {
    is_listed: [Cell<bool>; ListKind::WantsSync as usize + 1],
    deadlines: [Cell<Option<Monotonic>>; Deadline::IdleCheck as usize + 1],
}

impl Places {
    pub fn due(&self, deadline: Deadline) -> Option<Monotonic> {
        self.deadlines[deadline as usize].get()
    }

    /// Whether the partition had recent appends.
    pub fn is_active(&self) -> bool {
        self.due(Deadline::IdleCheck).is_some()
    }

    pub fn awaits_checkpoint(&self) -> bool {
        self.due(Deadline::CheckpointTurn).is_some()
    }

    /// Whether the partition may hold unwritten bytes or preallocated space.
    pub fn is_unreleased(&self) -> bool {
        self.is_active() || self.awaits_checkpoint()
    }

    /// Records that the partition is in `list`. Returns false if it already was.
    pub fn enter(&self, list: ListKind) -> bool {
        !self.is_listed[list as usize].replace(true)
    }

    pub fn leave(&self, list: ListKind) {
        let was_listed = self.is_listed[list as usize].replace(false);
        assert!(was_listed, "a partition is in a list at most once");
    }

    pub fn schedule(&self, deadline: Deadline, due: Monotonic) {
        let before = self.deadlines[deadline as usize].replace(Some(due));
        assert!(
            before.is_none(),
            "a partition is in a schedule at most once"
        );
    }

    pub fn unschedule(&self, deadline: Deadline) -> Option<Monotonic> {
        self.deadlines[deadline as usize].take()
    }
}
