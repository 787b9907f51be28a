use std::path::Path;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_io::fs::File;
use corelog_io::{atomic_file, bad_sectors};

use super::index_builder::{IndexBuilder, IndexLengths};
use super::offset_index::{IndexDamage, OFFSET_INDEX_ENTRY_BYTES, OffsetIndex, SegmentEnd};
use super::time_index::{TIME_INDEX_ENTRY_BYTES, TimeIndex, TimeIndexEntry};
use crate::directory::partition_files;
use crate::recovery::scan::{ScanEnd, ScanStart};
use crate::recovery::sealed_scan::scan_sealed;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_io::fault_point;
use corelog_io::file_error::FileError;

/// The entries of a segment's indexes that are not in the index files yet. The partition's shard captures them in one event-loop
/// iteration, and a blocking thread writes them.
#[derive(Clone, Debug)]
pub struct IndexTail {
    base_offset: Offset,
    saved: IndexLengths,
    offsets: Vec<u8>,
    times: Vec<u8>,
}

impl IndexTail {
    pub fn of(builder: &IndexBuilder, saved: IndexLengths) -> Self {
        Self {
            saved,
            ..Self::of_both(builder.offsets(), builder.times(), builder.in_memory(saved))
        }
    }

    pub fn of_both(offsets: &OffsetIndex, times: &TimeIndex, saved: IndexLengths) -> Self {
        Self {
            base_offset: offsets.base_offset(),
            saved,
            offsets: offsets.encode_from(saved.offset_entries as usize),
            times: times.encode_from(saved.time_entries as usize),
        }
    }

    /// Appends the captured entries to both index files, drops anything after them, and syncs the files. A new file survives a power loss only
    /// once its directory is synced, which the following checkpoint does.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        self.write_with_suffix(dir, "")
    }

    /// Writes both files as [`write`](Self::write) does. On a full disk it removes both, because a partial index would look complete, whereas
    /// a missing index is rebuilt from the log. Returns whether the files were written.
    pub fn write_if_there_is_space(&self, dir: &Path) -> Result<bool, FileError> {
        match self.write(dir) {
            Err(error) if error.is_disk_full() => {
                partition_files::remove_indexes(dir, self.base_offset)?;
                Ok(false)
            }
            written => written.map(|()| true),
        }
    }

    /// Like [`write`](Self::write), but appends `suffix` to the file names.
    pub fn write_with_suffix(&self, dir: &Path, suffix: &str) -> Result<(), FileError> {
        let path = |kind| {
            let name = SegmentFileName::new(self.base_offset, kind);
            dir.join(format!("{name}{suffix}"))
        };
        let offsets_at = u64::from(self.saved.offset_entries) * OFFSET_INDEX_ENTRY_BYTES as u64;
        let times_at = u64::from(self.saved.time_entries) * TIME_INDEX_ENTRY_BYTES as u64;
        write_end(
            &path(SegmentFileKind::OffsetIndex),
            offsets_at,
            &self.offsets,
        )?;
        write_end(&path(SegmentFileKind::TimeIndex), times_at, &self.times)
    }
}

/// Loads the first entries of both index files, as many as the partition's checkpoint counts (`saved`). Any later entries are ignored.
pub fn load_saved(
    dir: &Path,
    base_offset: Offset,
    saved: IndexLengths,
    end: SegmentEnd,
) -> Result<Result<(OffsetIndex, TimeIndex), IndexDamage>, FileError> {
    let kinds = [
        (
            SegmentFileKind::OffsetIndex,
            saved.offset_entries,
            OFFSET_INDEX_ENTRY_BYTES,
        ),
        (
            SegmentFileKind::TimeIndex,
            saved.time_entries,
            TIME_INDEX_ENTRY_BYTES,
        ),
    ];
    let mut files = [Vec::new(), Vec::new()];
    for ((kind, entries, entry_bytes), file) in kinds.into_iter().zip(&mut files) {
        let size_bytes = entries as usize * entry_bytes;
        if size_bytes > 0 {
            *file = bad_sectors::read(&path(dir, base_offset, kind), size_bytes as u64)?
                .unwrap_or_default();
            if file.len() < size_bytes {
                return Ok(Err(IndexDamage::TooShort {
                    size_bytes: file.len(),
                    expected_bytes: size_bytes,
                }));
            }
            file.truncate(size_bytes);
        }
    }
    let [offsets, times] = files;
    Ok(OffsetIndex::decode(base_offset, &offsets, end)
        .and_then(|offsets| Ok((offsets, TimeIndex::decode(base_offset, &times, end)?))))
}

