//! Checkpoints: what a recovery needs to start where the log was when they were taken.
//!
//! ```text
//! a snapshot of the log's end is taken, in one go
//!   -> the log is synced up to there
//!     -> in the directory's turn, unless a later one was faster: it is written
//! ```

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::io::clock::Monotonic;
use crate::io::planted::Planted;
use crate::io::{blocking, executor};
use crate::model::Offset;
use crate::shard::command::PartitionError;
use crate::shard::hosted::HostedPartition;
use crate::shard::runtime::Shard;
use crate::storage::snapshot::Snapshot;

/// How long a checkpoint that nobody waits for leaves the fdatasync to `flush.ms`. After that it asks for one.
const CHECKPOINT_AWAITS_FLUSH_MS: u64 = 30_000;

/// How long a checkpoint that nobody waits for, and that finds no room, waits before it is tried again.
const CHECKPOINT_RETRY_MS: u64 = 1_000;

/// Where the fdatasync comes from that a checkpoint needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncBy {
    /// It is asked for now: somebody waits.
    Request,
    /// The next one that `flush.ms` brings will do; asked for only when that is far away.
    FlushMs,
}

/// What is on disk, and what is under way, of one partition.
#[derive(Debug)]
pub struct Checkpoints {
    last: Cell<Checkpointed>,
    /// After a failure: before this none is begun that nobody waits for.
    not_before: Cell<Monotonic>,
    /// How many snapshots were taken.
    taken: Cell<u64>,
    /// The number of the newest one that was written.
    written: Cell<u64>,
    /// What that one says, if this process wrote one.
    on_disk: Cell<Option<SavedPoint>>,
    under_way_count: Cell<usize>,
}

/// The last checkpoint.
#[derive(Clone, Copy, Debug)]
pub struct Checkpointed {
    pub offset: Offset,
    pub at: Monotonic,
    /// The log's size then, as far as it counts for how much a recovery would read.
    pub size_bytes: u64,
}

/// From where a start reads, and where its log begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SavedPoint {
    offset: Offset,
    segment: Offset,
    log_start: Offset,
}

impl Checkpoints {
    pub fn new(last: Checkpointed) -> Self {
        Self {
            last: Cell::new(last),
            not_before: Cell::new(last.at),
            taken: Cell::new(0),
            written: Cell::new(0),
            on_disk: Cell::new(None),
            under_way_count: Cell::new(0),
        }
    }

    pub fn last(&self) -> Checkpointed {
        self.last.get()
    }

    pub fn not_before(&self) -> Monotonic {
        self.not_before.get()
    }

    pub fn is_under_way(&self) -> bool {
        self.under_way_count.get() > 0
    }

    /// So much of what the last checkpoint covers is gone, which a recovery would not read either.
    pub fn on_removed(&self, bytes: u64) {
        let mut last = self.last.get();
        last.size_bytes = last.size_bytes.saturating_sub(bytes);
        self.last.set(last);
    }

    fn begin(&self) -> UnderWay<'_> {
        self.under_way_count.set(self.under_way_count.get() + 1);
        UnderWay(self)
    }

    /// The number of a snapshot that is taken now.
    fn on_taken(&self) -> u64 {
        self.taken.set(self.taken.get() + 1);
        self.taken.get()
    }

    /// Whether a snapshot is still to be written. After a later one it would take the log's start and its recovery point back, and to
    /// segments that may have been replaced; and one that says the same is of no use.
    fn is_news(&self, number: u64, point: SavedPoint) -> bool {
        number > self.written.get() && self.on_disk.get() != Some(point)
    }

    fn on_written(&self, number: u64, point: SavedPoint, checkpointed: Checkpointed) {
        self.written.set(number);
        self.on_disk.set(Some(point));
        self.last.set(checkpointed);
    }
}

struct UnderWay<'a>(&'a Checkpoints);

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let count = &self.0.under_way_count;
        count.set(count.get() - 1);
    }
}

