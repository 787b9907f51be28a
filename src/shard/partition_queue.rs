//! A work queue of partitions for one task. It holds each partition at most once, in the order in which the partitions were added.

use std::cell::RefCell;
use std::collections::VecDeque;

use rustc_hash::FxHashSet;

use corelog_base::model::TopicPartition;
use corelog_io::event::Signal;

#[derive(Default)]
pub struct PartitionQueue {
    order: RefCell<VecDeque<TopicPartition>>,
    queued: RefCell<FxHashSet<TopicPartition>>,
    signal: Signal,
}

impl PartitionQueue {
    pub fn enqueue(&self, id: TopicPartition) {
        if self.queued.borrow_mut().insert(id) {
            self.order.borrow_mut().push_back(id);
            self.wake();
        }
    }

    /// Wakes the task without adding a partition.
    pub fn wake(&self) {
        self.signal.raise();
    }

    /// Wakes the task if partitions are still queued.
    pub fn wake_if_not_empty(&self) {
        if !self.order.borrow().is_empty() {
            self.wake();
        }
    }

    pub fn take(&self) -> Option<TopicPartition> {
        let id = self.order.borrow_mut().pop_front()?;
        self.queued.borrow_mut().remove(&id);
        Some(id)
    }

    /// Completes when `enqueue` or `wake` has been called since the previous wait.
    pub async fn wait(&self) {
        self.signal.wait().await;
    }

    pub async fn next(&self) -> TopicPartition {
        loop {
            match self.take() {
                Some(id) => return id,
                None => self.wait().await,
            }
        }
    }
}
