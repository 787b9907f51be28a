//! Preallocates space ahead of the log's end, in the background: extends the active segment by one step, or creates the next segment.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future;

use crate::append_memory::{AppendMemory, AppendPriority};
use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::disk_guard::Room;
use crate::error::WriteError;
use crate::events::{WaitingAppend, WaitingAppends};
use crate::flusher::Flusher;
use crate::last_page::SegmentEnd;
use crate::partition::OpenPartition;
use crate::partition::preparation::Spare;
use crate::preallocation::Preallocation;
use crate::sealer::Sealer;
use crate::space_check::check_space;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{PREPARE_STEP_BYTES_MAX, PREPARE_STEP_BYTES_MIN};
use corelog_io::disk::{DiskError, OpenMode};
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;
use corelog_io::planted::Planted;
use corelog_io::{dir, executor, fs};
use corelog_storage::log::Admission;
use corelog_storage::segment::next_segment::NextSegment;
use corelog_storage::segment::segment_key::SegmentKey;
use corelog_storage::segment::segment_name;

/// The longest time that a roll waits for earlier segments to be sealed, in `let_seals_catch_up`.
const ROLL_AWAITS_SEAL_MS: u64 = 500;

/// The space that a partition needs for a waiting batch, or will need soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Step(FilePosition),
    Segment {
        first_bytes: u64,
    },
    /// A preallocated spare file for the next segment. It is created once the active segment is half full.
    Spare(FilePosition),
}

pub struct Preparer {
    context: Rc<WriterContext>,
    memory: Rc<AppendMemory>,
    sealer: Rc<Sealer>,
    flusher: Rc<Flusher>,
    preallocation: Rc<Preallocation>,
}

