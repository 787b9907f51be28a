//! Writes a checkpoint at the end of a log whose previous checkpoint no longer holds.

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
    /// Makes the log's end the recovery point, or leaves what stands where the disk is full and that will do.
    pub(super) fn settle_point(
        &self,
        checkpoint: &Result<PartitionCheckpoint, CheckpointDamage>,
        first_read: Offset,
        at_end: PartitionCheckpoint,
        replay: &mut Replay,
    ) -> Result<RecoveryPoint, FileError> {
        for (&base_offset, _) in self.files.segments.range(first_read..) {
            partition_files::sync_segment(self.dir, base_offset, FilePosition::ZERO)?;
        }

        let error = match self.write_point(&at_end, replay) {
            Err(error) if error.is_disk_full() => error,
            written => return written.map(|()| at_end.recovery_point),
        };
        // Half an index would pass for one that is whole.
        partition_files::remove_indexes(self.dir, replay.last_segment)?;
        replay.saved = IndexLengths::default();
        let shown = self.dir.display();
        match checkpoint {
            Ok(before) if before.recovery_point.offset <= at_end.recovery_point.offset => {
                warn!(path = %shown, %error, "no disk space for a checkpoint; keeping the previous checkpoint");
                Ok(before.recovery_point)
            }
            // It points at what is no more, and would be believed once as much is appended again.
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

    /// Everything that the checkpoint vouches for, and the checkpoint last.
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
