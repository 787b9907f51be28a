//! Tracks the manifests (a partition's list of remote segments), manifest pages and segment indexes that the shard has found missing or
//! damaged in the remote store.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;
use corelog_io::semaphore::{Permit, Semaphore};
use corelog_metadata::RemotePointer;
use corelog_tiering::{Object, PageEntry, SegmentEntry};

/// The number of rebuild queues that all partitions share, and so the most lost objects that are rebuilt at once. Each rebuild holds a
/// listing of its partition's objects in memory.
const REBUILDS_MAX: usize = 4;

/// Limits both the queued repairs and the remembered failed rebuilds. An object beyond this limit is found again by a later read.
const OBJECTS_MAX: usize = 1024;

/// A remote object that can be rebuilt from other objects. Each variant holds the reference to the object, which the rebuilt one must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Derived {
    Manifest(RemotePointer),
    Page(PageEntry),
    Index(SegmentEntry),
}

impl Derived {
    pub fn object(&self) -> Object {
        match self {
            Self::Manifest(pointer) => Object::Manifest(pointer.manifest),
            Self::Page(entry) => entry.object(),
            Self::Index(segment) => segment.index(),
        }
    }
}

/// Runs one rebuild of a lost object at a time, so that readers, the uploader and the sweep for unreferenced objects share one result.
pub struct RebuildQueue {
    slot: Semaphore,
    latest: RefCell<Option<Rebuilt>>,
}

struct Rebuilt {
    of: (TopicPartition, Derived),
    value: Rc<dyn Any>,
    until: Monotonic,
}

impl RebuildQueue {
    pub async fn enter(&self) -> Permit {
        self.slot.acquire(1).await
    }

    pub fn shared<T: Clone + 'static>(
        &self,
        of: (TopicPartition, Derived),
        now: Monotonic,
    ) -> Option<T> {
        let latest = self.latest.borrow();
        let rebuilt = latest
            .as_ref()
            .filter(|rebuilt| rebuilt.of == of && now < rebuilt.until)?;
        rebuilt.value.downcast_ref::<T>().cloned()
    }

    pub fn share<T: 'static>(&self, of: (TopicPartition, Derived), value: T, until: Monotonic) {
        let value: Rc<dyn Any> = Rc::new(value);
        self.latest.replace(Some(Rebuilt { of, value, until }));
    }
}

pub struct LostObjects {
    rebuilds: [RebuildQueue; REBUILDS_MAX],
    /// The objects that a reader has rebuilt in memory, and that must still be written back to the remote store.
    unrepaired: RefCell<VecDeque<(TopicPartition, Derived)>>,
    /// When each failed rebuild may be repeated.
    postponed: RefCell<BTreeMap<(TopicPartition, Object), Monotonic>>,
}

impl Default for LostObjects {
    fn default() -> Self {
        Self {
            rebuilds: std::array::from_fn(|_| RebuildQueue {
                slot: Semaphore::new(1),
                latest: RefCell::default(),
            }),
            unrepaired: RefCell::default(),
            postponed: RefCell::default(),
        }
    }
}

impl LostObjects {
    pub fn queue_of(&self, id: TopicPartition) -> &RebuildQueue {
        let number = (id.topic.0.as_u128() as usize).wrapping_add(id.partition.0 as usize);
        &self.rebuilds[number % REBUILDS_MAX]
    }

    pub fn is_postponed(&self, partition: TopicPartition, object: Object, now: Monotonic) -> bool {
        let mut postponed = self.postponed.borrow_mut();
        postponed.retain(|_, until| now < *until);
        postponed.contains_key(&(partition, object))
    }

    pub fn postpone(&self, partition: TopicPartition, object: Object, until: Monotonic) {
        let mut postponed = self.postponed.borrow_mut();
        if postponed.len() < OBJECTS_MAX {
            postponed.insert((partition, object), until);
        }
    }

    pub fn request_repair(&self, partition: TopicPartition, lost: Derived) {
        let mut unrepaired = self.unrepaired.borrow_mut();
        if unrepaired.len() < OBJECTS_MAX && !unrepaired.contains(&(partition, lost)) {
            unrepaired.push_back((partition, lost));
        }
    }

    pub fn next_repair(&self) -> Option<(TopicPartition, Derived)> {
        self.unrepaired.borrow_mut().pop_front()
    }
}
