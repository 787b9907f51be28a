//! Truncates a log. A follower does this to remove the records that its leader does not have. Nothing else uses the directory during a
//! truncation. The steps, and what recovery finds after a crash at each:
//!
//! ```text
//! a recovery point at the new end is stored; recovery still finds the old end after it
//!   -> leader epochs and cleaner progress after the new end are dropped; recovery rebuilds the epochs from the batches
//!     -> the later segments are deleted, last one first; recovery finds an end between the new end and the old end
//!       -> the segment that contains the new end is truncated and synced
//! ```
//!
//! An interrupted truncation always leaves a prefix of the original log. The next truncation completes the work.

use std::path::Path;

use rustc_hash::FxHashMap;

use crate::checkpoint::{CHECKPOINT_FILE, CheckpointDamage, PartitionCheckpoint, RecoveryPoint};
use crate::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;
use crate::cleaner::{self, swap};
use crate::directory::file_names::LOCAL_START_FILE;
use crate::directory::partition_files::{self, PartitionFiles};
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::index_files::{self, IndexTail};
use crate::index::offset_index::SegmentEnd;
use crate::leader_epochs::{LEADER_EPOCHS_FILE, LeaderEpochs};
use crate::local_start::LocalStart;
use crate::producers::producer_state::ProducerState;
use crate::producers::stored_batches::{self, ProducerBatch};
use crate::producers::{producer_snapshot, roll_snapshot};
use crate::recovery::sealed_scan::has_compaction_gaps;
use crate::recovery::transaction_rewind::rewind;
use crate::recovery::truncation_error::TruncationError;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName, log_path, spare_file};
use crate::segment::segment_table;
use crate::set_aside::SetAside;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, LogMark, Offset, ProducerId, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_io::bad_sectors;
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::{self, File};
use corelog_io::planted::Planted;
use corelog_io::{atomic_file, dir, fault_point};

mod tail;

pub use tail::TailTruncation;

/// An empty file that exists during a truncation. If recovery finds it, the truncation's changes may not be synced yet.
const IN_PROGRESS_FILE: &str = "truncating";

const SET_ASIDE_REASON: &str = "the leader lacks these records, which may have been acknowledged";

/// The topic configs and the facts about the leader's log that a truncation needs.
#[derive(Clone, Copy, Debug)]
pub struct TruncationRules {
    /// `index.interval.bytes`
    pub index_interval_bytes: u64,
    /// `cleanup.policy` has `compact`.
    pub is_compacted: bool,
    /// Set when a damaged replica is repaired: the leader has checked that it can read its own log from this offset on. This replica may be the
    /// last one that has the records below this offset, so the truncation fails instead of removing any of them.
    pub verified_from: Option<Offset>,
}

/// The new end of the log.
struct End {
    mark: LogMark,
    /// The segment's indexes up to the new end.
    indexes: IndexBuilder,
    /// Whether the segment's index files already begin with exactly the entries in `indexes`.
    are_indexes_saved: bool,
}

/// What happens to the records that a truncation removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    Discard,
    /// Keep them in `__set_aside/`, because they may have been acknowledged. On a full disk the truncation then fails, and removes nothing.
    SetAside,
}

/// Truncates the log in `dir` to `to`, or to the start of the batch that holds `to`, and returns the new log end offset. The log must be
/// synced, and `producers` must be the state at its current end. The truncation is durable when this returns. Does blocking I/O: reads the
/// batch headers after the last remaining index entry. Below the high watermark it may read a whole segment, or with transactions the whole log.
///
/// If `to` lies in a segment that may have been compacted, that whole segment is removed, because an active segment must have no offset gaps.
/// Only a truncation below the high watermark reaches such a segment, and the leader has its records.
///
/// `removed` chooses whether the removed records are discarded or kept in `__set_aside/`.
pub fn truncate(
    dir: &Path,
    to: Offset,
    producers: ProducerState,
    rules: TruncationRules,
    removed: Removed,
) -> Result<Offset, TruncationError> {
    truncate_known(dir, &KnownFiles::default(), to, producers, rules, removed)
}

/// What a log's owner knows about its directory.
#[derive(Clone, Debug, Default)]
pub struct KnownFiles {
    /// Each base offset that may have a file, from the segment that holds the new end on. Set only if no segment is being replaced.
    pub tail: Option<Vec<Offset>>,
    /// The segment table describes nothing above this offset.
    pub table_point: Option<Offset>,
}

