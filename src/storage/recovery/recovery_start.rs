use std::path::Path;

use corelog_base::model::{FilePosition, LeaderEpoch, Offset};

use super::rules::RecoveryRules;
use super::scan::ScanStart;
use crate::checkpoint::{CheckpointDamage, RecoveryPoint};
use crate::directory::partition_files::PartitionFiles;
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::index_files;
use crate::index::offset_index::{IndexDamage, SegmentEnd};
use crate::leader_epochs::{LeaderEpochs, LeaderEpochsDamage};
use crate::producers::producer_snapshot::SnapshotDamage;
use crate::producers::producer_state::ProducerState;
use corelog_io::checksum_frame::FrameDamage;
use corelog_io::file_error::FileError;

/// The position at which recovery starts to scan, and the log's state at that position.
#[derive(Debug)]
pub(crate) struct RecoveryStart {
    pub scan: ScanStart,
    pub indexes: IndexBuilder,
    pub epochs: LeaderEpochs,
    /// In a full scan, the content of `leader-epoch-checkpoint`. Its entries are used only where they match the epochs in the scanned batches.
    pub stored_epochs: LeaderEpochs,
    pub producers: ProducerState,
    /// How many entries of `indexes` are in the index files.
    pub saved: IndexLengths,
    /// `producers` already covers the batches below this offset.
    pub producers_known_to: Offset,
    /// Why the segment's indexes must be rebuilt, which makes the scan begin at the segment's start. All other state is still trusted.
    pub index_damage: Option<IndexDamage>,
}

/// Why the checkpoint, or a file that it refers to, cannot be trusted. Recovery then scans the whole log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Distrust {
    #[error("partition.checkpoint: {0}")]
    Checkpoint(#[from] CheckpointDamage),
    #[error("the recovery point is at position {position} in segment {segment}, which is missing")]
    SegmentMissing {
        segment: Offset,
        position: FilePosition,
    },
    #[error(
        "the recovery point is at position {position} in segment {segment}, which has only \
         {segment_bytes} bytes"
    )]
    SegmentShort {
        segment: Offset,
        position: FilePosition,
        segment_bytes: u64,
    },
    #[error(
        "an unexpected segment starts at offset {found}, below the recovery point {recovery_point}"
    )]
    SegmentOverlaps {
        found: Offset,
        recovery_point: Offset,
    },
    #[error("leader-epoch-checkpoint: {0}")]
    LeaderEpochs(#[from] LeaderEpochsDamage),
    #[error("leader-epoch-checkpoint lacks epoch {0}, which a batch below the recovery point uses")]
    LeaderEpochUnknown(LeaderEpoch),
    #[error("producer snapshot at the recovery point: {0}")]
    Producers(#[from] SnapshotDamage),
    /// The log is truncated or damaged below its recovery point.
    #[error(
        "the log is valid only up to offset {log_end_offset}, below the recovery point \
         {recovery_point}"
    )]
    CutBelowPoint {
        log_end_offset: Offset,
        recovery_point: Offset,
    },
}

impl RecoveryStart {
    /// Loads the state at the recovery point, provided that every file that the checkpoint refers to matches it.
    pub fn at_point(
        dir: &Path,
        point: &RecoveryPoint,
        files: &PartitionFiles,
        epochs: Option<Result<LeaderEpochs, LeaderEpochsDamage>>,
        rules: &RecoveryRules,
        read_producers: impl FnOnce() -> Result<Result<ProducerState, SnapshotDamage>, FileError>,
    ) -> Result<Result<Self, Distrust>, FileError> {
        if !fits_a_segment(point) {
            return Ok(Err(CheckpointDamage::Frame(FrameDamage::Body).into()));
        }
        if let Err(distrust) = check_segments(point, files) {
            return Ok(Err(distrust));
        }
        let epochs = match (epochs, point.leader_epoch.is_known()) {
            (Some(Ok(epochs)), _) => epochs,
            (Some(Err(damage)), true) => return Ok(Err(damage.into())),
            _ => LeaderEpochs::default(),
        };
        if epochs
            .latest()
            .map_or(LeaderEpoch::UNKNOWN, |latest| latest.epoch)
            < point.leader_epoch
        {
            return Ok(Err(Distrust::LeaderEpochUnknown(point.leader_epoch)));
        }
        let producers = match point.producer_count {
            0 => ProducerState::default(),
            _ => match read_producers()? {
                Ok(producers) => producers,
                Err(damage) => return Ok(Err(damage.into())),
            },
        };
        let end = SegmentEnd {
            position: point.position,
            offset: point.offset,
        };
        let (scan, indexes, saved, index_damage) =
            match index_files::load_saved(dir, point.segment, point.index_lengths, end)? {
                Ok((offsets, times)) => (
                    ScanStart {
                        segment: point.segment,
                        position: point.position,
                        next_offset: point.offset,
                        leader_epoch: point.leader_epoch,
                    },
                    IndexBuilder::resume(offsets, times, point.latest, rules.index_interval_bytes),
                    point.index_lengths,
                    None,
                ),
                Err(damage) => (
                    ScanStart::of_segment(point.segment, LeaderEpoch::UNKNOWN),
                    IndexBuilder::new(point.segment, rules.index_interval_bytes),
                    IndexLengths::default(),
                    Some(damage),
                ),
            };
        Ok(Ok(Self {
            scan,
            indexes,
            saved,
            epochs,
            stored_epochs: LeaderEpochs::default(),
            producers,
            producers_known_to: point.offset,
            index_damage,
        }))
    }

    /// Starts at the beginning of the segment at `base_offset`, for a scan of the whole log.
    pub fn at_segment(
        base_offset: Offset,
        stored_epochs: LeaderEpochs,
        rules: &RecoveryRules,
    ) -> Self {
        Self {
            scan: ScanStart::of_segment(base_offset, LeaderEpoch::UNKNOWN),
            indexes: IndexBuilder::new(base_offset, rules.index_interval_bytes),
            epochs: LeaderEpochs::default(),
            stored_epochs,
            producers: ProducerState::default(),
            saved: IndexLengths::default(),
            producers_known_to: base_offset,
            index_damage: None,
        }
    }
}

/// Whether the recovery point's offsets and position are possible within one segment. The log and its indexes would otherwise panic on them.
fn fits_a_segment(point: &RecoveryPoint) -> bool {
    let offsets = point.segment..point.offset;
    (Offset::ZERO..=offsets.end).contains(&offsets.start)
        && offsets.end.since(offsets.start) <= 1 << 31
        && (point.position == FilePosition::ZERO || !offsets.is_empty())
        && point
            .latest
            .is_none_or(|latest| offsets.contains(&latest.offset))
}

fn check_segments(point: &RecoveryPoint, files: &PartitionFiles) -> Result<(), Distrust> {
    let RecoveryPoint {
        offset,
        segment,
        position,
        ..
    } = *point;
    match files.segments.get(&segment) {
        // The segment is empty, so its file may not exist yet.
        None if position == FilePosition::ZERO => {}
        None => return Err(Distrust::SegmentMissing { segment, position }),
        Some(&segment_bytes) if segment_bytes < position.0 => {
            return Err(Distrust::SegmentShort {
                segment,
                position,
                segment_bytes,
            });
        }
        Some(_) => {}
    }
    let behind = (
        std::ops::Bound::Excluded(segment),
        std::ops::Bound::Unbounded,
    );
    match files.segments.range(behind).next() {
        Some((&found, _)) if found < offset => Err(Distrust::SegmentOverlaps {
            found,
            recovery_point: offset,
        }),
        _ => Ok(()),
    }
}
