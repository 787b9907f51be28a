//! The flush task: starts the disk writes for the appended batches at the end of each event-loop iteration.
//!
//! An iteration (a "turn") consists of the core's tasks that were runnable when the first of them appended a batch. Batches appended within
//! one iteration are written together.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::io::disk::{DiskError, OpenMode};
use crate::io::event::Signal;
use crate::io::executor;
use crate::io::os_error::Shortage;
use crate::io::planted::Planted;
use crate::metrics::Counter;
use crate::model::limits::{PAGE_BYTES, SHORTAGE_RETRY_MS};
use crate::replication::disk_pace::DiskPace;
use crate::shard::context::ShardContext;
use crate::shard::hosted::cache::Cache;
use crate::shard::hosted::list::PartitionList;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::replies::Replies;
use crate::shard::slots::{Slot, Slots};
use crate::shard::write::activity::Activity;
use crate::shard::write::sealer::Sealer;
use crate::shard::write::syncer::Syncer;
use crate::storage::appender::TailWrite;
use crate::storage::log::SegmentKey;

/// Writes of one shard that make way. The others wait here and not in the device, where a producer's write would stand behind them.
const MAKING_WAY_WRITES_MAX: usize = 2;

pub struct Flusher {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    cache: Rc<Cache>,
    syncer: Rc<Syncer>,
    sealer: Rc<Sealer>,
    activity: Rc<Activity>,
    /// Those with something to write.
    dirty: PartitionList,
    /// Raised when something waits for the end of the turn.
    turn: Signal,
    making_way: Slots,
    pace: RefCell<DiskPace>,
}

