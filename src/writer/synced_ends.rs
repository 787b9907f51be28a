//! Stores how far the segments are synced beyond their recovery points, so that recovery can tell damage from a lost unsynced write. That takes
//! one small write and one sync per second while segments are synced. No acknowledgement waits for it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::open_ring::OpenRing;
use crate::partition::OpenPartition;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::event::Signal;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::{blocking, executor};
use corelog_storage::journal::synced_ends::{SyncedEnds, SyncedEndsFile};

/// The time from a segment's sync to the write of the file. The other syncs of the same round complete meanwhile.
const GATHERING: Duration = Duration::from_millis(100);

/// The pause after each write of the file.
const PAUSE: Duration = Duration::from_millis(900);

pub struct SyncedEndsSaver {
    context: Rc<WriterContext>,
    file: SyncedEndsFile,
    /// The partitions whose segments may be synced beyond their recovery points.
    partitions: RefCell<BTreeMap<TopicPartition, Weak<OpenPartition>>>,
    /// The partitions that the file may list.
    listed: RefCell<BTreeSet<TopicPartition>>,
    is_name_synced: Cell<bool>,
    has_news: Signal,
    changes: FifoLock,
}

impl SyncedEndsSaver {
    pub fn new(context: &Rc<WriterContext>, ring: &OpenRing) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            file: SyncedEndsFile::of(&ring.prepared),
            partitions: RefCell::default(),
            listed: RefCell::default(),
            is_name_synced: Cell::new(false),
            has_news: Signal::new(),
            changes: FifoLock::default(),
        })
    }

    /// Called when the partition's segments have been synced.
    pub fn on_synced(&self, partition: &Rc<OpenPartition>) {
        if synced_end(partition).is_some() {
            let mut partitions = self.partitions.borrow_mut();
            partitions.insert(partition.id(), Rc::downgrade(partition));
            self.has_news.raise();
        }
    }

    /// Keeps the file current, until the log directory goes offline or the broker stops.
    pub async fn run(self: Rc<Self>) {
        loop {
            self.has_news.wait().await;
            executor::sleep(GATHERING).await;
            if self.context.is_stopping() || self.save().await.is_err() {
                return;
            }
            executor::sleep(PAUSE).await;
        }
    }

    async fn save(&self) -> Result<(), WriteError> {
        let _lock = self.changes.take().await;
        self.context.check_online()?;
        let mut ends = SyncedEnds::new();
        self.partitions.borrow_mut().retain(|id, partition| {
            let end = partition
                .upgrade()
                .and_then(|partition| synced_end(&partition));
            ends.extend(end.map(|end| (*id, end)));
            end.is_some()
        });
        if ends.is_empty() {
            return Ok(());
        }
        let listed: BTreeSet<_> = ends.keys().copied().collect();
        let (file, is_new) = (self.file.clone(), !self.is_name_synced.get());
        match blocking::run(move || file.write(&ends, is_new)).await {
            Ok(()) => {
                self.listed.replace(listed);
                self.is_name_synced.set(true);
            }
            Err(error) if error.shortage().is_some() => {
                self.listed.borrow_mut().extend(listed);
                self.has_news.raise();
            }
            Err(error) => return Err(self.context.fail(&error)),
        }
        Ok(())
    }

    /// Completes when the file no longer lists the closed partition `id`, whose log may then shrink.
    pub async fn forget(&self, id: TopicPartition) -> Result<(), WriteError> {
        let _lock = self.changes.take().await;
        while self.listed.borrow().contains(&id) {
            self.context.check_online()?;
            self.is_name_synced.set(false);
            let file = self.file.clone();
            match blocking::run(move || file.remove()).await {
                Ok(()) => {
                    self.listed.take();
                    self.has_news.raise();
                }
                Err(error) if error.shortage().is_some() => {
                    executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
                }
                Err(error) => return Err(self.context.fail(&error)),
            }
        }
        Ok(())
    }
}

/// How far the segments of an open partition are synced, if that is beyond its recovery point.
fn synced_end(partition: &OpenPartition) -> Option<Offset> {
    let end = partition.replica().log().marks().segment_synced().offset;
    (!partition.is_closed() && end > partition.checkpoints().last().offset).then_some(end)
}
