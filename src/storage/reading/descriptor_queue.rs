//! A FIFO queue of the tasks that are waiting for a free file descriptor. Each wait has a timeout.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use corelog_io::executor;
use corelog_io::oneshot::{OneshotSender, oneshot};

/// How often a task that waits for a descriptor looks again.
pub const OPEN_FILE_RETRY_MS: u64 = 50;

#[derive(Default)]
pub struct DescriptorQueue {
    queue: RefCell<VecDeque<OneshotSender<()>>>,
    given_up: Cell<u64>,
}

impl DescriptorQueue {
    /// Returns when something may have become possible, at the latest after a while.
    pub async fn wait(&self) {
        let (sender, receiver) = oneshot();
        self.queue.borrow_mut().push_back(sender);
        let step = Duration::from_millis(OPEN_FILE_RETRY_MS);
        let _either = executor::timeout(step, receiver).await;
    }

    /// Lets the first one continue that still waits.
    pub fn help_one(&self) {
        if self.is_empty() {
            return;
        }
        if let Some(first) = self.queue.borrow_mut().pop_front() {
            first.send(());
        }
    }

    /// Counts one who was told that descriptors are short.
    pub fn note_given_up(&self) {
        self.given_up.set(self.given_up.get() + 1);
    }

    /// Whether nobody waits; those who waited long enough leave the front of the queue.
    pub fn is_empty(&self) -> bool {
        let mut queue = self.queue.borrow_mut();
        while queue.front().is_some_and(OneshotSender::is_abandoned) {
            queue.pop_front();
        }
        queue.is_empty()
    }

    /// How often nobody could be helped in time, since this was last asked.
    pub fn take_given_up(&self) -> u64 {
        self.given_up.take()
    }
}