impl Preparer {
    pub fn new(
        context: &Rc<WriterContext>,
        memory: &Rc<AppendMemory>,
        sealer: &Rc<Sealer>,
        flusher: &Rc<Flusher>,
        preallocation: &Rc<Preallocation>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            memory: memory.clone(),
            sealer: sealer.clone(),
            flusher: flusher.clone(),
            preallocation: preallocation.clone(),
        })
    }

    /// Starts the partition's background task that preallocates space, rolls and appends the waiting batches. Does nothing if that task is
    /// already running or has nothing to do.
    pub fn make_room(
        self: &Rc<Self>,
        partition: &Rc<OpenPartition>,
        waiting: impl WaitingAppends + 'static,
    ) {
        if partition.preparation().is_running() || !self.lacks_room(partition, &waiting) {
            return;
        }
        partition.preparation().begin();
        let (preparer, partition) = (self.clone(), partition.clone());
        executor::spawn_local(async move {
            if let Err(error) = preparer.prepare_and_append(&partition, &waiting).await {
                waiting.refuse(error);
            }
            partition.preparation().end();
            partition.assert_invariants();
            partition.changes().notify();
        })
        .detach();
    }

    fn lacks_room(&self, partition: &OpenPartition, waiting: &dyn WaitingAppends) -> bool {
        waiting.first().is_some() || !partition.is_closed() && self.need(partition, None).is_some()
    }

    async fn prepare_and_append(
        &self,
        partition: &Rc<OpenPartition>,
        waiting: &dyn WaitingAppends,
    ) -> Result<(), WriteError> {
        loop {
            self.prepare(partition, waiting).await?;
            partition.assert_invariants();
            let _lock = self.await_memory(partition, waiting).await;
            partition.check_usable()?;
            waiting.append();
            if !self.lacks_room(partition, waiting) {
                return Ok(());
            }
        }
    }

    /// Waits until the memory limit for unwritten batches admits the first waiting batch, or the partition is closed or offline.
    async fn await_memory(
        &self,
        partition: &OpenPartition,
        waiting: &dyn WaitingAppends,
    ) -> Option<FifoLockGuard> {
        let needs_memory = || waiting.first().is_some_and(|first| first.needs_memory);
        if self.memory.has_room(AppendPriority::Normal) || !needs_memory() {
            return None;
        }
        let unneeded = async {
            let _unusable = partition.until(|_| !needs_memory()).await;
            None
        };
        future::or(self.memory.wait(), unneeded).await
    }

    /// Carries out the partition's current `Need`, if any: extends the active segment, rolls to a new one, or creates the spare file.
    async fn prepare(
        &self,
        partition: &Rc<OpenPartition>,
        waiting: &dyn WaitingAppends,
    ) -> Result<(), WriteError> {
        self.let_seals_catch_up(partition, waiting.first()).await;
        let growth_bytes = self.growth_bytes(partition, waiting.first());
        self.preallocation.refresh_guard(growth_bytes).await;
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or(WriteError::Closed)?;
        let state = partition.preparation();
        let guard = self.context.log_dir().guard();
        let growth_bytes = self.growth_bytes(partition, waiting.first());
        if growth_bytes > 0 && guard.room() == Room::Full {
            return Err(WriteError::NoRoom(Room::Full));
        }
        guard.charge(growth_bytes);
        // Compute the need again, because it may have changed while another task held the directory lock.
        let prepared = match self.need(partition, waiting.first()) {
            None => return Ok(()),
            Some(Need::Step(to)) => self.prepare_step(partition, to, &lock).await,
            Some(Need::Segment { first_bytes }) => {
                state.begin_roll();
                let prepared = self.prepare_segment(partition, first_bytes, &lock).await;
                state.end_roll();
                prepared
            }
            Some(Need::Spare(prepared)) => {
                self.prepare_spare(partition, prepared, &lock).await;
                return Ok(());
            }
        };
        if partition.is_closed() {
            return Err(WriteError::Closed);
        }
        let Err(error) = prepared else {
            state.on_prepared();
            return Ok(());
        };
        let why = self.space_error(error);
        if matches!(why, WriteError::DiskFull(_)) {
            check_space(&self.context).await;
            if waiting.first().is_some() {
                guard.on_refused(self.context.clock().monotonic());
            }
        }
        let is_logged_elsewhere = matches!(why, WriteError::Shortage(_));
        if !is_logged_elsewhere && state.on_out_of_space() {
            let (topic, index) = (partition.topic(), partition.id().partition);
            tracing::warn!(%topic, partition = %index, reason = %why, "no disk space: rejecting batches");
        }
        Err(why)
    }

    /// Rolls to a segment without preallocated space, if `is_due` holds under the directory lock. Completes when the previous segment is
    /// sealed. The log rolls in memory first: if recovery finds no new file, the log ends in the previous segment, at the same offset.
    pub async fn roll_if(&self, partition: &Rc<OpenPartition>, is_due: impl Fn() -> bool) {
        if !is_due() {
            return;
        }
        let Some(lock) = partition.directory().lock().await else {
            return;
        };
        match sync_names(partition, &lock).await {
            Ok(()) => {}
            Err(error) if error.shortage().is_some() => return,
            Err(error) => return partition.fail(&error),
        }
        if partition.is_closed() || !is_due() {
            return;
        }
        self.roll(partition, FilePosition::ZERO);
        let path = partition.replica().log().active().path().to_owned();
        let created = lock.change(move |directory| {
            // Create the empty segment file now, because its name preserves the log end offset if the checkpoint is lost.
            fs::File::create(&path).map_err(FileError::of("create", &path))?;
            dir::sync_dir(directory)
        });
        let created = created.await;
        // Release the directory lock, which the next append needs to preallocate space.
        drop(lock);
        match created {
            Ok(()) => {}
            // Ignore a lack of resources: the next append creates the file, and its sync covers the directory.
            Err(error) if error.shortage().is_some() => {
                tracing::debug!(%error, "cannot create the segment that follows an expired segment");
            }
            Err(error) => partition.fail(&error),
        }

        drop(partition.until(OpenPartition::is_sealed_up).await);
    }

    /// Delays a roll until earlier segments are sealed, if a checkpoint is pending. A checkpoint needs all rolled segments sealed, which would
    /// never happen if segments filled faster than they are sealed. The wait is limited, because a seal may lack a file descriptor.
    async fn let_seals_catch_up(&self, partition: &OpenPartition, first: Option<WaitingAppend>) {
        let is_roll = matches!(self.need(partition, first), Some(Need::Segment { .. }));
        if is_roll && partition.checkpoints().is_in_flight() {
            let timeout = Duration::from_millis(ROLL_AWAITS_SEAL_MS);
            let waited =
                executor::timeout(timeout, partition.until(OpenPartition::is_sealed_up)).await;
            drop(waited);
        }
    }

    fn need(&self, partition: &OpenPartition, first: Option<WaitingAppend>) -> Option<Need> {
        let replica = partition.replica();
        let log = replica.log();
        let space = &log.active().space;
        let spare = partition.preparation().spare();
        let limit_bytes = self.preallocation.limit_bytes(partition);
        let ahead_bytes_max = limit_bytes.saturating_sub(spare.size_bytes());
        if let Some(first) = first {
            let batch_bytes = first.extent.size_bytes;
            if log.admission(first.extent, first.append_time) == Admission::AfterRoll {
                return Some(Need::Segment {
                    first_bytes: batch_bytes,
                });
            }
            let end = log.active().size().plus(batch_bytes);
            return space.next_step(end, ahead_bytes_max).map(Need::Step);
        }
        let end = log.active().size();
        if let Some(to) = space.next_step(end, ahead_bytes_max) {
            return Some(Need::Step(to));
        }
        let is_half_full = end.0 >= partition.config().segment_bytes / 2;
        if !is_half_full || spare != Spare::Absent {
            return None;
        }
        // The spare file gets at most half of the partition's preallocation limit. The other half stays with the active segment.
        let prepared = segment_space(partition, 0, limit_bytes / 2);
        let fits = prepared.0 + partition.preallocated_bytes() <= limit_bytes;
        (fits && prepared > FilePosition::ZERO).then_some(Need::Spare(prepared))
    }

    /// The disk space that the partition's next preallocation takes.
    fn growth_bytes(&self, partition: &OpenPartition, first: Option<WaitingAppend>) -> u64 {
        match self.need(partition, first) {
            None => 0,
            Some(Need::Step(to)) => to.0 - partition.replica().log().active().space.prepared().0,
            Some(Need::Segment { first_bytes }) => {
                let spare = partition.preparation().spare();
                self.first_space(partition, spare, first_bytes).0 - spare.size_bytes()
            }
            Some(Need::Spare(prepared)) => prepared.0,
        }
    }

    /// The space that the next segment starts with.
    fn first_space(
        &self,
        partition: &OpenPartition,
        spare: Spare,
        first_bytes: u64,
    ) -> FilePosition {
        match spare {
            Spare::Ready(prepared) if prepared.0 >= first_bytes => prepared,
            _ => segment_space(
                partition,
                first_bytes,
                self.preallocation.limit_bytes(partition),
            ),
        }
    }

    async fn prepare_step(
        &self,
        partition: &OpenPartition,
        to: FilePosition,
        _lock: &DirectoryLock,
    ) -> Result<(), DiskError> {
        let (key, path) = {
            let replica = partition.replica();
            let log = replica.log();
            (log.active_key(), log.active().path().to_owned())
        };
        let is_new = self.context.files().opened(key).is_none()
            && partition.replica().log().active().size() == FilePosition::ZERO;
        let before = partition.replica().log().active().space.prepared();
        let result = async {
            let file = self
                .context
                .files()
                .get(key, &path, OpenMode::Create)
                .await?;
            let allocate = async || file.allocate(before.0..to.0).await;
            // A file that ends with its batches admits no append until this step completes.
            let is_idle = {
                let replica = partition.replica();
                replica.log().active().size() == before && replica.log().is_all_in_segment()
            };
            let allocated = if is_idle {
                let end = SegmentEnd {
                    partition,
                    file: &file,
                    base_offset: key.segment,
                    end: before,
                };
                end.resize(&self.context, allocate).await
            } else {
                allocate().await
            };
            if allocated.is_err() {
                // Restore the old length: a failed allocation may still have extended the file, up to the disk's last block.
                let _ = file.truncate(before.0).await;
            }
            allocated
        }
        .await;
        if is_new {
            partition.new_names().on_created();
        }
        result?;
        partition.replica_mut().log_mut().space().on_step(to);
        Ok(())
    }

    /// Creates the next segment, from the spare file if there is one, and rolls to it. The file gets a segment's name only when nothing else
    /// can fail. Otherwise a failed roll could leave an empty segment file while the previous segment keeps growing; see [`NextSegment`].
    async fn prepare_segment(
        &self,
        partition: &Rc<OpenPartition>,
        first_bytes: u64,
        lock: &DirectoryLock,
    ) -> Result<(), DiskError> {
        let (key, next) = {
            let replica = partition.replica();
            let (log, base_offset) = (replica.log(), replica.log().end().offset);
            (
                SegmentKey::appended(log.id(), base_offset),
                NextSegment::new(log.directory(), base_offset),
            )
        };
        let prepared = match self
            .make_next(partition, key, &next, first_bytes, lock)
            .await
        {
            Ok(prepared) => prepared,
            Err(error) => {
                // Take the log directory offline before removing the file. Otherwise, if the error came from a sync, a second sync of the
                // directory could falsely report success meanwhile.
                if error.shortage().is_none() && !partition.is_closed() {
                    self.context.log_dir().fail(&error);
                }
                self.context.files().close(key);
                lock.change(move |_| {
                    if Planted::FailedRollStays.is_here() {
                        drop(next.put_in_place());
                    } else {
                        next.give_up();
                    }
                })
                .await;
                return Err(error);
            }
        };
        if partition.is_closed() {
            // The partition was closed meanwhile. A deletion removes the file with its directory.
            return Ok(());
        }
        partition.new_names().on_created();
        let end = partition.replica().log().end().offset;
        assert_eq!(
            end, key.segment,
            "batches wait while the next segment is created"
        );
        self.roll(partition, prepared);
        Ok(())
    }

    fn roll(&self, partition: &Rc<OpenPartition>, prepared: FilePosition) {
        partition.replica_mut().log_mut().roll(prepared);
        if partition.config().tiering.is_enabled {
            partition.replica_mut().keep_roll_snapshot();
        }
        // The full segment must be written and sealed even if no append follows.
        self.flusher.mark_dirty(partition);
        self.sealer.seal_written(partition);
    }

    /// Opens, preallocates and names the next segment's file. Returns its size.
    async fn make_next(
        &self,
        partition: &OpenPartition,
        key: SegmentKey,
        next: &NextSegment,
        first_bytes: u64,
        lock: &DirectoryLock,
    ) -> Result<FilePosition, DiskError> {
        let spare = partition.preparation().use_spare();
        let file = self
            .context
            .files()
            .get(key, next.spare_path(), OpenMode::Create);
        let file = file.await?;
        let prepared = self.first_space(partition, spare, first_bytes);
        if spare != Spare::Ready(prepared) {
            file.allocate(spare.size_bytes()..prepared.0).await?;
        }
        let names = next.clone();
        sync_names(partition, lock).await?;
        lock.change(move |_| names.put_in_place()).await?;
        file.note_renamed(next.segment_path());
        partition.preparation().forget_spare();
        Ok(prepared)
    }

    /// Creates the file that will become the next segment. If this fails, the roll creates the file.
    async fn prepare_spare(
        &self,
        partition: &OpenPartition,
        prepared: FilePosition,
        lock: &DirectoryLock,
    ) {
        let path = lock.path().join(segment_name::spare_file());
        let created = async {
            let file = self
                .context
                .files()
                .open_uncached(&path, OpenMode::Create)
                .await?;
            file.allocate(0..prepared.0).await
        };
        match created.await {
            Ok(()) => partition.preparation().set_spare(Spare::Ready(prepared)),
            Err(error) => {
                tracing::debug!(%error, "cannot preallocate the next segment");
                partition.preparation().set_spare(Spare::Failed);
                let _ = lock.change(move |_| fs::remove_file(&path)).await;
            }
        }
    }

    /// Takes the log directory offline, unless the error is only a lack of space, descriptors or memory.
    fn space_error(&self, error: DiskError) -> WriteError {
        match error.shortage() {
            Some(Shortage::Space) => WriteError::DiskFull(Arc::new(error)),
            Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => {
                WriteError::Shortage(Arc::new(error))
            }
            None => {
                self.context.log_dir().fail(&error);
                WriteError::LogDirOffline(error.to_string().into())
            }
        }
    }
}

/// Syncs the partition's directory if it has new entries. Call this before renaming a file to a new segment. Otherwise a power loss could keep
/// the new segment's directory entry and lose the previous segment's, and the log would lack its first records.
async fn sync_names(partition: &OpenPartition, lock: &DirectoryLock) -> Result<(), FileError> {
    if partition.new_names().needs_sync() {
        let names = partition.new_names().mark();
        lock.change(dir::sync_dir).await?;
        partition.new_names().on_synced(names);
    }
    Ok(())
}

/// The space to preallocate for a new segment. It depends on the size of the previous segment, because a log that rolls by age may stay small.
fn segment_space(partition: &OpenPartition, first_bytes: u64, limit_bytes: u64) -> FilePosition {
    let before_bytes = partition.replica().log().active().size().0;
    let bytes_max = partition
        .config()
        .segment_bytes
        .min(PREPARE_STEP_BYTES_MAX)
        .min(limit_bytes);
    let prepared = bytes_max.min(2 * before_bytes).max(first_bytes);
    FilePosition(prepared.next_multiple_of(PREPARE_STEP_BYTES_MIN))
}