/// Like [`truncate`]. `known` spares it the listing of the directory and the removal of the segment table.
pub fn truncate_known(
    dir: &Path,
    known: &KnownFiles,
    to: Offset,
    mut producers: ProducerState,
    rules: TruncationRules,
    removed: Removed,
) -> Result<Offset, TruncationError> {
    let checkpoint = match PartitionCheckpoint::read(dir)? {
        Ok(checkpoint) => Some(checkpoint),
        // There is no recovery point to lower: recovery will scan the whole log.
        Err(CheckpointDamage::Missing) => None,
        Err(damage) => {
            let path = dir.to_owned();
            return Err(TruncationError::Checkpoint { path, damage });
        }
    };
    let mut files = PartitionFiles::among(dir, known.tail.as_deref().unwrap_or_default())?;
    if files.segments.range(..=to).next().is_none() {
        swap::finish_interrupted(dir)?;
        let all = Vec::from_iter(PartitionFiles::list_names(dir)?.segments.into_keys());
        let holding = all.partition_point(|base| *base <= to).saturating_sub(1);
        files = PartitionFiles::among(dir, &all[holding..])?;
    }
    let log_start_offset = checkpoint.map_or(Offset::ZERO, |it| it.log_start_offset);
    if files.segments.is_empty() {
        // Nothing was ever appended.
        return Ok(to);
    }
    let holding = files.segments.range(..=to).next_back();
    let Some((&segment, _)) = holding.filter(|_| to >= log_start_offset) else {
        return Err(TruncationError::BelowStart {
            path: dir.to_owned(),
            to,
            log_start_offset,
        });
    };

    let first_dirty = cleaner::checkpoint::read(dir)?;
    // Only a segment below the checkpointed high watermark can have been compacted, because the log cleaner first checkpoints the high
    // watermark, and then compacts only below it.
    let committed_end = checkpoint.and_then(|it| {
        let next = files
            .segments
            .range(segment.plus(1)..)
            .next()
            .map_or(it.recovery_point.segment, |(base_offset, _)| *base_offset);
        (segment < next && next <= it.high_watermark.offset).then_some(next)
    });
    let may_have_gaps = match committed_end.filter(|_| to > segment) {
        None => false,
        Some(_) if rules.is_compacted || first_dirty.is_some() => true,
        Some(end) => has_compaction_gaps(&log_path(dir, segment), segment..end)?,
    };
    let to = if may_have_gaps { segment } else { to };
    let point = checkpoint.map(|it| it.recovery_point);
    let end_at =
        |files: &PartitionFiles, segment: Offset, to: Offset| -> Result<End, TruncationError> {
            let indexes = saved_indexes_below(dir, files, point, segment, to, rules)?;
            find_end(dir, files.segments[&segment], to, indexes)
        };
    let mut end = end_at(&files, segment, to)?;
    let transactions = producers.transactions_mut();
    if transactions.can_undo_from(end.mark.offset) {
        transactions.undo_from(end.mark.offset);
    } else if !transactions.is_empty() {
        files = PartitionFiles::list(dir)?;
        let may_lack_markers = rules.is_compacted || first_dirty.is_some();
        let rewound = rewind(
            dir,
            &files,
            log_start_offset..end.mark.offset,
            may_lack_markers,
        )?;
        if rewound.end < end.mark.offset {
            if let Some(verified_from) = rules.verified_from
                && rewound.end.max(log_start_offset) < verified_from
            {
                return Err(TruncationError::BelowVerified {
                    path: dir.to_owned(),
                    to: rewound.end,
                    verified_from,
                });
            }
            end = end_at(&files, rewound.end, rewound.end)?;
        }
        transactions.replace_with(rewound.state, rewound.end);
    }
    let segment = end.mark.segment;
    let end_offset = end.mark.offset;
    // A link needs no space, unlike a copy. The linked file is then replaced, and not truncated.
    let is_linked = removed == Removed::SetAside && end.mark.position == FilePosition::ZERO;
    if is_linked {
        link_aside(dir, &files, segment)?;
    } else if removed == Removed::SetAside {
        let path = log_path(dir, segment);
        SetAside::of_partition(dir).copy_tail(&path, end.mark.position, SET_ASIDE_REASON)?;
        link_aside(dir, &files, segment.plus(1))?;
    }
    if known.table_point.is_none_or(|point| point > end_offset) {
        segment_table::remove(dir)?;
    }
    create_empty(&dir.join(IN_PROGRESS_FILE))?;
    let mut epochs = LeaderEpochs::read(dir)?.and_then(Result::ok);
    let are_epochs_truncated = epochs
        .as_mut()
        .is_some_and(|it| it.truncate_from_end(end_offset));
    if let Some(checkpoint) = checkpoint
        && checkpoint.recovery_point.offset > end_offset
    {
        if !Planted::TruncationKeepsProducers.is_here() {
            producers
                .truncate_from_end(end_offset, &first_lost(dir, &files, end.mark, &producers)?);
        }
        let latest = epochs.as_ref().and_then(LeaderEpochs::latest);
        let epoch = latest.map_or(LeaderEpoch::UNKNOWN, |it| it.epoch);
        lower_point(dir, checkpoint, &end, epoch, &producers)?;
        partition_files::remove_producers(dir, checkpoint.recovery_point.offset)?;
    }
    if let Some(epochs) = epochs.filter(|_| are_epochs_truncated) {
        or_remove(epochs.write(dir), dir, LEADER_EPOCHS_FILE)?;
    }

    if matches!(first_dirty, Some(Ok(offset)) if offset > end_offset) {
        or_remove(
            cleaner::checkpoint::write(dir, end_offset),
            dir,
            CLEANER_CHECKPOINT_FILE,
        )?;
    }

    for (&base_offset, _) in files.segments.range(segment.plus(1)..).rev() {
        roll_snapshot::remove(dir, base_offset)?;
        partition_files::remove_segment(dir, base_offset)?;
        dir::sync_dir(dir)?;
    }
    if is_linked {
        atomic_file::replace(&log_path(dir, segment), &[])?;
    } else {
        truncate_file(&log_path(dir, segment), end.mark.position)?;
    }
    atomic_file::remove(&dir.join(spare_file()))?;
    atomic_file::remove(&dir.join(IN_PROGRESS_FILE))?;
    // If the truncation went below the log start offset, the log is empty and continues at its start offset.
    Ok(end_offset.max(log_start_offset))
}

