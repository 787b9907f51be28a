//! The replication streams of a partition: the connections to its followers, or to its leader.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use crate::partition_queue::PartitionQueue;
use corelog_base::model::TopicPartition;

pub struct Streams {
    partition: TopicPartition,
    all: RefCell<Vec<Weak<PartitionQueue>>>,
}

impl Streams {
    pub fn new(partition: TopicPartition) -> Self {
        Self {
            partition,
            all: RefCell::default(),
        }
    }

    pub fn add(&self, stream: &Rc<PartitionQueue>) {
        let (mut all, added) = (self.all.borrow_mut(), Rc::downgrade(stream));
        all.retain(|it| it.strong_count() > 0 && !it.ptr_eq(&added));
        all.push(added);
        stream.enqueue(self.partition);
    }

    /// Queues the partition at each of its replication connections, because it may have something to send.
    pub fn notify(&self) {
        self.all
            .borrow()
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|it| it.enqueue(self.partition));
    }

    /// Notifies each replication stream one last time and forgets it, because the replica's role as leader or follower has ended.
    pub fn dismiss(&self) {
        self.notify();
        self.all.take();
    }
}
