//! The recovery steps for a tiered log whose first segments were evicted: deleted from the local disk, and kept only in the remote store.

use super::Recovery;
use crate::checkpoint::{CheckpointDamage, PartitionCheckpoint};
use crate::leader_epochs::LeaderEpochs;
use crate::local_start::LocalStart;
use crate::recovery::recovery_start::RecoveryStart;
use crate::segment::segment_name::log_path;
use crate::set_aside::SetAside;
use corelog_base::model::Offset;
use corelog_io::file_error::FileError;

const SET_ASIDE_REASON: &str =
    "the log is damaged, and these records are now read from the remote store";

type Checkpoint = Result<PartitionCheckpoint, CheckpointDamage>;

impl Recovery<'_> {
    /// Reads the local start offset, and removes any segments below it that an interrupted eviction has left. Returns the partition's
    /// checkpoint, or `Missing` if its recovery point is in an evicted segment.
    pub(super) fn finish_eviction(
        &mut self,
        checkpoint: Checkpoint,
    ) -> Result<Checkpoint, FileError> {
        let evicted = LocalStart::read_intact(self.dir, &self.files)?;
        let Some(mut evicted) = evicted.filter(|start| start.partition == self.partition) else {
            return Ok(checkpoint);
        };
        while let Some((&base_offset, _)) = self.files.segments.range(..evicted.offset).next() {
            self.remove_segment(base_offset)?;
        }
        let checkpoint = checkpoint.and_then(|stored| {
            evicted.log_start = evicted.log_start.max(stored.log_start_offset);
            if stored.recovery_point.segment < evicted.offset {
                return Err(CheckpointDamage::Missing);
            }
            Ok(PartitionCheckpoint {
                log_start_offset: evicted.log_start,
                ..stored
            })
        });
        self.evicted = Some(evicted);
        Ok(checkpoint)
    }

    /// The local start offset: no local segment begins below it. It is 0 for a log that has never evicted a segment.
    pub(super) fn evicted_end(&self) -> Offset {
        self.evicted
            .as_ref()
            .map_or(Offset::ZERO, |start| start.offset)
    }

    /// The stored log start offset. It comes from `partition.checkpoint`, or else from `local-start.checkpoint` if the local start offset in that
    /// file is `first_segment`.
    pub(super) fn stored_start(
        &self,
        checkpoint: Option<&PartitionCheckpoint>,
        first_segment: Offset,
    ) -> Option<Offset> {
        let stored = checkpoint.map(|stored| stored.log_start_offset);
        stored.or(self.evicted_at(first_segment).map(|start| start.log_start))
    }

    /// The state from which a scan of the whole log begins.
    pub(super) fn full_scan_start(
        &self,
        first_segment: Offset,
        stored_epochs: LeaderEpochs,
    ) -> RecoveryStart {
        let mut start = RecoveryStart::at_segment(first_segment, stored_epochs, self.rules);
        if let Some(evicted) = self.evicted_at(first_segment) {
            start.producers = evicted.producer_state(self.rules.now_ns);
        }
        start
    }

    /// Evicts the local segments that lie wholly below `remote_end`, so that salvage does not replace records that the remote store has with
    /// empty batches. Returns whether there were any such segments. If so, recovery must run again.
    pub(super) fn evict_uploaded(
        &self,
        checkpoint: Option<&PartitionCheckpoint>,
        remote_end: Offset,
    ) -> Result<bool, FileError> {
        let mut bases = self.files.segments.range(..=remote_end);
        let (Some((&first, _)), Some((&last, _))) = (bases.next(), bases.next_back()) else {
            return Ok(false);
        };
        let log_start = self.stored_start(checkpoint, first).unwrap_or(first);
        if log_start >= last {
            return Ok(false);
        }
        // Keep the segments in `__set_aside/`, because recovery cannot ask the remote store whether it really has the records.
        let place = SetAside::of_partition(self.dir);
        for (&base_offset, _) in self.files.segments.range(..last) {
            place.link_file(&log_path(self.dir, base_offset), SET_ASIDE_REASON)?;
        }
        let before = self.evicted.clone();
        LocalStart::move_to(self.dir, self.partition, log_start..last, before)?;
        Ok(true)
    }

    fn evicted_at(&self, first_segment: Offset) -> Option<&LocalStart> {
        let evicted = self.evicted.as_ref();
        evicted.filter(|start| start.offset == first_segment)
    }
}
