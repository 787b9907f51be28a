//! Tracks the partitions with recent appends, starts their checkpoints, and releases their resources. Released partitions cost nothing.
//!
//! | Partition | Its checkpoint starts |
//! |---|---|
//! | With 4 MiB that no checkpoint covers, or idle with that much preallocated space | After `log.flush.offset.checkpoint.interval.ms` |
//! | Any that is idle, or whose checkpoint is older than that interval | At its turn in the `checkpoint_queue`, or at once if the disk is nearly full |
//! | The one with the most uncovered bytes | When a recovery would have to scan too much |
//!
//! A partition is released when it is idle and its checkpoint is current.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;

use crate::caching;
use crate::checkpoint_queue::CheckpointQueue;
use crate::checkpointer::Checkpointer;
use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::disk_share::DiskShare;
use crate::partition::places::Deadline;
use crate::partition::preparation::Spare;
use crate::partition::{CachingMark, OpenPartition};
use crate::queue::WriteQueue;
use crate::schedule::Schedule;
use crate::sealer::Sealer;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PREPARE_STEP_BYTES_MIN;
use corelog_io::clock::Monotonic;
use corelog_io::disk::OpenMode;
use corelog_io::{executor, fs};
use corelog_storage::appender::Urgency;
use corelog_storage::segment::segment_name;

/// After this time without an append, a partition is idle.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// A checkpoint that covers or frees this much is worth its writes, and waits for no turn.
const LARGE_CHECKPOINT_BYTES: u64 = 4 * 1024 * 1024;

/// The shortest time between two checks of whether a partition is idle or needs a checkpoint.
const RECHECK: Duration = Duration::from_millis(250);

/// The most checkpoints that one shard starts in one tick. The others wait for the next tick.
const CHECKPOINTS_PER_TICK_MAX: usize = 8;

/// The most bytes that no checkpoint covers, and that a recovery would have to scan. Above this limit, the partition with the
/// most such bytes is checkpointed at once.
const UNCHECKPOINTED_BYTES_PER_DISK_MAX: u64 = 4 * 1024 * 1024 * 1024;
const UNCHECKPOINTED_BYTES_PER_SHARD_MAX: u64 = 2 * 1024 * 1024 * 1024;

pub struct Activity {
    context: Rc<WriterContext>,
    checkpointer: Rc<Checkpointer>,
    sealer: Rc<Sealer>,
    queue: Rc<WriteQueue>,
    active: Schedule,
    queued: CheckpointQueue,
    /// An upper bound on the bytes that no checkpoint covers: their sum when `bound_recovery` last computed it, plus the bytes written since.
    uncheckpointed_bytes: Cell<u64>,
}

