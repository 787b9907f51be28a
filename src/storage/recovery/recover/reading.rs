//! Chooses where recovery begins to scan: at the recovery point, at the spare copy of an earlier one, or at the start of the log.

use tracing::{debug, warn};

use super::Recovery;
use crate::checkpoint::{CheckpointDamage, PartitionCheckpoint, RecoveryPoint};
use crate::directory::partition_files;
use crate::leader_epochs::{LeaderEpochs, LeaderEpochsDamage};
use crate::recovery::recovery_start::{Distrust, RecoveryStart};
use crate::recovery::replay::Replay;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::file_error::FileError;

impl Recovery<'_> {
    /// Scans the log from the recovery point if that can be trusted, and otherwise from the start. Also returns the recovery point if it is
    /// still valid, and the reason for a full scan.
    pub(super) fn read_log(
        &mut self,
        checkpoint: &Result<PartitionCheckpoint, CheckpointDamage>,
        epochs: Option<Result<LeaderEpochs, LeaderEpochsDamage>>,
    ) -> Result<(Replay, Option<RecoveryPoint>, Option<Distrust>), FileError> {
        let point = checkpoint
            .as_ref()
            .map(|checkpoint| &checkpoint.recovery_point);
        let stored_epochs = epochs.clone().and_then(Result::ok).unwrap_or_default();
        let distrust = match point {
            Err(&damage) => damage.into(),
            Ok(point) => {
                let producers = || self.read_producers(point.offset);
                match RecoveryStart::at_point(
                    self.dir,
                    point,
                    &self.files,
                    epochs,
                    self.rules,
                    producers,
                )? {
                    Err(distrust) => distrust,
                    Ok(start) => {
                        let index_damage = start.index_damage;
                        let replay = self.replay(start)?;
                        let log_end_offset = replay.end.next_offset;
                        if log_end_offset >= point.offset {
                            if let Some(damage) = index_damage {
                                let segment = point.segment.0;
                                debug!(path = %self.dir.display(), segment, %damage, "rebuilt the indexes of the active segment");
                                self.indexes_rebuilt.update(|count| count + 1);
                            }
                            return Ok((replay, index_damage.is_none().then_some(*point), None));
                        }
                        Distrust::CutBelowPoint {
                            log_end_offset,
                            recovery_point: point.offset,
                        }
                    }
                }
            }
        };
        if let Some(start) = self.spare_start()? {
            let spare_point = start.producers_known_to;
            self.prepare_scan(start.scan.segment, checkpoint.is_ok())?;
            let replay = self.replay(start)?;
            if replay.end.next_offset >= spare_point {
                warn!(path = %self.dir.display(), reason = %distrust, from = %spare_point, "recovered a log from the spare copy of its checkpoint");
                return Ok((replay, None, None));
            }
        }
        self.drop_table()?;
        // If no segment is left, the log continues after its last known offset, so that no offset is assigned twice.
        let lost_end = checkpoint.as_ref().map_or(self.evicted_end(), |lost| {
            lost.log_start_offset.max(lost.recovery_point.offset)
        });
        let first_segment = self
            .files
            .segments
            .keys()
            .next()
            .copied()
            .unwrap_or(lost_end);
        self.prepare_scan(first_segment, checkpoint.is_ok())?;
        let start = self.full_scan_start(first_segment, stored_epochs.clone());
        let mut replay = self.replay(start)?;
        if let Ok(point) = point
            && let Some(longer) = self.replay_to_empty_segment(&replay, point, stored_epochs)?
        {
            replay = longer;
        }
        Ok((replay, None, Some(distrust)))
    }

    /// Handles a missing file for the recovery point's segment: the file was lost, or a roll failed to create it. The first scan (`short`) then
    /// took the last file for the active segment, and may have stopped early at an offset gap from compaction. This rescans the log as if the
    /// missing segment existed and were empty, and returns the new scan if it reaches that segment.
    fn replay_to_empty_segment(
        &mut self,
        short: &Replay,
        point: &RecoveryPoint,
        stored_epochs: LeaderEpochs,
    ) -> Result<Option<Replay>, FileError> {
        if short.end.next_offset >= point.segment || !short.unreachable.is_empty() {
            return Ok(None);
        }
        let start = self.full_scan_start(short.first_segment(), stored_epochs);
        self.files.segments.insert(point.segment, 0);
        let replay = self.replay(start);
        self.files.segments.remove(&point.segment);
        Ok(Some(replay?).filter(|replay| replay.last_segment == point.segment))
    }

    fn replay(&self, start: RecoveryStart) -> Result<Replay, FileError> {
        Replay::run(self.dir, start, &self.files, self.rules, self.scans)
    }

    /// Precedes a scan that begins below the recovery point, at the segment `from`.
    fn prepare_scan(&self, from: Offset, has_checkpoint: bool) -> Result<(), FileError> {
        let segments = self.files.segments.range(from..);
        self.scans
            .begin(self.dir, segments.clone().map(|(_, size_bytes)| size_bytes))?;
        if !has_checkpoint && self.files.segments.len() > 1 {
            // Sync the segments first. The scan writes their indexes, and without a checkpoint a later recovery takes an index as proof of a sync.
            for (&base_offset, _) in segments {
                self.scans.advance(self.dir, 0)?;
                partition_files::sync_segment(self.dir, base_offset, FilePosition::ZERO)?;
            }
        }
        Ok(())
    }
}
