//! A FIFO queue of the tasks that are waiting for a free file descriptor. Each wait has a timeout.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use corelog_io::executor;
use corelog_io::oneshot::{OneshotSender, oneshot};

/// How often a task that waits for a descriptor retries.
pub const OPEN_FILE_RETRY_MS: u64 = 50;

#[derive(Default)]
pub struct DescriptorQueue {
    queue: RefCell<VecDeque<OneshotSender<()>>>,
    timeout_count: Cell<u64>,
}

impl DescriptorQueue {
    /// Waits until a descriptor may be free, or for at most `OPEN_FILE_RETRY_MS`.
    pub async fn wait(&self) {
        let (sender, receiver) = oneshot();
        self.queue.borrow_mut().push_back(sender);
        let step = Duration::from_millis(OPEN_FILE_RETRY_MS);
        let _either = executor::timeout(step, receiver).await;
    }

    /// Wakes the first task that is still waiting.
    pub fn wake_one(&self) {
        if self.is_empty() {
            return;
        }
        if let Some(first) = self.queue.borrow_mut().pop_front() {
            first.send(());
        }
    }

    /// Counts a task that has timed out waiting for a descriptor.
    pub fn note_timeout(&self) {
        self.timeout_count.set(self.timeout_count.get() + 1);
    }

    /// Whether no task is waiting. Removes the waits that have timed out from the front of the queue.
    pub fn is_empty(&self) -> bool {
        let mut queue = self.queue.borrow_mut();
        while queue.front().is_some_and(OneshotSender::is_abandoned) {
            queue.pop_front();
        }
        queue.is_empty()
    }

    /// The number of tasks that have timed out since the last call.
    pub fn take_timeout_count(&self) -> u64 {
        self.timeout_count.take()
    }
}
