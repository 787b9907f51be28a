//! The callbacks from the writer to a partition's owner, the code that appends to it. They are direct calls, because a queue would cost each
//! ack a task wake-up.

use crate::error::WriteError;
use corelog_base::model::TimestampMs;
use corelog_storage::extent::Extent;

/// Reports the progress of a partition's writes. The writer holds no borrow of the replica during these calls.
pub trait WriteEvents {
    /// The disk writes of this event-loop iteration's appends are starting. The owner can send the batches to followers at the same time.
    fn on_writing(&self);

    /// More of the log may now be written or synced. `Log::marks` has the positions. Returns whether any ack still waits for a sync.
    fn on_durable(&self) -> SyncNeed;

    /// The log directory is offline, so nothing more becomes durable.
    fn on_failed(&self, error: WriteError);
}

/// Whether acks wait for an fdatasync, because of `flush.messages`, a transaction or an only replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncNeed {
    None,
    Now,
}

/// The batches that the partition's owner has queued because they wait for preallocated space, a new segment or memory.
pub trait WaitingAppends {
    fn first(&self) -> Option<WaitingAppend>;

    /// Appends the batches that fit now.
    fn append(&self);

    /// Fails all waiting batches with `error`, because the writer cannot get the disk space or the segment that they need.
    fn refuse(&self, error: WriteError);
}

#[derive(Clone, Copy, Debug)]
pub struct WaitingAppend {
    pub extent: Extent,
    /// The time against which `segment.ms` is checked.
    pub append_time: TimestampMs,
    /// Whether the batch must wait while the memory for unwritten batches is at its limit. False if it has `AppendPriority::Reserve`.
    pub needs_memory: bool,
}
