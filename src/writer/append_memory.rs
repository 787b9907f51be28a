//! Limits the memory of batches that are appended but not in their segments yet.
//!
//! The memory limit for requests cannot do that, because a request may end while its batch is unwritten: it times out, the leader loses
//! contact, or the connection closes. At this module's limit, new batches from producers and from other brokers wait to be appended. Their
//! requests stay in flight, so the broker stops reading from their connections.

use std::cell::Cell;
use std::rc::Rc;

use crate::write_back::WriteBack;
use corelog_io::event::Event;
use corelog_io::fifo_lock::{FifoLock, FifoLockGuard};
use corelog_io::reached::Reached;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendPriority {
    Normal,
    /// May use a reserve above the memory limit. For transaction markers and coordinator records, so that producers cannot crowd them out.
    Reserve,
}

pub struct AppendMemory {
    write_back: Rc<WriteBack>,
    limit_bytes: usize,
    reserve_bytes: usize,
    /// The memory that appends have allocated since the flush task last updated the write-back memory count, and which that count therefore lacks.
    uncounted_bytes: Cell<usize>,
    freed: Event,
    waiters: FifoLock,
}

impl AppendMemory {
    /// Sets the limits. `write_back_bytes` is the memory for bytes that are acknowledged but not in their segments yet. Normal appends may use that
    /// plus half of `unacknowledged_bytes`. The other half is the reserve for `AppendPriority::Reserve`.
    pub fn new(
        write_back: &Rc<WriteBack>,
        write_back_bytes: usize,
        unacknowledged_bytes: usize,
    ) -> Self {
        Self {
            write_back: write_back.clone(),
            limit_bytes: write_back_bytes + unacknowledged_bytes / 2,
            reserve_bytes: unacknowledged_bytes / 2,
            uncounted_bytes: Cell::new(0),
            freed: Event::new(),
            waiters: FifoLock::default(),
        }
    }

    fn used_bytes(&self) -> usize {
        self.write_back.held_bytes() + self.uncounted_bytes.get()
    }

    /// Whether one more batch of any size may be appended.
    #[inline]
    pub fn has_room(&self, priority: AppendPriority) -> bool {
        let reserve_bytes = match priority {
            AppendPriority::Normal => 0,
            AppendPriority::Reserve => self.reserve_bytes,
        };
        self.used_bytes() < self.limit_bytes + reserve_bytes
    }

    pub fn on_allocated(&self, bytes: usize) {
        self.uncounted_bytes.update(|before| before + bytes);
    }

    /// Called when the flush task has updated the write-back memory count for every changed log. Wakes a waiting append if memory is free.
    pub fn on_counted(&self) {
        self.uncounted_bytes.set(0);
        if self.has_room(AppendPriority::Normal) {
            self.freed.notify();
        }
    }

    /// Waits until memory is free for an append. Callers are served in order: the next one continues when the returned guard is dropped.
    pub async fn wait(&self) -> Option<FifoLockGuard> {
        Reached::AppendAwaitedMemory.count();
        let lock = self.waiters.take().await;
        while !self.has_room(AppendPriority::Normal) {
            self.freed.wait().await;
        }
        lock
    }
}
