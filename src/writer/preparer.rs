//! Preallocates space ahead of the log's end, in the background: extends the active segment by one step, or creates the next segment.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::command::PartitionError;
use crate::context::ShardContext;
use crate::disk_guard::Room;
use crate::hosted::directory::DirectoryLock;
use crate::hosted::partition::HostedPartition;
use crate::hosted::preparation::Spare;
use crate::hosted::replies::Replies;
use crate::write::flusher::Flusher;
use crate::write::preallocation::Preallocation;
use crate::write::sealer::Sealer;
use crate::write::space_check::check_space;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{PREPARE_STEP_BYTES_MAX, PREPARE_STEP_BYTES_MIN};
use corelog_io::disk::{DiskError, OpenMode};
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;
use corelog_io::planted::Planted;
use corelog_io::{dir, executor, fs};
use corelog_storage::log::{Admission, SegmentKey};
use corelog_storage::segment::next_segment::NextSegment;
use corelog_storage::segment::segment_name;

/// See `let_seals_catch_up`.
const ROLL_AWAITS_SEAL_MS: u64 = 500;

/// What a partition needs before it can take what waits, or soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Step(FilePosition),
    Segment {
        first_bytes: u64,
    },
    /// The active segment is half full: the next one is made ready.
    Spare(FilePosition),
}

pub struct Preparer {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    sealer: Rc<Sealer>,
    flusher: Rc<Flusher>,
    preallocation: Rc<Preallocation>,
}

