//! The replication streams of a partition: the connections to its followers, or to its leader.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use crate::attention::Attention;
use corelog_base::model::TopicPartition;

pub struct Streams {
    partition: TopicPartition,
    all: RefCell<Vec<Weak<Attention>>>,
}

impl Streams {
    pub fn new(partition: TopicPartition) -> Self {
        Self {
            partition,
            all: RefCell::default(),
        }
    }

    pub fn add(&self, stream: &Rc<Attention>) {
        let (mut all, added) = (self.all.borrow_mut(), Rc::downgrade(stream));
        all.retain(|it| it.strong_count() > 0 && !it.ptr_eq(&added));
        all.push(added);
        stream.call(self.partition);
    }

    /// Tells each stream that the partition may have something to send.
    pub fn call(&self) {
        self.all
            .borrow()
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|it| it.call(self.partition));
    }

    /// Calls each stream one last time, because the role has ended.
    pub fn dismiss(&self) {
        self.call();
        self.all.take();
    }
}