/// The startup check of a sealed segment's indexes, which does not read them in full: both files must exist and end plausibly. Returns
/// the segment's largest timestamp.
pub fn check_ends(
    dir: &Path,
    base_offset: Offset,
    end: SegmentEnd,
) -> Result<Result<Option<TimeIndexEntry>, IndexDamage>, FileError> {
    let offsets = last_entry::<OFFSET_INDEX_ENTRY_BYTES>(&path(
        dir,
        base_offset,
        SegmentFileKind::OffsetIndex,
    ))?;
    let times =
        last_entry::<TIME_INDEX_ENTRY_BYTES>(&path(dir, base_offset, SegmentFileKind::TimeIndex))?;
    let last = (|| {
        OffsetIndex::decode(base_offset, &offsets?, end)?;
        Ok(TimeIndex::decode(base_offset, &times?, end)?.last())
    })();
    // An empty time index is valid only if no record has a timestamp. If it were wrongly accepted, every lookup by time would skip the segment.
    if last == Ok(None) && first_batch_has_timestamp(dir, base_offset)? {
        return Ok(Err(IndexDamage::EndLost));
    }
    Ok(last)
}

/// Whether a sealed segment's last batch ends before `end.offset`, as when the next segment is
/// missing. `latest` comes from [`check_ends`], and usually saves reading the segment.
/// False if the last batch cannot be found: other checks find damage in the segment itself.
pub(crate) fn ends_early(
    dir: &Path,
    base_offset: Offset,
    end: SegmentEnd,
    latest: Option<TimeIndexEntry>,
) -> Result<bool, FileError> {
    /// The most batches after the last index entry that are read. The default interval has 68.
    const UNINDEXED_BATCHES_MAX: usize = 1024;

    if latest.is_some_and(|latest| latest.offset.0 + 1 == end.offset.0) {
        return Ok(false);
    }
    let index_path = path(dir, base_offset, SegmentFileKind::OffsetIndex);
    let indexed = last_entry::<OFFSET_INDEX_ENTRY_BYTES>(&index_path)?
        .and_then(|entry| OffsetIndex::decode(base_offset, &entry, end));
    let indexed = indexed.ok().and_then(|index| index.last());
    let mut position = indexed.map_or(FilePosition::ZERO, |entry| entry.position);
    let path = path(dir, base_offset, SegmentFileKind::Log);
    let log = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
    for _ in 0..UNINDEXED_BATCHES_MAX {
        let Some(header) = header_at(&log, position).map_err(FileError::of("read", &path))? else {
            break;
        };
        position = position.plus(header.size_bytes() as u64);
        if position == end.position {
            return Ok(header.next_offset() < end.offset);
        }
    }
    Ok(false)
}

/// `None` if the file has no valid batch header there.
fn header_at(log: &File, position: FilePosition) -> std::io::Result<Option<RecordBatchHeader>> {
    let mut header = [0; RECORD_BATCH_HEADER_BYTES];
    match log.read_exact_at(&mut header, position.0) {
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| RecordBatchHeader::from_array(&header).ok()),
    }
}

/// Whether the segment's first batch has a timestamp. Also false if no batch can be read: other checks find damage in the segment itself.
fn first_batch_has_timestamp(dir: &Path, base_offset: Offset) -> Result<bool, FileError> {
    let path = path(dir, base_offset, SegmentFileKind::Log);
    let log = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
    let first = header_at(&log, FilePosition::ZERO).map_err(FileError::of("read", &path))?;
    Ok(first.is_some_and(|header| header.newest_record() > TimestampMs::NONE))
}

