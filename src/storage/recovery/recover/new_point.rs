//! Writes a checkpoint at the end of a log whose previous checkpoint is no longer valid.

use tracing::warn;

use crate::checkpoint::{CheckpointDamage, PartitionCheckpoint, RecoveryPoint};
use crate::directory::partition_files;
use crate::index::index_builder::IndexLengths;
use crate::index::index_files::IndexTail;
use crate::producers::producer_snapshot;
use crate::recovery::replay::Replay;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::file_error::FileError;

use super::Recovery;

impl Recovery<'_> {
    /// Moves the recovery point to the log end. On a full disk, keeps the previous checkpoint if its recovery point is within the log.
    pub(super) fn settle_point(
        &self,
        checkpoint: &Result<PartitionCheckpoint, CheckpointDamage>,
        first_read: Offset,
        at_end: PartitionCheckpoint,
        replay: &mut Replay,
    ) -> Result<RecoveryPoint, FileError> {
        for (&base_offset, _) in self.files.segments.range(first_read..) {
            self.scans.advance(self.dir, 0)?;
            partition_files::sync_segment(self.dir, base_offset, FilePosition::ZERO)?;
        }

        let error = match self.write_point(&at_end, replay) {
            Err(error) if error.is_disk_full() => error,
            written => return written.map(|()| at_end.recovery_point),
        };
        // Remove the indexes, because a partly written index would look complete.
        partition_files::remove_indexes(self.dir, replay.last_segment)?;
        replay.saved = IndexLengths::default();
        let shown = self.dir.display();
        match checkpoint {
            Ok(before) if before.recovery_point.offset <= at_end.recovery_point.offset => {
                warn!(path = %shown, %error, "no disk space for a checkpoint; keeping the previous checkpoint");
                Ok(before.recovery_point)
            }
            // Overwrite the old checkpoint in place, which needs no new space. It must not stay: its recovery point is beyond the log end, and
            // would wrongly be trusted once the log grew past that point again.
            Ok(_) => {
                at_end.overwrite(self.dir)?;
                Ok(at_end.recovery_point)
            }
            Err(_) => {
                warn!(path = %shown, %error, "no disk space for a checkpoint; the next start will scan the whole log again");
                Ok(at_end.recovery_point)
            }
        }
    }

    /// Writes the files that the checkpoint refers to, and then the checkpoint.
    fn write_point(
        &self,
        checkpoint: &PartitionCheckpoint,
        replay: &mut Replay,
    ) -> Result<(), FileError> {
        IndexTail::of(&replay.indexes, replay.saved).write(self.dir)?;
        replay.saved = replay.indexes.lengths();
        let sealed = self
            .files
            .segments
            .range(..replay.last_segment)
            .map(|(base_offset, _)| *base_offset);
        let aborted = replay
            .producers
            .transactions()
            .aborted()
            .plan_save(sealed.chain([replay.last_segment]));
        aborted.write(self.dir)?;
        if replay.producers.snapshot_count() > 0 {
            let offset = checkpoint.recovery_point.offset;
            let snapshot = producer_snapshot::encode(&replay.producers, offset);
            producer_snapshot::write(self.dir, offset, &snapshot)?;
        }
        checkpoint.write(self.dir)?;
        aborted.remove_unwanted(self.dir)?;
        let index = replay.producers.transactions_mut().aborted_mut();
        index.on_saved(aborted.result());
        Ok(())
    }
}
