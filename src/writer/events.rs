//! The calls from the writer to a partition's owner. They are direct calls, because a queue would cost each ack a wake-up.

use crate::error::WriteError;
use corelog_base::model::TimestampMs;
use corelog_storage::log::Extent;

/// Reports the progress of a partition's writes. The writer holds no borrow of the replica during these calls.
pub trait WriteEvents {
    /// The appends of this event-loop iteration are on their way to the disk. Followers can get them at the same time.
    fn on_writing(&self);

    /// More of the log may be written or synced. `Log::marks` has the positions.
    fn on_durable(&self) -> SyncNeed;

    /// The log directory is offline, so nothing more becomes durable.
    fn on_failed(&self, error: WriteError);
}

/// Whether acks wait for an fdatasync, because of `flush.messages` or a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncNeed {
    None,
    Now,
}

/// The owner's queue of batches that wait for preallocated space, a new segment or memory.
pub trait WaitingAppends {
    fn first(&self) -> Option<WaitingAppend>;

    /// Appends the batches that fit now.
    fn append(&self);

    /// Refuses all batches, because the writer cannot make room.
    fn refuse(&self, error: WriteError);
}

#[derive(Clone, Copy, Debug)]
pub struct WaitingAppend {
    pub extent: Extent,
    /// The time against which `segment.ms` is checked.
    pub append_time: TimestampMs,
    /// False if the batch may use the memory reserve.
    pub needs_memory: bool,
}