/// Loads both indexes of a sealed segment in full, and checks their order. Also detects an index file that has lost its end: the last entry
/// must point to a batch, and no later batch may be due an entry. An index built with a longer `index.interval.bytes` may fail this check
/// too, and is then rebuilt.
pub fn load_sealed(
    dir: &Path,
    base_offset: Offset,
    end: SegmentEnd,
    interval_bytes: u64,
) -> Result<Result<(OffsetIndex, TimeIndex), IndexDamage>, FileError> {
    let log_path = path(dir, base_offset, SegmentFileKind::Log);
    let log = bad_sectors::open(&log_path).map_err(FileError::of("open", &log_path))?;
    // No batch is smaller than its header, and each has at most one entry.
    let entries_max = end.position.0 / RECORD_BATCH_HEADER_BYTES as u64 + 1;
    let read = |kind, entry_bytes: usize| {
        let file = bad_sectors::read(
            &path(dir, base_offset, kind),
            entries_max * entry_bytes as u64,
        )?;
        Ok(file.ok_or(IndexDamage::Missing))
    };
    let offsets = read(SegmentFileKind::OffsetIndex, OFFSET_INDEX_ENTRY_BYTES)?;
    let times = read(SegmentFileKind::TimeIndex, TIME_INDEX_ENTRY_BYTES)?;
    let decoded = (|| {
        let offsets = OffsetIndex::decode(base_offset, &offsets?, end)?;
        Ok((offsets, TimeIndex::decode(base_offset, &times?, end)?))
    })();
    let (offsets, times) = match decoded {
        Ok(indexes) => indexes,
        Err(damage) => return Ok(Err(damage)),
    };
    let checked = check_last_entry(&log, end.position.0, &offsets, &times, interval_bytes);
    Ok(checked
        .map_err(FileError::of("read", &log_path))?
        .map(|()| (offsets, times)))
}

/// Both indexes of a sealed segment, made from its batches.
pub struct Rebuilt {
    pub indexes: IndexBuilder,
    /// Where the scan of the batches stopped. If that is before the segment's end, the segment is damaged there, and the rest is not indexed.
    pub scanned: ScanEnd,
    /// Whether the indexes were written to their files. On a full disk they are only in memory.
    pub is_stored: bool,
}

/// Rebuilds both indexes of a sealed segment from its batches, and writes them if the disk has space.
pub fn rebuild_sealed(
    dir: &Path,
    base_offset: Offset,
    end: SegmentEnd,
    interval_bytes: u64,
) -> Result<Rebuilt, FileError> {
    rebuild_sealed_with(dir, base_offset, end, interval_bytes, true)
}

/// Like [`rebuild_sealed`]. If `stores_damaged` is false, a damaged segment gets no index files, so the next start finds the damage again.
pub(crate) fn rebuild_sealed_with(
    dir: &Path,
    base_offset: Offset,
    end: SegmentEnd,
    interval_bytes: u64,
    stores_damaged: bool,
) -> Result<Rebuilt, FileError> {
    let log_path = path(dir, base_offset, SegmentFileKind::Log);
    let mut builder = IndexBuilder::new(base_offset, interval_bytes);
    let start = ScanStart::of_segment(base_offset, LeaderEpoch::UNKNOWN);
    let scanned = scan_sealed(&log_path, start, end.offset, |header, position| {
        builder.on_batch(header.last_offset(), header.newest_record(), position);
    })?;
    builder.seal();
    let tail = IndexTail::of(&builder, IndexLengths::default());
    let is_intact = scanned.next_offset >= end.offset;
    Ok(Rebuilt {
        is_stored: (is_intact || stores_damaged) && tail.write_if_there_is_space(dir)?,
        indexes: builder,
        scanned,
    })
}

