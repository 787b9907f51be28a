use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tracing::{debug, error, info};

use crate::segment::segment_table::{self, SegmentTable};
use crate::transactions::index_file;
use corelog_base::model::{FilePosition, LeaderEpoch, LogMark, Offset, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::fs::File;
use corelog_io::planted::Planted;

pub use super::crash::Crash;
use super::long_scans::LongScans;
pub use super::recovered::{
    ActiveSegmentInfo, DamagedSegment, FoundLog, LogTruncation, Recovered, SealedSegmentInfo,
    TruncationReason,
};
use super::replay::Replay;
use super::rules::RecoveryRules;
pub use super::salvage::damaged_log::LostEntries;
use super::scan::{ScanEnd, ScanStop};
use super::tail_removal::Tail;
use super::unfinished::{ends_at_damage, ends_inside_batch};
use super::{tail_removal, truncation};
use crate::checkpoint::{CheckpointDamage, PartitionCheckpoint, RecoveryPoint};
use crate::cleaner::swap;
use crate::directory::partition_files::{self, PartitionFiles, remove_segment};
use crate::leader_epochs::{LeaderEpochs, LeaderEpochsDamage};
use crate::local_start::LocalStart;
use crate::producers::roll_snapshot;
use crate::segment::abandoned_segments::{AbandonedSegment, holds_nothing};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_io::dir;
use corelog_io::fault_point;
use corelog_io::file_error::{FileError, SYNC_LOG};

mod below;
mod damage;
mod evicted;
mod new_point;
mod reading;
mod table;

pub use damage::Repair;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} belongs to partition {found}, not {expected}", path.display())]
    OtherPartition {
        path: PathBuf,
        found: TopicPartition,
        expected: TopicPartition,
    },
    /// The log lacks synced records, which a power loss cannot explain.
    #[error("{} ends at {end}, before its synced end", path.display())]
    LacksSynced { path: PathBuf, end: Offset },
}

/// Recovers one partition's directory into the state that `Recovered` describes. Nothing else may have the directory open.
///
/// Segments below the recovery point are trusted, unless the files contradict the checkpoint: then the whole log is scanned. Every batch
/// after the recovery point is checked. The log ends before the first bad batch: that file is truncated and later segments are set aside,
/// so that the later records never reappear. After a clean shutdown nothing follows the recovery point, and nothing is scanned.
///
/// With `Repair::Salvage`, the log instead continues after the damage.
///
/// A second crash during recovery is harmless: until the new checkpoint is written, the old checkpoint leads to the same result.
pub fn recover_after(
    crash: Crash,
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    repair: Repair,
) -> Result<Recovered, RecoveryError> {
    segment_table::remove(dir)?;
    recover_files(&LongScans::Run, crash, dir, partition, rules, repair)
        .map(|(recovered, _)| recovered)
}

/// Like [`recover_after`], for a caller that keeps the segment table current. `scans` says what happens if the whole log must be read.
pub fn recover_with(
    scans: &LongScans,
    crash: Crash,
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    repair: Repair,
) -> Result<Recovered, RecoveryError> {
    let (recovered, needs_table) = recover_files(scans, crash, dir, partition, rules, repair)?;
    if needs_table {
        table::write(dir, &recovered)?;
    }
    Ok(recovered)
}