impl Preparer {
    pub fn new(
        context: &Rc<ShardContext>,
        replies: &Rc<Replies>,
        sealer: &Rc<Sealer>,
        flusher: &Rc<Flusher>,
        preallocation: &Rc<Preallocation>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            sealer: sealer.clone(),
            flusher: flusher.clone(),
            preallocation: preallocation.clone(),
        })
    }

    pub fn has_work(&self, partition: &HostedPartition) -> bool {
        !partition.is_gone() && self.need(partition).is_some()
    }

    /// Completes when the partition has the next thing that it needs. The error is what the batches that wait for room are to be told.
    pub async fn prepare(&self, partition: &Rc<HostedPartition>) -> Result<(), PartitionError> {
        self.let_seals_catch_up(partition).await;
        let growth_bytes = self.growth_bytes(partition);
        self.preallocation.refresh_guard(growth_bytes).await;
        let turn = partition.directory().lock().await;
        let turn = turn.ok_or_else(|| partition.why_gone())?;
        let state = partition.preparation();
        let guard = self.context.log_dir().guard();
        let growth_bytes = self.growth_bytes(partition);
        if growth_bytes > 0 && guard.room() == Room::Full {
            return Err(PartitionError::NoRoom(Room::Full));
        }
        guard.charge(growth_bytes);
        // What it needs may have changed while others had their turn.
        let prepared = match self.need(partition) {
            None => return Ok(()),
            Some(Need::Step(to)) => self.prepare_step(partition, to, &turn).await,
            Some(Need::Segment { first_bytes }) => {
                state.begin_roll();
                let prepared = self.prepare_segment(partition, first_bytes, &turn).await;
                state.end_roll();
                prepared
            }
            Some(Need::Spare(prepared)) => {
                self.prepare_spare(partition, prepared, &turn).await;
                return Ok(());
            }
        };
        if partition.is_gone() {
            return Err(partition.why_gone());
        }
        let Err(error) = prepared else {
            state.on_prepared();
            return Ok(());
        };
        let why = self.space_error(error);
        if matches!(why, PartitionError::DiskFull(_)) {
            check_space(&self.context).await;
            if partition.parked().first_extent().is_some() {
                guard.on_refused(self.context.clock().monotonic());
            }
        }
        let is_told = matches!(why, PartitionError::Shortage(_));
        if !is_told && state.on_out_of_space() {
            let (topic, index) = (partition.topic(), partition.id().partition);
            tracing::warn!(%topic, partition = %index, reason = %why, "no disk space: rejecting batches");
        }
        Err(why)
    }

    /// The log goes on in a new segment, which has no space until something is appended, if `is_due` when nobody else changes its files.
    /// Completes when the one before is sealed. In memory first: a start that finds no file of the new segment lets the log end in the one
    /// before, at the same offset.
    pub async fn roll_if(
        &self,
        partition: &Rc<HostedPartition>,
        is_due: impl Fn(&HostedPartition) -> bool,
    ) {
        if !is_due(partition) {
            return;
        }
        let Some(turn) = partition.directory().lock().await else {
            return;
        };
        match sync_names(partition, &turn).await {
            Ok(()) => {}
            Err(error) if error.shortage().is_some() => return,
            Err(error) => return self.replies.fail(partition, &error),
        }
        if partition.is_gone() || !is_due(partition) {
            return;
        }
        self.roll(partition, FilePosition::ZERO);
        let path = partition.replica().log().active().path().to_owned();
        let made = turn.change(move |directory| {
            // An empty file says where the log goes on, should the checkpoint be lost.
            fs::File::create(&path).map_err(FileError::of("create", &path))?;
            dir::sync_dir(directory)
        });
        let made = made.await;
        // What is appended from here on waits for space.
        drop(turn);
        match made {
            Ok(()) => {}
            // What is appended next makes the file, and has its directory synced.
            Err(error) if error.shortage().is_some() => {
                tracing::debug!(%error, "cannot create the segment that follows an expired segment");
            }
            Err(error) => self.replies.fail(partition, &error),
        }

        drop(partition.until(HostedPartition::is_sealed_up).await);
    }

    /// Where segments fill faster than they are sealed, a log would never be sealed up, and never have a checkpoint. So a roll waits while
    /// somebody wants one, though not for ever: the system may be short of what a seal needs.
    async fn let_seals_catch_up(&self, partition: &HostedPartition) {
        let is_roll = matches!(self.need(partition), Some(Need::Segment { .. }));
        if is_roll && partition.checkpoints().is_under_way() {
            let patience = Duration::from_millis(ROLL_AWAITS_SEAL_MS);
            let waited =
                executor::timeout(patience, partition.until(HostedPartition::is_sealed_up)).await;
            drop(waited);
        }
    }

    fn need(&self, partition: &HostedPartition) -> Option<Need> {
        let replica = partition.replica();
        let log = replica.log();
        let space = &log.active().space;
        let spare = partition.preparation().spare();
        let limit_bytes = self.preallocation.limit_bytes(partition);
        let ahead_bytes_max = limit_bytes.saturating_sub(spare.size_bytes());
        if let Some(first) = partition.parked().first_extent() {
            let batch_bytes = first.size_bytes;
            if log.admission(first, self.context.append_time()) == Admission::AfterRoll {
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
        // The other half of the limit stays with the active segment.
        let prepared = segment_space(partition, 0, limit_bytes / 2);
        let fits = prepared.0 + partition.preallocated_bytes() <= limit_bytes;
        (fits && prepared > FilePosition::ZERO).then_some(Need::Spare(prepared))
    }

    /// How much disk space the partition's next need takes.
    fn growth_bytes(&self, partition: &HostedPartition) -> u64 {
        match self.need(partition) {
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
        partition: &HostedPartition,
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
        partition: &HostedPartition,
        to: FilePosition,
        _turn: &DirectoryLock,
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
            let allocated = file.allocate(to.0).await;
            if allocated.is_err() {
                // The file may have got longer all the same, up to the last block of the disk. Nothing was appended there.
                let _ = file.truncate(before.0).await;
            }
            allocated
        }
        .await;
        if is_new {
            partition.new_names().on_made();
        }
        result?;
        partition.replica_mut().log_mut().space().on_step(to);
        Ok(())
    }

    /// Makes the next segment, of the spare file if there is one, and rolls to it. Its file has a segment's name only once nothing more can
    /// fail: else the name would stay where the log goes on in the segment before, see [`NextSegment`].
    async fn prepare_segment(
        &self,
        partition: &Rc<HostedPartition>,
        first_bytes: u64,
        turn: &DirectoryLock,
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
            .make_next(partition, key, &next, first_bytes, turn)
            .await
        {
            Ok(prepared) => prepared,
            Err(error) => {
                // Before the clean-up, during which another sync of the directory could report success.
                if error.shortage().is_none() && !partition.is_gone() {
                    self.context.log_dir().fail(&error);
                }
                self.context.files().close(key);
                turn.change(move |_| {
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
        if partition.is_gone() {
            // Deleted meanwhile: the file goes with its directory.
            return Ok(());
        }
        partition.new_names().on_made();
        let end = partition.replica().log().end().offset;
        assert_eq!(
            end, key.segment,
            "batches wait while the next segment is created"
        );
        self.roll(partition, prepared);
        Ok(())
    }

    fn roll(&self, partition: &Rc<HostedPartition>, prepared: FilePosition) {
        partition.replica_mut().log_mut().roll(prepared);
        if partition.config().tiering.is_enabled {
            partition.replica_mut().keep_roll_snapshot();
        }
        // What the roll closed is written, and the full segment sealed, though nothing may follow in the new one.
        self.flusher.mark_dirty(partition);
        self.sealer.seal_written(partition);
    }

    /// The next segment's file: open, with space, under its name. The space it has.
    async fn make_next(
        &self,
        partition: &HostedPartition,
        key: SegmentKey,
        next: &NextSegment,
        first_bytes: u64,
        turn: &DirectoryLock,
    ) -> Result<FilePosition, DiskError> {
        let spare = partition.preparation().use_spare();
        let file = self
            .context
            .files()
            .get(key, next.spare_path(), OpenMode::Create);
        let file = file.await?;
        let prepared = self.first_space(partition, spare, first_bytes);
        if spare != Spare::Ready(prepared) {
            file.allocate(prepared.0).await?;
        }
        let names = next.clone();
        sync_names(partition, turn).await?;
        turn.change(move |_| names.put_in_place()).await?;
        file.note_renamed(next.segment_path());
        partition.preparation().forget_spare();
        Ok(prepared)
    }

    /// Makes the file that will become the next segment. It is only a help: without it the roll makes one.
    async fn prepare_spare(
        &self,
        partition: &HostedPartition,
        prepared: FilePosition,
        turn: &DirectoryLock,
    ) {
        let path = turn.path().join(segment_name::spare_file());
        let made = async {
            let file = self
                .context
                .files()
                .open_apart(&path, OpenMode::Create)
                .await?;
            file.allocate(prepared.0).await
        };
        match made.await {
            Ok(()) => partition.preparation().set_spare(Spare::Ready(prepared)),
            Err(error) => {
                tracing::debug!(%error, "cannot preallocate the next segment");
                partition.preparation().set_spare(Spare::Failed);
                let _ = turn.change(move |_| fs::remove_file(&path)).await;
            }
        }
    }

    /// What a refusal for want of space says; a full disk is not a broken one, nor is a process without descriptors.
    fn space_error(&self, error: DiskError) -> PartitionError {
        match error.shortage() {
            Some(Shortage::Space) => PartitionError::DiskFull(Arc::new(error)),
            Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => {
                PartitionError::Shortage(Arc::new(error))
            }
            None => {
                self.context.log_dir().fail(&error);
                PartitionError::LogDirOffline(error.to_string().into())
            }
        }
    }
}

/// Before a segment gets its name: a power cut that kept it and lost that of the segment before would leave a log that begins there.
async fn sync_names(partition: &HostedPartition, turn: &DirectoryLock) -> Result<(), FileError> {
    if partition.new_names().are_there() {
        let names = partition.new_names().mark();
        turn.change(dir::sync_dir).await?;
        partition.new_names().on_synced(names);
    }
    Ok(())
}

/// The space that a new segment starts with, by the one before: after a full one it is likely to fill as well, after one that was rolled for
/// its age it may stay as small.
fn segment_space(partition: &HostedPartition, first_bytes: u64, limit_bytes: u64) -> FilePosition {
    let before_bytes = partition.replica().log().active().size().0;
    let most_bytes = partition
        .config()
        .segment_bytes
        .min(PREPARE_STEP_BYTES_MAX)
        .min(limit_bytes);
    let prepared = most_bytes.min(2 * before_bytes).max(first_bytes);
    FilePosition(prepared.next_multiple_of(PREPARE_STEP_BYTES_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, file_count};
    use corelog_base::model::Offset;

    #[test]
    fn a_full_disk_refuses_a_batch_before_it_has_an_offset() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.disk.set_full(true);
            assert!(matches!(
                shard.produce(&partition, 100).await,
                Err(PartitionError::DiskFull(_))
            ));
            assert_eq!(shard.parts.context.log_dir().room(), Room::Full);
            shard.disk.set_full(false);
            check_space(&shard.parts.context).await;
            assert_eq!(shard.produce(&partition, 100).await.unwrap(), Offset(0));
        });
    }

    #[test]
    fn a_half_full_segment_has_a_spare_so_that_its_roll_needs_no_space() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            // A shorter log may not preallocate a whole batch of this size.
            shard.fill_segments(&partition, 12).await;
            assert!(matches!(partition.preparation().spare(), Spare::Ready(_)));
            shard.disk.set_full(true);
            shard.fill_segments(&partition, 1).await;
            assert_eq!(file_count(&partition, ".log"), 13);
        });
    }

    #[test]
    fn nothing_is_appended_during_a_roll_though_the_batch_that_asked_for_it_was_refused() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 1).await;
            let large = shard.produce(&partition, TestShard::LARGE_BYTES);
            assert!(partition.preparation().is_rolling());
            shard
                .parts
                .replies
                .refuse_parked(&partition, &PartitionError::NotLeader);
            assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(1));
            assert!(large.await.is_err());
            assert_eq!(partition.replica().log().active().base_offset(), Offset(1));
        });
    }

    #[test]
    fn a_small_segment_that_is_rolled_for_its_age_is_followed_by_little_space() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("segment.ms", "1000")]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.pass(2).await;
            shard.produce(&partition, 10).await.unwrap();
            let path = partition.replica().log().segment_path(Offset(1));
            assert_eq!(
                fs::metadata(path).unwrap().size_bytes(),
                PREPARE_STEP_BYTES_MIN
            );
        });
    }

    #[test]
    fn roll_by_age_names_no_segment_before_the_name_of_the_last_one_is_synced() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.disk.set_faults(corelog_io::simulation::DiskFaults {
                sync_fails: 1.0,
                ..Default::default()
            });
            shard.configure(&partition, &[("retention.ms", "1")]).await;
            shard.pass(1).await;
            shard.parts.retention.expire_everywhere().await;
            shard.pass(1).await;
            assert!(partition.check_usable().is_err(), "the roll was tried");
            assert_eq!(file_count(&partition, ".log"), 1);
        });
    }
}
