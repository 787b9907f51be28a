use std::path::{Path, PathBuf};

use corelog_base::model::{FilePosition, LogMark, Offset, TimestampMs};

use super::recovery_start::Distrust;
use super::scan::{BadBatch, ScanStop};
use crate::checkpoint::RecoveryPoint;
use crate::directory::partition_files;
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::time_index::TimeIndexEntry;
use crate::leader_epochs::LeaderEpochs;
use crate::producers::producer_state::ProducerState;
use crate::segment::segment_times::SegmentTimes;
use corelog_io::dir;
use corelog_io::file_error::FileError;

/// A recovered log, ready for appends and reads.
#[derive(Debug)]
pub struct Recovered {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// The checkpoint's high watermark, clamped to the log. Without a checkpoint, the start of the first segment.
    pub high_watermark: LogMark,
    /// The sealed segments, in order. Each ends where the next segment starts.
    pub sealed: Vec<SealedSegmentInfo>,
    pub active: ActiveSegmentInfo,
    pub producers: ProducerState,
    pub leader_epochs: LeaderEpochs,
    /// Where recovery would start after another crash. It is at or below `log_end_offset`.
    pub recovery_point: RecoveryPoint,
    pub bytes_scanned: u64,
    /// The truncations that recovery made.
    pub truncations: Vec<LogTruncation>,
    /// The number of segments whose indexes were rebuilt because they were damaged or missing.
    pub indexes_rebuilt: usize,
    pub damaged: Vec<DamagedSegment>,
    /// Why the whole log was read, if it was.
    pub distrust: Option<Distrust>,
    /// Whether the log has bytes that may not be synced. They must be synced before any reader sees them.
    pub is_unsynced: bool,
    /// Whether more is missing at the end of the log than an interrupted write can explain.
    pub is_cut_short: bool,
}

impl Recovered {
    /// Whether records that were completely written may have been lost.
    pub fn may_have_lost(&self) -> bool {
        self.is_cut_short
            || !self.damaged.is_empty()
            || self
                .truncations
                .iter()
                .any(|it| !matches!(it.reason, TruncationReason::BadBatch(_)))
    }

    /// The first offset below the log end that is missing or damaged.
    pub fn damaged_from(&self) -> Option<Offset> {
        let missing = self.truncations.iter().filter_map(|it| match it.reason {
            TruncationReason::Missing { expected } => Some(expected),
            _ => None,
        });
        missing.chain(self.damaged.iter().map(|it| it.offset)).min()
    }

    /// Syncs the segments after the recovery point, and the directory. Does blocking I/O.
    pub fn sync(&self, dir: &Path) -> Result<(), FileError> {
        let active = (self.active.size_bytes > 0).then_some(self.active.base_offset);
        let segments = self.sealed.iter().map(|it| it.base_offset).chain(active);
        for base_offset in segments.filter(|it| *it >= self.recovery_point.segment) {
            let unsynced_from = if base_offset == self.recovery_point.segment {
                self.recovery_point.position
            } else {
                FilePosition::ZERO
            };
            partition_files::sync_segment(dir, base_offset, unsynced_from)?;
        }
        dir::sync_dir(dir)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSegmentInfo {
    pub base_offset: Offset,
    pub size_bytes: u64,
    /// The next segment's base offset.
    pub end_offset: Offset,
    /// The segment's largest timestamp, to which `retention.ms` applies. `None` if no record has a timestamp.
    pub latest: Option<TimeIndexEntry>,
    /// When the segment's file was last written.
    pub written_at: TimestampMs,
    /// Indexes that were rebuilt, but could not be written because the disk is full.
    pub unstored_indexes: Option<IndexBuilder>,
}

#[derive(Debug)]
pub struct ActiveSegmentInfo {
    pub base_offset: Offset,
    /// The position of the next batch. The file has exactly this length. An empty segment may have no file yet.
    pub size_bytes: u64,
    pub indexes: IndexBuilder,
    /// How many entries the index files have.
    pub saved: IndexLengths,
}

/// The results of recovery from which a `Log` is opened.
pub struct FoundLog {
    pub start: Offset,
    pub end: Offset,
    pub sealed: Vec<SealedSegmentInfo>,
    pub active: ActiveSegmentInfo,
    pub active_times: SegmentTimes,
    pub epochs: LeaderEpochs,
    /// The active segment's bytes from the start of its last 4 KiB page up to the log end.
    pub tail_page: Box<[u8]>,
}

/// A place at which recovery truncated the log or found records missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogTruncation {
    pub path: PathBuf,
    pub position: FilePosition,
    /// The first lost offset. If the records are missing at the start of the log, the first remaining offset.
    pub offset: Offset,
    /// The number of bytes removed from this file, including preallocated space that was never written.
    pub dropped_bytes: u64,
    pub reason: TruncationReason,
}

impl LogTruncation {
    /// Logs each truncation of one recovery. `is_unfinished` says that a crash explains them all.
    pub(super) fn report_all(truncations: &[Self], is_unfinished: bool) {
        for Self {
            path,
            position,
            offset,
            dropped_bytes,
            reason,
        } in truncations
        {
            let path = path.display();
            if is_unfinished {
                tracing::debug!(%path, %position, %offset, dropped_bytes, %reason, "truncated the log after its last complete batch");
            } else {
                tracing::error!(%path, %position, %offset, dropped_bytes, %reason, "truncated the log; records were lost");
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TruncationReason {
    #[error(transparent)]
    BadBatch(#[from] BadBatch),
    #[error("the segment does not start at the log end offset {log_end_offset}")]
    NotContinuous { log_end_offset: Offset },
    #[error("the log ends below its start offset {log_start_offset}")]
    BelowLogStart { log_start_offset: Offset },
    #[error("segments are missing from offset {expected} onwards")]
    Missing { expected: Offset },
}

/// A segment below the recovery point whose batches are damaged. Recovery leaves it unchanged. It must be repaired from an intact
/// replica, if one exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedSegment {
    pub path: PathBuf,
    pub position: FilePosition,
    pub offset: Offset,
    pub stop: ScanStop,
}