/// Keeps the segments whose base offset is `from` or later in `__set_aside/`. The caller then removes them from the log. Does blocking I/O.
pub fn set_segments_aside(dir: &Path, from: Offset) -> Result<(), TruncationError> {
    link_aside(dir, &PartitionFiles::list_names(dir)?, from)
}

fn link_aside(dir: &Path, files: &PartitionFiles, from: Offset) -> Result<(), TruncationError> {
    let place = SetAside::of_partition(dir);
    for (&base_offset, _) in files.segments.range(from..) {
        place.link_file(&log_path(dir, base_offset), SET_ASIDE_REASON)?;
    }
    Ok(())
}

/// Empties the log in `dir`, which then starts at `at`. If this is interrupted, a prefix of the old log remains. Does blocking I/O.
pub fn start_over(
    dir: &Path,
    partition: TopicPartition,
    at: Offset,
) -> Result<Offset, TruncationError> {
    if remove_log(dir)?.has_local_start {
        atomic_file::remove(&dir.join(LOCAL_START_FILE))?;
        dir::sync_dir(dir)?;
    }
    let recovery_point = RecoveryPoint::segment_start(at, LeaderEpoch::UNKNOWN);
    PartitionCheckpoint {
        partition,
        log_start_offset: at,
        recovery_point,
        high_watermark: recovery_point.mark(),
    }
    .write(dir)?;
    atomic_file::remove(&dir.join(IN_PROGRESS_FILE))?;
    Ok(at)
}

/// Empties the tiered log in `dir`. The log then continues from `start`, which has the local start offset and the leader epochs and producer
/// state at that offset. If this is interrupted, the log is a prefix of what it was, or has been reset. Does blocking I/O.
pub fn reset(dir: &Path, start: &LocalStart) -> Result<Offset, TruncationError> {
    remove_log(dir)?;
    start.write(dir)?;
    atomic_file::remove(&dir.join(IN_PROGRESS_FILE))?;
    Ok(start.offset)
}