impl Activity {
    pub fn new(
        context: &Rc<WriterContext>,
        checkpointer: &Rc<Checkpointer>,
        sealer: &Rc<Sealer>,
        queue: &Rc<WriteQueue>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            checkpointer: checkpointer.clone(),
            sealer: sealer.clone(),
            queue: queue.clone(),
            active: Schedule::new(Deadline::IdleCheck),
            queued: CheckpointQueue::new(context),
            uncheckpointed_bytes: Cell::new(0),
        })
    }

    /// Schedules periodic checks of the partition until it is idle.
    pub fn mark_active(&self, partition: &Rc<OpenPartition>) {
        if !partition.places().is_active() {
            self.active.set(partition, self.context.clock().monotonic());
        }
    }

    /// The partitions that may hold unwritten bytes or preallocated space.
    pub fn unreleased(&self) -> Vec<Rc<OpenPartition>> {
        let mut all = self.queued.all();
        all.retain(|partition| !partition.places().is_active());
        all.extend(self.active.all());
        all
    }

    /// An equal share, for each unreleased partition, of half the space below `log.dirs.high.watermark`.
    pub fn space_share_bytes(&self) -> u64 {
        // A partition can be in both lists, which only makes the share smaller. Partitions are spread evenly, so assume that every shard has
        // as many as this one.
        let count = (self.active.count() + self.queued.count()).max(1) as u64;
        let headroom_bytes = self.context.log_dir().guard().headroom_bytes();
        headroom_bytes / 2 / (count * u64::from(self.context.shard_count()))
    }

    pub fn active_count(&self) -> usize {
        self.active.count()
    }

    pub fn on_written(&self, bytes: usize) {
        self.uncheckpointed_bytes
            .update(|before| before + bytes as u64);
    }

    pub fn forget(&self, partition: &OpenPartition) {
        self.active.remove(partition);
        self.queued.remove(partition);
    }

    /// Visits the partitions that are due. Starts checkpoints, and releases the resources of idle partitions.
    pub async fn maintain(&self) {
        self.bound_recovery();
        let now = self.context.clock().monotonic();
        let mut checkpoints_left = CHECKPOINTS_PER_TICK_MAX;
        while let Some((due, partition)) = self.active.first()
            && due <= now
            && checkpoints_left > 0
        {
            checkpoints_left -= usize::from(self.check(&partition, now).await);
            executor::yield_if_needed().await;
        }
        while let Some(partition) = self.queued.first()
            && checkpoints_left > 0
        {
            if partition.needs_checkpoint() && partition.checkpoints().may_begin(now) {
                let is_disk_short = self.space_share_bytes() < PREPARE_STEP_BYTES_MIN;
                if !is_disk_short && !self.queued.take_turn(now) {
                    break;
                }
                checkpoints_left -= 1;
                self.checkpoint_in_background(&partition);
            } else {
                self.dequeue(&partition);
            }
        }
    }

    /// Does what is due for an active partition, and schedules its next check. Returns whether a checkpoint has started.
    async fn check(&self, partition: &Rc<OpenPartition>, now: Monotonic) -> bool {
        let interval = Duration::from_millis(self.context.config().checkpoint_interval_ms);
        let until_idle = IDLE_AFTER.saturating_sub(now.since(partition.appended_at()));
        let until_old = interval.saturating_sub(now.since(partition.checkpoints().last().at));
        let (is_idle, is_old) = (until_idle.is_zero(), until_old.is_zero());
        let wait = until_idle.min(if is_old { interval } else { until_old });
        self.active.set(partition, now + wait.max(RECHECK));
        self.remove_unneeded_mark(partition, is_idle);
        if !partition.needs_checkpoint() {
            if is_idle && let Some(lock) = partition.directory().try_lock() {
                self.release_idle(partition, lock).await;
            }
            return false;
        }
        if !(is_idle || is_old) || !partition.checkpoints().may_begin(now) {
            return false;
        }
        let freed_bytes = if is_idle {
            partition.preallocated_bytes()
        } else {
            0
        };
        let is_large = partition.uncheckpointed_bytes() + freed_bytes >= LARGE_CHECKPOINT_BYTES;
        if is_large && is_old {
            self.checkpoint_in_background(partition);
            return true;
        }
        self.queued.add(partition, now);
        if is_idle && !is_large && partition.caching_mark() == CachingMark::Absent {
            self.active.remove(partition);
            self.close_files(partition);
        }
        false
    }

    /// Removes the `write.caching` file of an idle partition, or of a topic that no longer caches. A kill then costs the replica nothing.
    fn remove_unneeded_mark(&self, partition: &Rc<OpenPartition>, is_idle: bool) {
        if is_idle && partition.replica().log().marks().has_cached_writes() {
            self.queue.write_back(partition, Urgency::Background);
        }
        if (is_idle || !caching::is_enabled(partition))
            && caching::is_mark_removable(partition)
            && let Some(lock) = partition.directory().try_lock()
        {
            let partition = partition.clone();
            executor::spawn_local(async move { caching::remove_mark(&partition, &lock).await })
                .detach();
        }
    }

    /// The partition becomes active, so that a later check releases it or queues it again.
    pub fn dequeue(&self, partition: &Rc<OpenPartition>) {
        self.queued.remove(partition);
        self.mark_active(partition);
    }

    fn close_files(&self, partition: &OpenPartition) {
        if !partition.preparation().is_running() {
            self.context.files().close_log(partition.log_id());
        }
    }

    /// Enforces `uncheckpointed_bytes_max`. The partitions' bytes are summed only when enough was written that the limit may be exceeded.
    fn bound_recovery(&self) {
        let limit_bytes = uncheckpointed_bytes_max(self.context.disk().share());
        if self.uncheckpointed_bytes.get() < limit_bytes {
            return;
        }
        let unreleased = self.unreleased();
        let uncovered_bytes: u64 = unreleased
            .iter()
            .map(|partition| partition.uncheckpointed_bytes())
            .sum();
        self.uncheckpointed_bytes.set(uncovered_bytes);
        let now = self.context.clock().monotonic();
        let free = unreleased.iter().filter(|partition| {
            partition.needs_checkpoint() && partition.checkpoints().may_begin(now)
        });
        if uncovered_bytes >= limit_bytes
            && let Some(farthest_behind) =
                free.max_by_key(|partition| partition.uncheckpointed_bytes())
        {
            self.checkpoint_in_background(farthest_behind);
        }
    }

    fn checkpoint_in_background(&self, partition: &Rc<OpenPartition>) {
        self.dequeue(partition);
        let (checkpointer, partition) = (self.checkpointer.clone(), partition.clone());
        executor::spawn_background(async move {
            drop(checkpointer.checkpoint(&partition).await);
        })
        .detach();
    }

    /// Frees an idle partition's preallocated space, open files and memory. Its data in the cache stays.
    pub async fn release_idle(&self, partition: &Rc<OpenPartition>, lock: DirectoryLock) {
        let end = {
            let mut replica = partition.replica_mut();
            let log = replica.log_mut();
            if !log.is_all_in_segment() || !log.is_sealed_up() {
                return;
            }
            log.release_memory();
            self.sealer
                .store_indexes(partition, log.sealed().with_unstored_indexes());
            log.active().size()
        };
        self.forget(partition);
        partition.assert_invariants();
        // Start both futures before any await. Their first steps, which run at once, mark the `write.caching` file and the preallocated space
        // as gone, so that a new append does not rely on either while it is being removed.
        let released = self.release_space(partition, end, &lock);
        future::zip(caching::remove_mark(partition, &lock), released).await;
        drop(lock);
        self.close_files(partition);
    }

    /// Removes the preallocated file for the next segment, and truncates the active segment to `kept`. No write in flight may extend beyond `kept`.
    pub async fn release_space(
        &self,
        partition: &OpenPartition,
        kept: FilePosition,
        lock: &DirectoryLock,
    ) {
        let to_truncate = {
            let mut replica = partition.replica_mut();
            let log = replica.log_mut();
            assert!(kept >= log.active().size(), "only unused space is released");
            // After `give_back`, a batch that needs the released space must preallocate it again, and so waits for the directory lock that we hold.
            let has_excess = log.space().give_back(kept);
            has_excess.then(|| (log.active_key(), log.active().path().to_owned()))
        };
        partition.assert_invariants();
        if let Spare::Ready(_) = partition.preparation().forget_spare() {
            let _ = lock
                .change(|dir| fs::remove_file(dir.join(segment_name::spare_file())))
                .await;
        }
        if let Some((key, path)) = to_truncate {
            let truncate = async {
                self.context
                    .files()
                    .get(key, &path, OpenMode::Existing)
                    .await?
                    .truncate(kept.0)
                    .await
            };
            if let Err(error) = truncate.await {
                tracing::warn!(%error, "cannot release preallocated space");
            }
        }
    }
}

fn uncheckpointed_bytes_max(share: &DiskShare) -> u64 {
    share
        .of(UNCHECKPOINTED_BYTES_PER_DISK_MAX)
        .min(UNCHECKPOINTED_BYTES_PER_SHARD_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_busy_shards_leave_as_little_for_recovery_to_scan_as_two() {
        for shard_count in [2, 16, 64] {
            let even = DiskShare::new(shard_count, Monotonic::ZERO);
            let all_bytes = u64::from(shard_count) * uncheckpointed_bytes_max(&even);
            assert_eq!(all_bytes, 4 << 30);
            assert_eq!(
                uncheckpointed_bytes_max(&DiskShare::lone(shard_count)),
                2 << 30
            );
        }
    }
}
