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

/// A partition's log as it may be appended to and read again.
#[derive(Debug)]
pub struct Recovered {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// The checkpoint's, within the log; without a checkpoint the log's start.
    pub high_watermark: LogMark,
    /// In order; each ends where the next one (at last the active one) starts.
    pub sealed: Vec<SealedSegmentInfo>,
    pub active: ActiveSegmentInfo,
    pub producers: ProducerState,
    pub leader_epochs: LeaderEpochs,
    /// What a crash right now would start from. `log_end_offset` lies at or above it.
    pub recovery_point: RecoveryPoint,
    pub bytes_scanned: u64,
    pub cuts: Vec<Cut>,
    /// Segments whose indexes were damaged or missing.
    pub indexes_rebuilt: usize,
    pub damaged: Vec<DamagedSegment>,
    /// Why the whole log was read, if it was.
    pub distrust: Option<Distrust>,
    /// Something was read that may not survive a power cut yet: it is to be synced before anybody is shown it.
    pub is_unsynced: bool,
    /// The log ends earlier than a kill explains.
    pub is_cut_short: bool,
}

impl Recovered {
    /// Whether something that was written whole may be gone.
    pub fn may_have_lost(&self) -> bool {
        self.is_cut_short
            || !self.damaged.is_empty()
            || self
                .cuts
                .iter()
                .any(|it| !matches!(it.reason, CutReason::BadBatch(_)))
    }

    /// The first offset of what is missing or damaged before the log's end.
    pub fn damaged_from(&self) -> Option<Offset> {
        let missing = self.cuts.iter().filter_map(|it| match it.reason {
            CutReason::Missing { expected } => Some(expected),
            _ => None,
        });
        missing.chain(self.damaged.iter().map(|it| it.offset)).min()
    }

    /// Makes what lies after the recovery point survive a power cut, with its names. Blocks.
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
    /// The largest timestamp, by which `retention.ms` judges the segment; `None` if it has none.
    pub latest: Option<TimeIndexEntry>,
    /// When its file was last written.
    pub written_at: TimestampMs,
    /// Indexes that were made anew and that a full disk has no room for.
    pub unstored_indexes: Option<IndexBuilder>,
}

#[derive(Debug)]
pub struct ActiveSegmentInfo {
    pub base_offset: Offset,
    /// Where the next batch goes. The file has exactly this length; of an empty segment there may be no file yet.
    pub size_bytes: u64,
    pub indexes: IndexBuilder,
    /// How many entries the index files have.
    pub saved: IndexLengths,
}

/// What recovery found that a log is made of.
pub struct FoundLog {
    pub start: Offset,
    pub end: Offset,
    pub sealed: Vec<SealedSegmentInfo>,
    pub active: ActiveSegmentInfo,
    pub active_times: SegmentTimes,
    pub epochs: LeaderEpochs,
    /// The bytes from the start of the last page up to the log's end.
    pub tail_page: Box<[u8]>,
}

/// A place where recovery gave something up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub path: PathBuf,
    pub position: FilePosition,
    /// The first offset that is gone (or, at the log's start, the first that is left).
    pub offset: Offset,
    /// What lay behind in this file. Space that was reserved and never written counts too.
    pub dropped_bytes: u64,
    pub reason: CutReason,
}

impl Cut {
    /// A line in the broker's log for each cut of one recovery. `may_be_torn`: a crash can explain a bad batch at the log's end.
    pub(super) fn report_all(cuts: &[Self], may_be_torn: bool) {
        let is_bad_batch = |cut: &Self| matches!(cut.reason, CutReason::BadBatch(_));
        let is_unfinished = may_be_torn && cuts.iter().all(is_bad_batch);
        for Self {
            path,
            position,
            offset,
            dropped_bytes,
            reason,
        } in cuts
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
pub enum CutReason {
    #[error(transparent)]
    BadBatch(#[from] BadBatch),
    #[error("the segment does not start at the log end offset {log_end_offset}")]
    NotContinuous { log_end_offset: Offset },
    #[error("the log ends below its start offset {log_start_offset}")]
    BelowLogStart { log_start_offset: Offset },
    #[error("segments are missing from offset {expected} onwards")]
    Missing { expected: Offset },
}

/// A segment below the recovery point whose batches are not what was written. It is left as it is: a good copy, where there is one,
/// must replace it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedSegment {
    pub path: PathBuf,
    pub position: FilePosition,
    pub offset: Offset,
    pub stop: ScanStop,
}