impl Shard {
    /// Completes when a checkpoint of everything appended so far, or of more, is on disk.
    pub(super) async fn checkpoint(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        sync_by: SyncBy,
    ) -> Result<(), PartitionError> {
        let checkpoints = &partition.checkpoints;
        let _under_way = checkpoints.begin();
        let may_take = |it: &HostedPartition| it.replica.borrow().log().is_sealed_up();
        self.until(partition, may_take).await?;
        let (number, mut snapshot) = (checkpoints.on_taken(), snapshot_of(partition));
        // Of the moment of the snapshot: what is appended while it waits for its fdatasync, it does not cover.
        let checkpointed = Checkpointed {
            offset: snapshot.offset(),
            at: self.clock().monotonic(),
            size_bytes: partition.replica.borrow().log().size_bytes(),
        };
        if !Planted::CheckpointAhead.is_here() {
            self.await_sync(partition, snapshot.offset(), sync_by)
                .await?;
        }
        if Planted::ProducerSnapshotAhead.is_here() {
            // Much is appended meanwhile, as where others use the directory for long.
            executor::sleep(Duration::from_millis(500)).await;
            snapshot.take_producers_again(partition.replica.borrow().producers());
        }
        let turn = partition.turns.take().await;
        let turn = turn.ok_or(PartitionError::Unknown(partition.partition))?;
        self.check_usable(partition)?;
        let (segment, saved) = snapshot.saves();
        let point = SavedPoint {
            offset: snapshot.offset(),
            segment,
            log_start: snapshot.log_start(),
        };
        if !checkpoints.is_news(number, point) {
            return Ok(());
        }
        if !partition.replica.borrow().log().may_save_indexes(segment) {
            // Sealed meanwhile, and its index files are whole.
            snapshot.leave_indexes();
        }
        let (directory, before) = (partition.directory(), checkpoints.last().offset);
        let written = blocking::run(move || snapshot.write(&directory, before)).await;
        match written {
            Ok(()) => {
                let mut replica = partition.replica.borrow_mut();
                replica.log_mut().on_indexes_saved(segment, saved);
                checkpoints.on_written(number, point, checkpointed);
                drop(turn);
                Ok(())
            }
            Err(_) if partition.flags.is_gone.get() => {
                Err(PartitionError::Unknown(partition.partition))
            }
            Err(error) => {
                if error.shortage().is_none() {
                    self.log_dir().fail(&error);
                }
                let retry_at =
                    self.clock().monotonic() + Duration::from_millis(CHECKPOINT_RETRY_MS);
                checkpoints.not_before.set(retry_at);
                Err(PartitionError::Checkpoint(Arc::new(error)))
            }
        }
    }

    /// Completes when the log is synced up to `offset`.
    async fn await_sync(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        offset: Offset,
        sync_by: SyncBy,
    ) -> Result<(), PartitionError> {
        let is_written =
            |it: &HostedPartition| it.replica.borrow().log().written().offset >= offset;
        self.until(partition, is_written).await?;
        let is_synced = |it: &HostedPartition| it.replica.borrow().log().synced().offset >= offset;
        if sync_by == SyncBy::FlushMs {
            let patience = Duration::from_millis(CHECKPOINT_AWAITS_FLUSH_MS);
            let synced = executor::timeout(patience, self.until(partition, is_synced));
            if let Ok(result) = synced.await {
                return result;
            }
        }
        if !is_synced(partition) {
            self.request_sync(partition);
        }
        self.until(partition, is_synced).await
    }

    /// Completes when `is_so`, which is looked at whenever something about the partition's log has changed; an error where that may never
    /// come.
    pub(super) async fn until(
        &self,
        partition: &HostedPartition,
        is_so: impl Fn(&HostedPartition) -> bool,
    ) -> Result<(), PartitionError> {
        loop {
            let changed = partition.changes.wait();
            self.check_usable(partition)?;
            if is_so(partition) {
                return Ok(());
            }
            changed.await;
        }
    }

    fn check_usable(&self, partition: &HostedPartition) -> Result<(), PartitionError> {
        if partition.flags.is_gone.get() {
            return Err(PartitionError::Unknown(partition.partition));
        }
        match self.log_dir().failure() {
            Some(why) => Err(PartitionError::LogDirOffline(why)),
            None => Ok(()),
        }
    }
}

fn snapshot_of(partition: &HostedPartition) -> Snapshot {
    let replica = partition.replica.borrow();
    Snapshot::take(partition.partition, replica.log(), replica.producers())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpointed(offset: i64) -> Checkpointed {
        Checkpointed {
            offset: Offset(offset),
            at: Monotonic::ZERO,
            size_bytes: 100,
        }
    }

    fn point(offset: i64, segment: i64) -> SavedPoint {
        SavedPoint {
            offset: Offset(offset),
            segment: Offset(segment),
            log_start: Offset(0),
        }
    }

    #[test]
    fn a_snapshot_is_not_written_after_a_later_one_nor_one_that_says_the_same() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (first, second) = (checkpoints.on_taken(), checkpoints.on_taken());
        assert!(checkpoints.is_news(first, point(5, 0)));
        checkpoints.on_written(second, point(9, 0), checkpointed(9));
        assert!(!checkpoints.is_news(first, point(5, 0)));
        let third = checkpoints.on_taken();
        assert!(!checkpoints.is_news(third, point(9, 0)));
        assert!(
            checkpoints.is_news(third, point(9, 9)),
            "the log has rolled"
        );
        assert_eq!(checkpoints.last().offset, Offset(9));
    }

    #[test]
    fn what_was_removed_does_not_count_as_read_by_a_recovery() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        checkpoints.on_removed(30);
        assert_eq!(checkpoints.last().size_bytes, 70);
        checkpoints.on_removed(100);
        assert_eq!(checkpoints.last().size_bytes, 0);
    }

    #[test]
    fn one_is_under_way_until_its_task_is_done_or_dropped() {
        let checkpoints = Checkpoints::new(checkpointed(0));
        let (one, other) = (checkpoints.begin(), checkpoints.begin());
        drop(one);
        assert!(checkpoints.is_under_way());
        drop(other);
        assert!(!checkpoints.is_under_way());
    }
}
