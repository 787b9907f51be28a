//! Holds both indexes of a sealed segment, for lookups by readers.

use std::path::{Path, PathBuf};

use crate::directory::partition_files;
use crate::segment::segment_name::log_path;
use corelog_base::model::{FilePosition, Offset, TimestampMs};
use corelog_io::fs;

use super::index_builder::{IndexBuilder, IndexLengths};
use super::index_files::{self, IndexTail};
use super::offset_index::{OFFSET_INDEX_ENTRY_BYTES, OffsetIndex, OffsetIndexEntry, SegmentEnd};
use super::time_index::{TIME_INDEX_ENTRY_BYTES, TimeIndex};
use corelog_io::file_error::FileError;

/// The minimum distance in the segment between two entries of the sparser index copy that `thinned` makes to save memory.
const THINNED_INTERVAL_BYTES: u64 = 64 * 1024;

#[derive(Clone, Debug)]
pub struct SegmentIndexes {
    offsets: OffsetIndex,
    times: TimeIndex,
}

impl SegmentIndexes {
    /// Loads the indexes from their files, or rebuilds them from the segment if the files are missing or damaged. Also returns whether the
    /// files now hold the indexes. Does blocking I/O.
    pub fn load(
        directory: &Path,
        base_offset: Offset,
        end: SegmentEnd,
        interval_bytes: u64,
    ) -> Result<(Self, bool), FileError> {
        let segment = log_path(directory, base_offset);
        let size_bytes = fs::metadata(&segment)
            .map_err(FileError::of("look up", &segment))?
            .size_bytes();
        let is_resized = size_bytes != end.position.0;
        if is_resized {
            tracing::error!(path = %segment.display(), size_bytes, expected_bytes = end.position.0, "a segment's file has changed its size; the next start checks it");
        } else {
            match index_files::load_sealed(directory, base_offset, end, interval_bytes)? {
                Ok((offsets, times)) => return Ok((Self { offsets, times }, true)),
                Err(damage) => {
                    let path: PathBuf = directory.join(format!("{:020}.index", base_offset.0));
                    tracing::warn!(path = %path.display(), reason = %damage, "rebuilding an index");
                }
            }
        }
        let rebuilt =
            index_files::rebuild_sealed_with(directory, base_offset, end, interval_bytes, false)?;
        let is_damaged = is_resized || rebuilt.scanned.next_offset < end.offset;
        if is_damaged {
            // A start trusts the segment table only for segments that have indexes. These count as stored, so that nothing stores them.
            partition_files::remove_indexes(directory, base_offset)?;
        }
        Ok((Self::from(rebuilt.indexes), is_damaged || rebuilt.is_stored))
    }

    /// All entries, encoded for the index files.
    pub fn to_files(&self) -> IndexTail {
        IndexTail::of_both(&self.offsets, &self.times, IndexLengths::default())
    }

    #[cfg(test)]
    pub(crate) fn of_both(offsets: OffsetIndex, times: TimeIndex) -> Self {
        Self { offsets, times }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.offsets.len() * OFFSET_INDEX_ENTRY_BYTES + self.times.len() * TIME_INDEX_ENTRY_BYTES
    }

    /// Returns a sparser copy of the indexes, to save memory. A lookup in it starts at most a few `THINNED_INTERVAL_BYTES` earlier in the
    /// segment. The copy is for lookups only, and must never be written to the index files.
    pub(crate) fn thinned(&self) -> Self {
        let mut offsets = OffsetIndex::new(self.offsets.base_offset());
        let mut next_position = THINNED_INTERVAL_BYTES;
        for entry in self.offsets.iter() {
            if entry.position.0 >= next_position {
                offsets.append(entry);
                next_position = entry.position.0 + THINNED_INTERVAL_BYTES;
            }
        }
        let mut times = TimeIndex::new(self.times.base_offset());
        let mut floors = offsets.iter().peekable();
        for entry in self.times.iter() {
            let passed =
                std::iter::from_fn(|| floors.next_if(|floor| floor.offset <= entry.offset));
            if passed.count() > 0 {
                times.append_if_later(entry);
            }
        }
        drop(floors);
        Self { offsets, times }
    }

    /// The position from which to scan forward to find `offset`.
    pub fn floor(&self, offset: Offset) -> FilePosition {
        self.floor_entry(offset).position
    }

    pub fn offsets(&self) -> &OffsetIndex {
        &self.offsets
    }

    pub fn floor_entry(&self, offset: Offset) -> OffsetIndexEntry {
        self.offsets.lookup(offset)
    }

    /// The offset from which to read forward to find the first record at or after `timestamp`.
    pub fn floor_by_time(&self, timestamp: TimestampMs) -> Offset {
        floor_by_time(&self.times, timestamp)
    }
}

impl From<IndexBuilder> for SegmentIndexes {
    fn from(builder: IndexBuilder) -> Self {
        let (offsets, times) = builder.into_indexes();
        Self { offsets, times }
    }
}

/// See [`SegmentIndexes::floor_by_time`].
pub fn floor_by_time(times: &TimeIndex, timestamp: TimestampMs) -> Offset {
    // Look up `timestamp - 1`: an entry with exactly `timestamp` could skip earlier records that have the same timestamp.
    let before = TimestampMs(timestamp.0.saturating_sub(1));
    times
        .lookup(before)
        .map_or(times.base_offset(), |entry| entry.offset)
}