fn check_last_entry(
    log: &File,
    segment_bytes: u64,
    offsets: &OffsetIndex,
    times: &TimeIndex,
    interval_bytes: u64,
) -> std::io::Result<Result<(), IndexDamage>> {
    let indexed = offsets
        .last()
        .map_or(FilePosition::ZERO, |entry| entry.position);
    let mut position = indexed;
    while position.0 < segment_bytes && position.0 - indexed.0 <= interval_bytes {
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        if segment_bytes - position.0 < header.len() as u64 {
            return Ok(Err(IndexDamage::NoBatch { position }));
        }
        log.read_exact_at(&mut header, position.0)?;
        let Ok(header) = RecordBatchHeader::from_array(&header) else {
            return Ok(Err(IndexDamage::NoBatch { position }));
        };
        let names_another = position == indexed
            && offsets
                .last()
                .is_some_and(|last| last.offset != header.last_offset());
        if names_another {
            return Ok(Err(IndexDamage::NoBatch { position }));
        }
        // In a sealed segment, the time index's last entry has the largest timestamp. A batch with a later one means that the index lost entries.
        if header.newest_record()
            > times
                .last()
                .map_or(TimestampMs::NONE, |latest| latest.timestamp)
        {
            return Ok(Err(IndexDamage::EndLost));
        }
        position = position.plus(header.size_bytes() as u64);
    }
    Ok(if position.0 < segment_bytes {
        Err(IndexDamage::EndLost)
    } else {
        Ok(())
    })
}

/// The bytes of the file's last entry, or no bytes if the file is empty.
fn last_entry<const ENTRY_BYTES: usize>(
    path: &Path,
) -> Result<Result<Vec<u8>, IndexDamage>, FileError> {
    let file = match bad_sectors::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Ok(Err(IndexDamage::Missing));
        }
        opened => opened.map_err(FileError::of("open", path))?,
    };
    let size_bytes = file
        .metadata()
        .map_err(FileError::of("look up", path))?
        .size_bytes();
    if !size_bytes.is_multiple_of(ENTRY_BYTES as u64) {
        return Ok(Err(IndexDamage::Length {
            size_bytes: size_bytes as usize,
            entry_bytes: ENTRY_BYTES,
        }));
    }
    let Some(at) = size_bytes.checked_sub(ENTRY_BYTES as u64) else {
        return Ok(Ok(Vec::new()));
    };
    let mut entry = vec![0; ENTRY_BYTES];
    file.read_exact_at(&mut entry, at)
        .map_err(FileError::of("read", path))?;
    Ok(Ok(entry))
}

/// A disk may fail to rewrite a bad sector. A new file then gets other sectors.
fn write_end(path: &Path, at: u64, bytes: &[u8]) -> Result<(), FileError> {
    match write_end_in_place(path, at, bytes) {
        Err(error) if at == 0 && error.is_device_error() && bad_sectors::is_unreadable(path) => {
            atomic_file::replace(path, bytes).map_err(|_| error)
        }
        written => written,
    }
}

fn write_end_in_place(path: &Path, at: u64, bytes: &[u8]) -> Result<(), FileError> {
    let mut options = File::options();
    options.create(true).write(true);
    let file = fault_point::growth(|| bad_sectors::open_with(&options, path))
        .map_err(FileError::of("open", path))?;
    // The first `at` bytes are synced already. A quiet partition often has no new entry.
    let found = file.metadata().map_err(FileError::of("read", path))?;
    if bytes.is_empty() && at > 0 && found.size_bytes() == at {
        return Ok(());
    }
    fault_point::write_all_at(&file, bytes, at).map_err(FileError::of("write", path))?;
    fault_point::change(|| file.set_len(at + bytes.len() as u64))
        .map_err(FileError::of("truncate", path))?;
    fault_point::change(|| file.sync_all()).map_err(FileError::of("sync", path))
}

fn path(dir: &Path, base_offset: Offset, kind: SegmentFileKind) -> std::path::PathBuf {
    dir.join(SegmentFileName::new(base_offset, kind).to_string())
}
