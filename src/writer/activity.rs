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
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::partition::preparation::Spare;
use crate::schedule::Schedule;
use crate::sealer::Sealer;
use corelog_base::model::FilePosition;
use corelog_io::disk::OpenMode;
use corelog_io::{executor, fs};
use corelog_storage::segment::segment_name;

/// A partition that was not appended to for this long gives back its prepared space, chunks and open files.
const IDLE_AFTER_MS: u64 = 10_000;

/// The shortest time between two looks at one partition.
const LOOK_AGAIN_MS: u64 = 250;

/// Checkpoints that one shard starts in one tick; the others wait for the next.
const CHECKPOINTS_PER_TICK_MAX: usize = 8;

/// Bytes of one shard's logs that no checkpoint covers, which is what a recovery reads. Above it the partition that has most of them
/// is checkpointed, whatever its last checkpoint's age.
const UNCHECKPOINTED_BYTES_PER_SHARD_MAX: u64 = 2 * 1024 * 1024 * 1024;

pub struct Activity {
    context: Rc<WriterContext>,
    checkpointer: Rc<Checkpointer>,
    sealer: Rc<Sealer>,
    active: Schedule,
    /// How far the shard was below its bound when the partitions were last added up, and what was written since.
    headroom_bytes: Cell<u64>,
    written_bytes: Cell<u64>,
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
            headroom_bytes: Cell::new(0),
            written_bytes: Cell::new(0),
        })
    }

    /// Has the partition looked after until it is idle.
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
        self.written_bytes.update(|before| before + bytes as u64);
    }

    pub fn set_inactive(&self, partition: &OpenPartition) {
        self.active.remove(partition);
    }

    /// Of the partitions whose time has come, checkpoints those whose last checkpoint is old and puts to rest those that went idle.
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
                now + wait.max(Duration::from_millis(LOOK_AGAIN_MS)),
            );
            if caching::has_outdated_mark(&partition)
                && let Some(turn) = partition.directory().try_lock()
            {
                let partition = partition.clone();
                executor::spawn_local(async move { caching::remove_mark(&partition, &turn).await })
                    .detach();
            }
            if partition.needs_checkpoint() {
                if wait.is_zero() && partition.checkpoints().may_begin(now) {
                    checkpoints_left -= 1;
                    self.checkpoint_in_background(&partition);
                }
            } else if until_idle.is_zero()
                && let Some(turn) = partition.directory().try_lock()
            {
                self.release_idle(&partition, turn).await;
            }
            executor::yield_if_needed().await;
        }
    }

    /// Keeps to `UNCHECKPOINTED_BYTES_PER_SHARD_MAX`. The partitions are added up only when enough was written to have passed it.
    fn bound_recovery(&self) {
        if self.written_bytes.get() <= self.headroom_bytes.get() {
            return;
        }
        let active = self.active.all();
        let uncovered_bytes: u64 = active.iter().map(|it| it.uncheckpointed_bytes()).sum();
        self.written_bytes.set(0);
        self.headroom_bytes
            .set(UNCHECKPOINTED_BYTES_PER_SHARD_MAX.saturating_sub(uncovered_bytes));
        let now = self.context.clock().monotonic();
        let free = active
            .iter()
            .filter(|it| it.needs_checkpoint() && it.checkpoints().may_begin(now));
        if self.headroom_bytes.get() == 0
            && let Some(farthest_behind) = free.max_by_key(|it| it.uncheckpointed_bytes())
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

    /// Frees what an idle partition holds: prepared space, open files, what of its memory is not cache.
    pub async fn release_idle(&self, partition: &Rc<OpenPartition>, turn: DirectoryLock) {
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
        // Nothing awaits before these two have stopped further appends from relying on the mark and on the space.
        let released = self.release_space(partition, end, &turn);
        future::zip(caching::remove_mark(partition, &turn), released).await;
        drop(turn);
        if !partition.preparation().is_running() {
            self.context.files().close_log(partition.log_id());
        }
    }

    /// Removes the spare file and truncates the active segment to `kept`, which no write in flight may pass.
    pub async fn release_space(
        &self,
        partition: &OpenPartition,
        kept: FilePosition,
        turn: &DirectoryLock,
    ) {
        let to_cut = {
            let mut replica = partition.replica_mut();
            let log = replica.log_mut();
            assert!(kept >= log.active().size(), "only unused space is released");
            // From here on a batch that needs more space waits for the end of this turn.
            let gives_back = log.space().give_back(kept);
            gives_back.then(|| (log.active_key(), log.active().path().to_owned()))
        };
        if let Spare::Ready(_) = partition.preparation().forget_spare() {
            let _ = turn
                .change(|dir| fs::remove_file(dir.join(segment_name::spare_file())))
                .await;
        }
        if let Some((key, path)) = to_cut {
            let cut = async {
                self.context
                    .files()
                    .get(key, &path, OpenMode::Existing)
                    .await?
                    .truncate(kept.0)
                    .await
            };
            if let Err(error) = cut.await {
                tracing::warn!(%error, "cannot release preallocated space");
            }
        }
    }
}
