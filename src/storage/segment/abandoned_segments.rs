//! Handles abandoned segments: empty segment files in the middle of a log. Such a file was created by a roll that failed, after which the
//! log continued in the previous segment. Older versions left these files when the disk was full.
//!
//! ```text
//! 30.log   30 ......... 79 | 80 ......... 95      the log continued here
//! 80.log                     (empty, or zeros)    abandoned
//! 96.log                                     96 ...
//! ```
//!
//! If recovery treated `80.log` as a real segment, it would end `30.log` at offset 80 and truncate the records from there on.

use std::io;
use std::path::{Path, PathBuf};

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, Offset};
use corelog_io::bad_sectors;
use corelog_io::fs;

use super::segment_name::{SegmentFileKind, SegmentFileName};
use crate::checkpoint::RecoveryPoint;
use crate::directory::partition_files::PartitionFiles;
use crate::recovery::scan::{ScanStart, scan_cleaned_file};
use corelog_io::file_error::FileError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbandonedSegment {
    pub base_offset: Offset,
    /// The segment in which the log continued.
    pub within: Offset,
}

impl AbandonedSegment {
    /// Finds the abandoned segments. This is cheap if there are none: a segment with index entries costs only a lookup of the index's length.
    /// The segments below `real_below` are known to be real, and cost nothing.
    pub fn find(
        dir: &Path,
        files: &PartitionFiles,
        point: Option<&RecoveryPoint>,
        real_below: Offset,
    ) -> Result<Vec<Self>, FileError> {
        let mut found = Vec::new();
        let mut before: Option<PreviousSegment> = None;
        for (&base_offset, &size_bytes) in &files.segments {
            // A segment that holds the recovery point is not abandoned, because the log has reached it.
            let is_reached = point.is_some_and(|point| point.segment == base_offset);
            if let Some(before) = &mut before
                && !is_reached
                && base_offset >= real_below
                && !has_index(dir, base_offset)?
                && holds_nothing(dir, base_offset, size_bytes)?
                && before.extends_beyond(dir, base_offset, point)?
            {
                let within = before.segment;
                found.push(Self {
                    base_offset,
                    within,
                });
                continue;
            }
            before = Some(PreviousSegment {
                segment: base_offset,
                size_bytes,
                end: None,
            });
        }
        Ok(found)
    }
}

/// The last real segment before the candidate that is being checked.
struct PreviousSegment {
    segment: Offset,
    size_bytes: u64,
    /// The offset after the segment's last batch. `None` until it is first needed.
    end: Option<Offset>,
}

impl PreviousSegment {
    /// Whether the segment's batches extend beyond `offset`.
    fn extends_beyond(
        &mut self,
        dir: &Path,
        offset: Offset,
        point: Option<&RecoveryPoint>,
    ) -> Result<bool, FileError> {
        let end = match self.end {
            Some(end) => end,
            None => {
                let from = point.filter(|point| {
                    point.segment == self.segment && point.position.0 <= self.size_bytes
                });
                let start = match from {
                    Some(point) => ScanStart {
                        segment: self.segment,
                        position: point.position,
                        next_offset: point.offset,
                        leader_epoch: point.leader_epoch,
                    },
                    None => ScanStart::of_segment(self.segment, LeaderEpoch::UNKNOWN),
                };
                let path = path(dir, self.segment, SegmentFileKind::Log);
                scan_cleaned_file(&path, start, None, |_, _| {})?.next_offset
            }
        };
        self.end = Some(end);
        Ok(end > offset)
    }
}

/// Whether a segment's file has no batch at its start: it is empty, or space that was allocated and never written.
pub(crate) fn holds_nothing(
    dir: &Path,
    base_offset: Offset,
    size_bytes: u64,
) -> Result<bool, FileError> {
    if size_bytes == 0 {
        return Ok(true);
    }
    let path = path(dir, base_offset, SegmentFileKind::Log);
    let file = bad_sectors::open(&path).map_err(FileError::of("open", &path))?;
    let mut start = [0; RECORD_BATCH_HEADER_BYTES];
    let length = start
        .len()
        .min(usize::try_from(size_bytes).unwrap_or(usize::MAX));
    file.read_exact_at(&mut start[..length], FilePosition::ZERO.0)
        .map_err(FileError::of("read", &path))?;
    Ok(start.iter().all(|&byte| byte == 0))
}

/// Whether the segment's time index has an entry. A sealed segment with records has one, unless no record has a timestamp.
fn has_index(dir: &Path, base_offset: Offset) -> Result<bool, FileError> {
    let path = path(dir, base_offset, SegmentFileKind::TimeIndex);
    match fs::metadata(&path) {
        Ok(metadata) => Ok(metadata.size_bytes() > 0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(FileError::of("look up", &path)(error)),
    }
}

fn path(dir: &Path, base_offset: Offset, kind: SegmentFileKind) -> PathBuf {
    dir.join(SegmentFileName::new(base_offset, kind).to_string())
}