/// Also returns whether the log needs a new segment table.
fn recover_files(
    scans: &LongScans,
    crash: Crash,
    dir: &Path,
    partition: TopicPartition,
    rules: &RecoveryRules,
    repair: Repair,
) -> Result<(Recovered, bool), RecoveryError> {
    let checkpoint = PartitionCheckpoint::read(dir)?;
    if let Ok(PartitionCheckpoint {
        partition: found, ..
    }) = checkpoint
        && found != partition
    {
        return Err(RecoveryError::OtherPartition {
            path: dir.to_owned(),
            found,
            expected: partition,
        });
    }
    truncation::settle_interrupted(dir)?;
    let mut files = PartitionFiles::list_names(dir)?;
    if files.has_swap {
        swap::finish_interrupted(dir)?;
        files = PartitionFiles::list_names(dir)?;
    }
    files.remove_leftovers(dir)?;
    let mut recovery = Recovery {
        dir,
        partition,
        rules,
        crash,
        repair,
        files,
        scans,
        table: None,
        listed: BTreeMap::new(),
        evicted: None,
        truncations: Vec::new(),
        indexes_rebuilt: Cell::new(0),
    };
    let checkpoint = recovery.finish_eviction(checkpoint)?;
    recovery.load_table(checkpoint.as_ref().ok())?;
    // Do this first, because the later steps assume that a segment ends where the next segment starts.
    recovery.remove_abandoned(checkpoint.as_ref().ok())?;
    recovery.run(checkpoint)
}

struct Recovery<'a> {
    dir: &'a Path,
    partition: TopicPartition,
    rules: &'a RecoveryRules,
    crash: Crash,
    repair: Repair,
    files: PartitionFiles,
    scans: &'a LongScans,
    table: Option<SegmentTable>,
    /// The segments whose rows in `table` are used, with their sizes.
    listed: BTreeMap<Offset, u64>,
    evicted: Option<LocalStart>,
    truncations: Vec<LogTruncation>,
    indexes_rebuilt: Cell<usize>,
}

/// The result of checking the segments below the recovery point.
#[derive(Default)]
struct CheckedSegments {
    sealed: Vec<SealedSegmentInfo>,
    damaged: Vec<DamagedSegment>,
    bytes_read: u64,
}