/// Removes all local records of a tiered log, but keeps `local-start.checkpoint`, which describes the records that are only in the remote store.
/// If that file is missing or damaged, or describes no record from `log_start` on, the log starts over at offset 0. Does blocking I/O.
pub fn remove_local_records(
    dir: &Path,
    partition: TopicPartition,
    log_start: Offset,
) -> Result<Offset, TruncationError> {
    match LocalStart::read_intact(dir, &PartitionFiles::list_names(dir)?)? {
        Some(start) if log_start < start.offset => reset(dir, &LocalStart { log_start, ..start }),
        _ => start_over(dir, partition, Offset::ZERO),
    }
}

/// Removes the checkpoints and then the segments, last one first. Returns the files that were there.
fn remove_log(dir: &Path) -> Result<PartitionFiles, FileError> {
    swap::finish_interrupted(dir)?;
    segment_table::remove(dir)?;
    for name in [CHECKPOINT_FILE, LEADER_EPOCHS_FILE, CLEANER_CHECKPOINT_FILE] {
        atomic_file::remove(&dir.join(name))?;
    }
    create_empty(&dir.join(IN_PROGRESS_FILE))?;
    dir::sync_dir(dir)?;
    let files = PartitionFiles::list_names(dir)?;
    for &base_offset in files.segments.keys().rev() {
        partition_files::remove_segment(dir, base_offset)?;
        dir::sync_dir(dir)?;
    }
    roll_snapshot::remove_unless(dir, &files, |_| false)?;
    Ok(files)
}

/// Syncs the changes of an interrupted truncation. Otherwise a power loss could bring old batches back among new batches.
pub(super) fn settle_interrupted(dir: &Path) -> Result<(), FileError> {
    let path = dir.join(IN_PROGRESS_FILE);
    if fs::try_exists(&path).map_err(FileError::of("look up", &path))? {
        dir::sync_file_system(dir)?;
        atomic_file::remove(&path)?;
    }
    Ok(())
}

fn create_empty(path: &Path) -> Result<(), FileError> {
    let created = fault_point::growth(|| File::create(path));
    created.map(drop).map_err(FileError::of("create", path))
}

/// The indexes of `segment` up to their last entry below `to`. They are empty if no checkpoint covers the index files.
fn saved_indexes_below(
    dir: &Path,
    files: &PartitionFiles,
    point: Option<RecoveryPoint>,
    segment: Offset,
    to: Offset,
    rules: TruncationRules,
) -> Result<IndexBuilder, FileError> {
    let interval_bytes = rules.index_interval_bytes;
    let saved = match point {
        Some(point) if point.segment == segment => {
            let end = SegmentEnd {
                position: point.position,
                offset: point.offset,
            };
            index_files::load_saved(dir, segment, point.index_lengths, end)?.ok()
        }
        Some(point) if point.segment > segment => {
            let next = files.segments.range(segment.plus(1)..).next();
            let end = SegmentEnd {
                position: FilePosition(files.segments[&segment]),
                offset: next.map_or(point.segment, |(base_offset, _)| *base_offset),
            };
            index_files::load_sealed(dir, segment, end, interval_bytes)?.ok()
        }
        Some(_) | None => None,
    };
    let Some((offsets, times)) = saved else {
        return Ok(IndexBuilder::new(segment, interval_bytes));
    };
    Ok(IndexBuilder::resume(offsets, times, None, interval_bytes).below(to))
}

/// Finds the new log end in the segment that `indexes` belong to: the end of the last batch that lies wholly below `to`.
fn find_end(
    dir: &Path,
    size_bytes: u64,
    to: Offset,
    mut indexes: IndexBuilder,
) -> Result<End, TruncationError> {
    let (saved, floor) = (indexes.lengths(), indexes.offsets().last());
    let mut mark = LogMark::segment_start(indexes.base_offset());
    mark.position = floor.map_or(FilePosition::ZERO, |it| it.position);
    let path = log_path(dir, mark.segment);
    let file = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
    while mark.offset < to && mark.position.0 < size_bytes {
        let position = mark.position;

        // Check each header for plausibility: no checksum covers an index or a base offset, and a wrong end would lose acknowledged records.
        let fits = |header: &RecordBatchHeader| {
            header.base_offset >= mark.offset
                && header.last_offset_delta >= 0
                && position.0 + header.size_bytes() as u64 <= size_bytes
                && floor
                    .is_none_or(|it| it.position != position || it.offset == header.last_offset())
        };
        let Some(header) = header_at(&file, &path, position)?.filter(fits) else {
            return Err(TruncationError::NoBatch { path, position });
        };
        if header.next_offset() > to {
            break;
        }
        indexes.on_batch(header.last_offset(), header.newest_record(), position);
        mark.position = position.plus(header.size_bytes() as u64);
        mark.offset = header.next_offset();
    }
    Ok(End {
        mark,
        are_indexes_saved: indexes.lengths() == saved,
        indexes,
    })
}