impl Flusher {
    pub fn new(
        context: &Rc<ShardContext>,
        replies: &Rc<Replies>,
        cache: &Rc<Cache>,
        syncer: &Rc<Syncer>,
        sealer: &Rc<Sealer>,
        activity: &Rc<Activity>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            cache: cache.clone(),
            syncer: syncer.clone(),
            sealer: sealer.clone(),
            activity: activity.clone(),
            dirty: PartitionList::new(|it| &it.dirty),
            turn: Signal::new(),
            making_way: Slots::new(MAKING_WAY_WRITES_MAX),
            pace: RefCell::default(),
        })
    }

    /// The partition has something to write.
    pub fn mark_dirty(&self, partition: &Rc<HostedPartition>) {
        self.activity.mark_active(partition);
        if self.dirty.add(partition) {
            self.turn.raise();
        }
    }

    /// Runs as long as the shard does.
    pub async fn run(self: Rc<Self>) {
        loop {
            self.turn.wait().await;
            for partition in self.dirty.take() {
                self.start_writes(&partition);
            }
        }
    }

    fn start_writes(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        while let Some(write) = self.next_write(partition) {
            let (flusher, partition) = (self.clone(), partition.clone());
            executor::spawn_local(async move { flusher.write_on(&partition, write).await })
                .detach();
        }
        // Followers are sent the same chunks meanwhile.
        partition.streams.call();
    }

    /// Writes `write` and then what has gathered meanwhile, until nothing is left.
    async fn write_on(self: &Rc<Self>, partition: &Rc<HostedPartition>, mut write: TailWrite) {
        loop {
            // The page that two runs share keeps nobody waiting.
            let makes_way = partition.makes_way.get() && write.chunk.len() > PAGE_BYTES;
            let slot = if makes_way {
                Some(self.make_way(write.chunk.padded_len()).await)
            } else {
                None
            };
            let started = self.context.clock().monotonic();
            let written = self.write(partition, &write).await;
            drop(slot);
            let now = self.context.clock().monotonic();
            if let Err(error) = written {
                self.replies.fail(partition, &error);
                return;
            }
            if makes_way {
                self.pace
                    .borrow_mut()
                    .on_written(write.chunk.padded_len(), started, now);
            }
            self.context.metrics().record_disk_write(
                write.chunk.padded_len(),
                now.since(started).as_nanos() as u64,
            );
            self.syncer
                .on_written(partition, write.chunk.padded_len(), now);
            self.activity.on_written(write.chunk.padded_len());
            let progress = partition.replica.borrow_mut().on_written(write.id);
            self.syncer.on_progress(partition, progress);
            self.sealer.seal_written(partition);
            self.syncer.sync_ahead(now, makes_way);
            match self.next_write(partition) {
                Some(next) => write = next,
                None => return,
            }
            // More than one write may have become possible.
            self.start_writes(partition);
        }
    }

    /// Completes when a write of a backlog may begin.
    async fn make_way(&self, size_bytes: usize) -> Slot {
        let slot = self.making_way.take().await;
        let wait = self
            .pace
            .borrow_mut()
            .admit(size_bytes, self.context.clock().monotonic());
        if !wait.is_zero() {
            executor::sleep(wait).await;
        }
        slot
    }

    fn next_write(&self, partition: &Rc<HostedPartition>) -> Option<TailWrite> {
        partition.check_usable().ok()?;
        self.cache
            .counting(partition, |it| it.log_mut().next_write())
    }

    /// Writes, and as long as the system is short of something for it tries again: the batches have their offsets already, and the same
    /// bytes at the same place are written as often as it takes.
    async fn write(&self, partition: &HostedPartition, write: &TailWrite) -> Result<(), DiskError> {
        let mut was_short = false;
        let result = loop {
            let error = match self.try_write(partition, write).await {
                Ok(()) => break Ok(()),
                Err(_) if Planted::FailedWriteConfirmed.is_here() => break Ok(()),
                Err(error) => error,
            };
            let may_pass = match error.shortage() {
                Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => true,
                // The space was prepared: where it is not there the file system lied, and who knows about what else.
                Some(Shortage::Space) | None => false,
            };
            if !may_pass || partition.check_usable().is_err() {
                break Err(error);
            }
            self.context.metrics().count(Counter::ShortageRetries, 1);
            was_short = true;
            let error = Arc::new(error);
            if partition
                .write_shortage
                .replace(Some(error.clone()))
                .is_none()
            {
                let (topic, index) = (&partition.topic, partition.partition.partition);
                tracing::debug!(%topic, partition = %index, %error, "a write is pending");
            }
            executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
        };
        if was_short {
            partition.write_shortage.replace(None);
        }
        result
    }

    async fn try_write(
        &self,
        partition: &HostedPartition,
        write: &TailWrite,
    ) -> Result<(), DiskError> {
        let key = SegmentKey::appended(partition.log_id(), write.segment);
        let file = match self.context.files().opened(key) {
            Some(file) => file,
            None => {
                let path = partition.replica.borrow().log().segment_path(write.segment);
                self.context
                    .files()
                    .get(key, &path, OpenMode::Existing)
                    .await?
            }
        };
        if Planted::AckBeforeWrite.is_here() {
            let (chunk, position) = (write.chunk.clone(), write.position);
            let write = async move { file.write(&chunk, position).await };
            executor::spawn_local(write).detach();
            return Ok(());
        }
        file.write(&write.chunk, write.position).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::simulation::DiskFaults;
    use crate::model::Offset;
    use crate::model::limits::PAGE_BYTES;
    use crate::shard::command::PartitionError;
    use crate::shard::test_shard::TestShard;

    #[test]
    fn the_batches_of_one_turn_share_a_write() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            let before = shard.figures.counter(Counter::DiskWriteBytes);
            for ack in [10; 5].map(|bytes| shard.produce(&partition, bytes)) {
                ack.await.unwrap();
            }
            assert_eq!(
                shard.figures.counter(Counter::DiskWriteBytes) - before,
                PAGE_BYTES as u64
            );
        });
    }

    #[test]
    fn a_failed_write_is_not_confirmed_and_takes_the_log_directory_offline() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.disk.set_faults(DiskFaults {
                fails: 1.0,
                ..DiskFaults::default()
            });
            assert!(shard.produce(&partition, 10).await.is_err());
            assert!(shard.parts.context.log_dir().failure().is_some());
            assert_eq!(partition.replica.borrow().high_watermark(), Offset(1));
        });
    }

    #[test]
    fn a_write_outlasts_a_shortage_of_descriptors() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.parts.context.files().close_log(partition.log_id());
            shard.disk.set_faults(DiskFaults {
                no_descriptor: 1.0,
                ..DiskFaults::default()
            });
            let waiting = shard.produce(&partition, 10);
            shard.pass(30).await;
            assert!(matches!(
                shard.produce(&partition, 10).await,
                Err(PartitionError::Shortage(_))
            ));
            shard.disk.set_faults(DiskFaults::default());
            assert_eq!(waiting.await.unwrap(), Offset(1));
        });
    }
}
