//! Stores how far the segments are synced beyond their recovery points, so that recovery can tell damage from a lost unsynced write. That takes
//! one small write and one sync per second and log directory while segments are synced. No acknowledgement waits for it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::open_ring::OpenRing;
use crate::partition::OpenPartition;
use crate::shared_synced_ends::{LockedFile, SharedSyncedEnds};
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::event::Signal;
use corelog_io::file_error::FileError;
use corelog_io::{blocking, executor};
use corelog_storage::journal::synced_ends::SyncedEndsFile;

/// The time from a segment's sync to the write of the file. The other syncs of the same round complete meanwhile.
const GATHERING: Duration = Duration::from_millis(100);

pub struct SyncedEndsSaver {
    context: Rc<WriterContext>,
    file: SyncedEndsFile,
    /// The shard's partitions whose segments may be synced beyond their recovery points.
    partitions: RefCell<BTreeMap<TopicPartition, Weak<OpenPartition>>>,
    has_news: Signal,
}

impl SyncedEndsSaver {
    pub fn new(context: &Rc<WriterContext>, ring: &OpenRing) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            file: SyncedEndsFile::of(&ring.prepared),
            partitions: RefCell::default(),
            has_news: Signal::new(),
        })
    }

    /// Called when the partition's segments have been synced.
    pub fn on_synced(&self, partition: &Rc<OpenPartition>) {
        if let Some(end) = synced_end(partition) {
            let mut partitions = self.partitions.borrow_mut();
            partitions.insert(partition.id(), Rc::downgrade(partition));
            self.shared().update(partition.id(), end);
            self.has_news.raise();
        }
    }

    /// Keeps the file current, until the log directory goes offline or the broker stops.
    pub async fn run(self: Rc<Self>) {
        loop {
            self.has_news.wait().await;
            let pause = self
                .shared()
                .until_next_save(self.context.clock().monotonic());
            executor::sleep_at_most(pause.max(GATHERING)).await;
            if self.context.is_stopping() || self.save().await.is_err() {
                return;
            }
        }
    }

    async fn save(&self) -> Result<(), WriteError> {
        self.partitions.borrow_mut().retain(|id, partition| {
            let is_needed = partition
                .upgrade()
                .is_some_and(|it| synced_end(&it).is_some());
            if !is_needed {
                self.shared().withdraw(*id);
            }
            is_needed
        });
        let now = self.context.clock().monotonic();
        if self.shared().until_next_save(now) > GATHERING {
            // Another shard has just saved. What it has missed waits for the next write.
            self.has_news.raise();
            return Ok(());
        }
        if !self.shared().claim_save(now) {
            return Ok(());
        }
        if !self.change(LockedFile::write).await? {
            self.has_news.raise();
        }
        Ok(())
    }

    /// Completes when the file no longer lists the closed partition `id`, whose log may then shrink.
    pub async fn forget(&self, id: TopicPartition) -> Result<(), WriteError> {
        while self.shared().withdraw(id) {
            if self.change(move |file| file.remove_for(id)).await? {
                self.has_news.raise();
            } else {
                executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
            }
        }
        Ok(())
    }

    /// Runs `change` once no other shard changes the file. Returns false if it lacked a resource, such as a file descriptor.
    async fn change(
        &self,
        change: impl FnOnce(LockedFile) -> Result<(), FileError> + Copy + Send + 'static,
    ) -> Result<bool, WriteError> {
        loop {
            self.context.check_online()?;
            let (shared, file) = (self.shared().clone(), self.file.clone());
            match blocking::run(move || shared.try_lock_file(file).map(change)).await {
                None => executor::next_tick().await,
                Some(Ok(())) => return Ok(true),
                Some(Err(error)) if error.shortage().is_some() => return Ok(false),
                Some(Err(error)) => return Err(self.context.fail(&error)),
            }
        }
    }

    fn shared(&self) -> &SharedSyncedEnds {
        self.context.log_dir().synced_ends()
    }
}

/// How far the segments of an open partition are synced, if that is beyond its recovery point.
fn synced_end(partition: &OpenPartition) -> Option<Offset> {
    let end = partition.replica().log().marks().segment_synced().offset;
    (!partition.is_closed() && end > partition.checkpoints().last().offset).then_some(end)
}