impl Recovery<'_> {
    fn run(
        mut self,
        checkpoint: Result<PartitionCheckpoint, CheckpointDamage>,
    ) -> Result<(Recovered, bool), RecoveryError> {
        let is_new = checkpoint == Err(CheckpointDamage::Missing)
            && self.files.segments.is_empty()
            && self.evicted.is_none();
        let epochs_before = LeaderEpochs::read(self.dir)?;
        if let Ok(checkpoint) = &checkpoint {
            self.remove_below(checkpoint.log_start_offset)?;
        }
        let (mut replay, mut point, distrust) =
            self.read_log(&checkpoint, epochs_before.clone())?;
        if let Some(distrust) = distrust.as_ref().filter(|_| !is_new) {
            debug!(path = %self.dir.display(), reason = %distrust, "recovery scanned the whole log");
        }
        let end = replay.end.next_offset;
        let lacks_synced = checkpoint.is_ok_and(|it| it.recovery_point.offset > end);
        if lacks_synced && !self.rules.may_lack_synced {
            let path = self.dir.to_owned();
            return Err(RecoveryError::LacksSynced { path, end });
        }
        let first_read = replay.first_segment();
        let mut below = self.check_below(first_read)?;
        if let Some(repair) = self.salvage(checkpoint.as_ref().ok(), &replay, &below)? {
            drop((replay, below));
            return recover_files(
                self.scans,
                self.crash,
                self.dir,
                self.partition,
                self.rules,
                repair,
            );
        }
        if let Some(evicted) = &self.evicted {
            replay.epochs.prepend(&evicted.epochs, evicted.offset);
        }
        if lacks_synced {
            error!(path = %self.dir.display(), %end, "the log ends before its recovery point; records were lost");
        } else if end < self.crash.synced_end() {
            error!(path = %self.dir.display(), %end, synced_end = %self.crash.synced_end(), "the log ends before its synced end; records were lost");
        }
        let mut sealed = std::mem::take(&mut below.sealed);
        let last_bytes = self
            .files
            .segments
            .get(&replay.last_segment)
            .copied()
            .unwrap_or(0);
        let is_cut_short = lacks_synced
            || ends_at_damage(&self.path_of(replay.last_segment), last_bytes, &replay.end)?;
        let has_data_after = is_cut_short || self.has_distant_data(&replay)?;
        let is_damaged = self.is_tail_damaged(checkpoint.as_ref().ok(), &replay, has_data_after)?;
        let removal = tail_removal::plan(self.crash, is_damaged);
        self.prepare_tail_removal(&replay, has_data_after, removal)?;
        self.truncate_to_log_end(&replay, has_data_after)?;
        sealed.append(&mut replay.sealed);
        let log_start_offset =
            self.settle_log_start(checkpoint.as_ref().ok(), &mut sealed, &mut replay)?;
        let was_never_checkpointed =
            checkpoint == Err(CheckpointDamage::Missing) && epochs_before.is_none();
        if !self.truncations.is_empty() {
            let looks_torn = !has_data_after || ends_inside_batch(replay.end.stop);
            let may_be_torn = point.is_some() || was_never_checkpointed && looks_torn;
            let is_explained = |cut: &LogTruncation| match (removal.tail, cut.reason) {
                (Tail::Suspect, TruncationReason::BadBatch(_)) => may_be_torn,
                (
                    Tail::Unsynced | Tail::Unexplained,
                    TruncationReason::BadBatch(_) | TruncationReason::NotContinuous { .. },
                ) => true,
                _ => false,
            };
            LogTruncation::report_all(&self.truncations, self.truncations.iter().all(is_explained));
            point = None;
        }
        // Write no checkpoint for a young log (one segment, never checkpointed). It would cost several syncs for each of thousands of partitions.
        let is_young = was_never_checkpointed
            && replay.last_segment == Offset::ZERO
            && self.truncations.is_empty();
        if !is_young {
            self.settle_epochs(epochs_before, log_start_offset, &mut replay)?;
        }
        let first_segment = sealed
            .first()
            .map_or(replay.last_segment, |it| it.base_offset);
        let aborted = replay.producers.transactions_mut().aborted_mut();
        index_file::listed(&self.files).for_each(|base_offset| aborted.note_file(base_offset));
        aborted.forget_below(first_segment);
        let stored = checkpoint.as_ref().ok().map(|it| it.high_watermark);
        let high_watermark = stored
            .filter(|it| it.offset > first_segment)
            .unwrap_or(LogMark::segment_start(first_segment))
            .at_most(replay.point_at_end().mark());
        let is_unsynced;
        let recovery_point = match point {
            Some(point) => {
                // Anything after the recovery point needs a sync: a killed process may have left bytes and directory entries unsynced.
                is_unsynced =
                    replay.end.next_offset > point.offset || replay.last_segment > point.segment;
                point
            }
            None if is_new || is_young => {
                is_unsynced = !is_new;
                RecoveryPoint::segment_start(replay.last_segment, LeaderEpoch::UNKNOWN)
            }
            None => {
                is_unsynced = true;
                let at_end = PartitionCheckpoint {
                    partition: self.partition,
                    log_start_offset,
                    recovery_point: replay.point_at_end(),
                    high_watermark,
                };
                self.settle_point(&checkpoint, first_read, at_end, &mut replay)?
            }
        };
        self.files.remove_strays(self.dir, recovery_point.offset)?;
        roll_snapshot::remove_unless(self.dir, &self.files, |offset| {
            offset == replay.last_segment || self.files.segments.contains_key(&offset)
        })?;
        let recovered = Recovered {
            log_start_offset,
            log_end_offset: replay.end.next_offset,
            high_watermark,
            sealed,
            active: ActiveSegmentInfo {
                base_offset: replay.last_segment,
                size_bytes: replay.end.position.0,
                indexes: replay.indexes,
                saved: replay.saved,
            },
            producers: replay.producers,
            leader_epochs: replay.epochs,
            recovery_point,
            bytes_scanned: replay.bytes_read + below.bytes_read,
            truncations: std::mem::take(&mut self.truncations),
            indexes_rebuilt: self.indexes_rebuilt.get(),
            damaged: below.damaged,
            distrust: distrust.filter(|_| !is_new),
            is_unsynced,
            is_cut_short,
        };
        let needs_table = self.needs_table(&recovered);
        Ok((recovered, needs_table))
    }

    /// Removes the empty segment files that failed rolls have left.
    fn remove_abandoned(
        &mut self,
        checkpoint: Option<&PartitionCheckpoint>,
    ) -> Result<(), FileError> {
        let point = checkpoint.map(|checkpoint| &checkpoint.recovery_point);
        if Planted::FailedRollStays.is_here() {
            return Ok(());
        }
        let real_below = self.table.as_ref().map_or(Offset::ZERO, SegmentTable::end);
        for abandoned in AbandonedSegment::find(self.dir, &self.files, point, real_below)? {
            let AbandonedSegment {
                base_offset,
                within,
            } = abandoned;
            info!(path = %self.path_of(base_offset).display(), "removing an empty segment left by an incomplete roll");
            // Remove the previous segment's indexes, so that they are rebuilt. An earlier recovery may have taken the empty file for a real
            // segment, and then indexed the previous segment only up to `base_offset`.
            if point.is_some_and(|point| within < point.segment) {
                partition_files::remove_indexes(self.dir, within)?;
            }
            self.remove_segment(base_offset)?;
        }
        Ok(())
    }

    /// Removes the segments that lie entirely below the log start offset. A crash may have interrupted their deletion.
    fn remove_below(&mut self, log_start_offset: Offset) -> Result<(), FileError> {
        let bases: Vec<Offset> = self.files.segments.keys().copied().collect();
        for pair in bases
            .windows(2)
            .take_while(|pair| pair[1] <= log_start_offset)
        {
            self.remove_segment(pair[0])?;
        }
        Ok(())
    }

    /// Truncates the files to the log end. The truncation is durable before anything new is appended. Otherwise a power loss could bring
    /// back an old batch that happens to continue a new batch.
    fn truncate_to_log_end(
        &mut self,
        replay: &Replay,
        has_data_after: bool,
    ) -> Result<(), FileError> {
        let ScanEnd {
            position,
            next_offset: log_end_offset,
            stop,
            ..
        } = replay.end;
        let size_bytes = self
            .files
            .segments
            .get(&replay.last_segment)
            .copied()
            .unwrap_or(0);
        let bad_batch = match stop {
            ScanStop::BadBatch(bad_batch) => Some(bad_batch),
            ScanStop::EndOfFile | ScanStop::SegmentEnd | ScanStop::ZeroTail => None,
        };
        self.truncations
            .extend(bad_batch.map(|bad_batch| LogTruncation {
                path: self.path_of(replay.last_segment),
                position,
                offset: log_end_offset,
                dropped_bytes: size_bytes - position.0,
                reason: bad_batch.into(),
            }));
        // Remove the last segment first, so that a crash in between leaves no segment that would continue the log.
        for &base_offset in replay.unreachable.iter().rev() {
            let size_bytes = self.files.segments[&base_offset];
            // Do not report an empty segment as lost records: the roll to it completed, but the batches before it never reached the disk.
            if !holds_nothing(self.dir, base_offset, size_bytes)? {
                self.truncations.push(LogTruncation {
                    path: self.path_of(base_offset),
                    position: FilePosition::ZERO,
                    offset: log_end_offset,
                    dropped_bytes: size_bytes,
                    reason: TruncationReason::NotContinuous { log_end_offset },
                });
            }
            self.remove_segment(base_offset)?;
        }
        if !replay.unreachable.is_empty() {
            dir::sync_dir(self.dir)?;
        }
        let drops_data = has_data_after || bad_batch.is_some();
        self.truncate(replay.last_segment, position.0, drops_data)?;
        for sealed in &replay.sealed {
            // Truncate each sealed segment to its exact length, because later reads treat the file's length as the end of the segment.
            self.truncate(sealed.base_offset, sealed.size_bytes, true)?;
        }
        Ok(())
    }

    /// Determines the log start offset. It never decreases, unless the checkpoint is lost: then it is the first segment's base offset. A log
    /// that ends below its start offset is emptied, and continues at the start offset.
    fn settle_log_start(
        &mut self,
        checkpoint: Option<&PartitionCheckpoint>,
        sealed: &mut Vec<SealedSegmentInfo>,
        replay: &mut Replay,
    ) -> Result<Offset, FileError> {
        let first_segment = sealed
            .first()
            .map_or(replay.last_segment, |sealed| sealed.base_offset);
        let Some(log_start_offset) = self.stored_start(checkpoint, first_segment) else {
            return Ok(first_segment);
        };
        let expected = log_start_offset.max(self.evicted_end());
        if first_segment > expected {
            self.truncations.push(LogTruncation {
                path: self.dir.to_owned(),
                position: FilePosition::ZERO,
                offset: first_segment,
                dropped_bytes: 0,
                reason: TruncationReason::Missing { expected },
            });
            return Ok(first_segment);
        }
        if replay.end.next_offset < log_start_offset {
            self.truncations.push(LogTruncation {
                path: self.path_of(replay.last_segment),
                position: replay.end.position,
                offset: replay.end.next_offset,
                dropped_bytes: 0,
                reason: TruncationReason::BelowLogStart { log_start_offset },
            });
            self.remove_segment(replay.last_segment)?;
            for sealed in sealed.drain(..).rev() {
                self.remove_segment(sealed.base_offset)?;
            }
            dir::sync_dir(self.dir)?;
            replay.start_over(log_start_offset, self.rules);
        }
        Ok(log_start_offset)
    }

    /// Trims the leader epochs to the log's offsets and stores them. An epoch that starts at the log end is kept, unless its batches were truncated.
    fn settle_epochs(
        &self,
        before: Option<Result<LeaderEpochs, LeaderEpochsDamage>>,
        log_start_offset: Offset,
        replay: &mut Replay,
    ) -> Result<(), FileError> {
        let log_end_offset = replay.end.next_offset;
        let first_gone = if self.truncations.is_empty() {
            log_end_offset.plus(1)
        } else {
            log_end_offset
        };
        replay.epochs.truncate_from_end(first_gone);
        replay.epochs.truncate_from_start(log_start_offset);
        let as_before = match before {
            Some(Ok(before)) => before == replay.epochs,
            Some(Err(_)) => false,
            None => replay.epochs.entries().is_empty(),
        };
        if as_before {
            return Ok(());
        }
        match replay.epochs.write(self.dir) {
            // Ignore a full disk: the next checkpoint writes the epochs. Until then, any recovery rebuilds the newer epochs from their batches.
            Err(error) if error.is_disk_full() => Ok(()),
            written => written,
        }
    }

    fn truncate(
        &mut self,
        base_offset: Offset,
        size_bytes: u64,
        sync: bool,
    ) -> Result<(), FileError> {
        let Some(before) = self
            .files
            .segments
            .get_mut(&base_offset)
            .filter(|before| **before > size_bytes)
        else {
            return Ok(());
        };
        *before = size_bytes;
        let path = self.path_of(base_offset);
        let file = bad_sectors::open_with(File::options().write(true), &path)
            .map_err(FileError::of("open", &path))?;
        fault_point::change(|| file.set_len(size_bytes))
            .map_err(FileError::of("truncate", &path))?;
        if sync {
            fault_point::change(|| file.sync_all()).map_err(FileError::of(SYNC_LOG, &path))
        } else {
            Ok(())
        }
    }

    fn remove_segment(&mut self, base_offset: Offset) -> Result<(), FileError> {
        self.files.segments.remove(&base_offset);
        remove_segment(self.dir, base_offset)
    }

    fn path_of(&self, base_offset: Offset) -> PathBuf {
        self.dir
            .join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string())
    }
}