/// For each producer in `producers`, finds the first batch that a truncation to `end` removes.
fn first_lost(
    dir: &Path,
    files: &PartitionFiles,
    end: LogMark,
    producers: &ProducerState,
) -> Result<FxHashMap<ProducerId, ProducerBatch>, FileError> {
    let known = producers.last_offsets();
    let mut first_lost = FxHashMap::default();
    let mut position = end.position;
    for (&segment, _) in files.segments.range(end.segment..) {
        let path = log_path(dir, segment);
        let file = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
        while let Some(header) = header_at(&file, &path, position)? {
            if let Some(batch) = stored_batches::sequences_of(&header)
                .filter(|it| known.contains_key(&it.producer_id))
            {
                first_lost.entry(batch.producer_id).or_insert(batch);
            }
            position = position.plus(header.size_bytes() as u64);
        }
        position = FilePosition::ZERO;
    }
    Ok(first_lost)
}

/// Reads the batch header at `position`. Returns `None` at the end of the file, in preallocated space, or if the bytes are damaged.
fn header_at(
    file: &File,
    path: &Path,
    position: FilePosition,
) -> Result<Option<RecordBatchHeader>, FileError> {
    let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
    match file.read_exact_at(&mut bytes, position.0) {
        Ok(()) => Ok(RecordBatchHeader::from_array(&bytes).ok()),
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(FileError::of("read", path)(error)),
    }
}

/// Removes the file if writing it failed on a full disk. Recovery can rebuild its contents by scanning the whole log.
fn or_remove(written: Result<(), FileError>, dir: &Path, name: &str) -> Result<(), FileError> {
    match written {
        Err(error) if error.is_disk_full() => {
            atomic_file::remove(&dir.join(name))?;
            dir::sync_dir(dir)
        }
        written => written,
    }
}

/// Lowers the recovery point to the new end. Recovery would wrongly trust the old point once the log had grown past it again.
fn lower_point(
    dir: &Path,
    checkpoint: PartitionCheckpoint,
    end: &End,
    leader_epoch: LeaderEpoch,
    producers: &ProducerState,
) -> Result<(), FileError> {
    let LogMark {
        segment,
        position,
        offset,
    } = end.mark;
    if !end.are_indexes_saved {
        // Remove the index files instead of rewriting them. If a crash kept the old recovery point, rewritten files would lack entries below
        // that point, yet look complete. Missing files are rebuilt with either recovery point.
        partition_files::remove_indexes(dir, segment)?;
        dir::sync_dir(dir)?;
    }
    let producer_count = producers.snapshot_count();
    if producer_count > 0 {
        let written =
            producer_snapshot::write(dir, offset, &producer_snapshot::encode(producers, offset));
        let name = SegmentFileName::new(offset, SegmentFileKind::Producers);
        or_remove(written, dir, &name.to_string())?;
    }
    let index_lengths = end.indexes.lengths();
    let lowered = PartitionCheckpoint {
        recovery_point: RecoveryPoint {
            offset,
            segment,
            position,
            leader_epoch,
            index_lengths,
            latest: end.indexes.latest(),
            producer_count,
        },
        high_watermark: checkpoint.high_watermark.at_most(end.mark),
        ..checkpoint
    };
    match lowered.write(dir) {
        Err(error) if error.is_disk_full() => lowered.overwrite(dir)?,
        written => written?,
    }
    if end.are_indexes_saved {
        IndexTail::of(&end.indexes, index_lengths).write(dir)
    } else {
        let indexes = IndexTail::of(&end.indexes, IndexLengths::default());
        indexes.write_if_there_is_space(dir).map(drop)
    }
}

pub(super) fn truncate_file(path: &Path, end: FilePosition) -> Result<(), FileError> {
    let file = bad_sectors::open_with(File::options().write(true), path);
    let file = file.map_err(FileError::of("open", path))?;
    fault_point::change(|| file.set_len(end.0)).map_err(FileError::of("truncate", path))?;
    fault_point::change(|| file.sync_all()).map_err(FileError::of(SYNC_LOG, path))
}
