//! Tracks the partitions with recent appends. It checkpoints each of them periodically, and releases a partition's resources when the
//! partition goes idle. Idle partitions cost nothing.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;

use crate::caching;
use crate::checkpointer::Checkpointer;
use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::disk_share::DiskShare;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::partition::preparation::Spare;
use crate::schedule::Schedule;
use crate::sealer::Sealer;
use corelog_base::model::FilePosition;
use corelog_io::disk::OpenMode;
use corelog_io::{executor, fs};
use corelog_storage::segment::segment_name;

/// After this time without an append, a partition releases its preallocated disk space, write buffers and open files.
const IDLE_AFTER_MS: u64 = 10_000;

/// The shortest time between two checks of whether a partition is idle or needs a checkpoint.
const RECHECK_MS: u64 = 250;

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
    active: Schedule,
    /// An upper bound on the bytes that no checkpoint covers: their sum when `bound_recovery` last computed it, plus the bytes written since.
    uncheckpointed_bytes: Cell<u64>,
}

impl Activity {
    pub fn new(
        context: &Rc<WriterContext>,
        checkpointer: &Rc<Checkpointer>,
        sealer: &Rc<Sealer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            checkpointer: checkpointer.clone(),
            sealer: sealer.clone(),
            active: Schedule::new(Deadline::IdleCheck),
            uncheckpointed_bytes: Cell::new(0),
        })
    }

    /// Schedules periodic checks of the partition until it is idle.
    pub fn mark_active(&self, partition: &Rc<OpenPartition>) {
        if !partition.places().is_active() {
            self.active.set(partition, self.context.clock().monotonic());
        }
    }

    pub fn active(&self) -> Vec<Rc<OpenPartition>> {
        self.active.all()
    }

    pub fn active_count(&self) -> usize {
        self.active.count()
    }

    pub fn on_written(&self, bytes: usize) {
        self.uncheckpointed_bytes
            .update(|before| before + bytes as u64);
    }

    pub fn set_inactive(&self, partition: &OpenPartition) {
        self.active.remove(partition);
    }

    /// Visits the partitions that are due. Renews old checkpoints, and releases the resources of idle partitions.
    pub async fn maintain(&self) {
        self.bound_recovery();
        let now = self.context.clock().monotonic();
        let interval = Duration::from_millis(self.context.config().checkpoint_interval_ms);
        let mut checkpoints_left = CHECKPOINTS_PER_TICK_MAX;
        while let Some((due, partition)) = self.active.first()
            && due <= now
            && checkpoints_left > 0
        {
            let until_idle = Duration::from_millis(IDLE_AFTER_MS)
                .saturating_sub(now.since(partition.appended_at()));
            let until_old = interval.saturating_sub(now.since(partition.checkpoints().last().at));
            let wait = until_idle.min(until_old);
            self.active.set(
                &partition,
                now + wait.max(Duration::from_millis(RECHECK_MS)),
            );
            if caching::has_outdated_mark(&partition)
                && let Some(lock) = partition.directory().try_lock()
            {
                let partition = partition.clone();
                executor::spawn_local(async move { caching::remove_mark(&partition, &lock).await })
                    .detach();
            }
            if partition.needs_checkpoint() {
                if wait.is_zero() && partition.checkpoints().may_begin(now) {
                    checkpoints_left -= 1;
                    self.checkpoint_in_background(&partition);
                }
            } else if until_idle.is_zero()
                && let Some(lock) = partition.directory().try_lock()
            {
                self.release_idle(&partition, lock).await;
            }
            executor::yield_if_needed().await;
        }
    }

    /// Enforces `uncheckpointed_bytes_max`. The partitions' bytes are summed only when enough was written that the limit may be exceeded.
    fn bound_recovery(&self) {
        let limit_bytes = uncheckpointed_bytes_max(self.context.disk().share());
        if self.uncheckpointed_bytes.get() < limit_bytes {
            return;
        }
        let active = self.active.all();
        let uncovered_bytes: u64 = active
            .iter()
            .map(|partition| partition.uncheckpointed_bytes())
            .sum();
        self.uncheckpointed_bytes.set(uncovered_bytes);
        let now = self.context.clock().monotonic();
        let free = active.iter().filter(|partition| {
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
        self.set_inactive(partition);
        partition.assert_invariants();
        // Start both futures before any await. Their first steps, which run at once, mark the `write.caching` file and the preallocated space
        // as gone, so that a new append does not rely on either while it is being removed.
        let released = self.release_space(partition, end, &lock);
        future::zip(caching::remove_mark(partition, &lock), released).await;
        drop(lock);
        if !partition.preparation().is_running() {
            self.context.files().close_log(partition.log_id());
        }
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
    use corelog_io::clock::Monotonic;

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
