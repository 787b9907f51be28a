//! The usual truncation after a failover: it removes uncommitted batches of the active segment that no checkpoint has seen. The checkpoint
//! stays valid, so only the segment changes, and the log's state comes from memory. That takes one sync instead of a dozen.
//!
//! After a crash, the log is as if it had never received those batches.

use std::path::Path;

use super::{IN_PROGRESS_FILE, create_empty, find_end, first_lost, or_remove, truncate_file};
use crate::directory::partition_files::PartitionFiles;
use crate::leader_epochs::{LEADER_EPOCHS_FILE, LeaderEpochs};
use crate::log::Log;
use crate::producers::producer_state::ProducerState;
use crate::recovery::recovered::{ActiveSegmentInfo, FoundLog};
use crate::recovery::truncation_error::TruncationError;
use crate::segment::active_segment::read_tail_page;
use crate::segment::segment_name::log_path;
use crate::segment::segment_times::SegmentTimes;
use corelog_base::model::Offset;
use corelog_io::atomic_file;

pub struct TailTruncation {
    to: Offset,
    start: Offset,
    /// No checkpoint has a recovery point above this offset.
    checkpointed: Offset,
    /// Its indexes end at their last entry below `to`.
    active: ActiveSegmentInfo,
    epochs: LeaderEpochs,
    producers: ProducerState,
}

impl TailTruncation {
    /// `None` if the truncation to `to` needs [`truncate`](super::truncate). The log must be synced in its segments, and then closed.
    pub fn plan(
        log: &Log,
        producers: &ProducerState,
        to: Offset,
        checkpointed: Offset,
        high_watermark: Offset,
    ) -> Option<Self> {
        let active = log.active();
        let kept = checkpointed.max(high_watermark).max(active.base_offset());
        let (indexes, saved) = (active.indexes().clone().below(to), active.saved());
        let is_possible = kept <= to
            && log.is_sealed_up()
            && log.marks().segment_synced().offset == log.end().offset
            && log.planned_start() == log.start()
            // At the log start offset, the checkpoint would name an epoch that the truncation removes.
&& (log.start() < kept || log.start() == Offset::ZERO) && indexes.has_all_saved_entries()
            && producers.transactions().can_undo_from(kept)
            && indexes.lengths().offset_entries >= saved.offset_entries
            && indexes.lengths().time_entries >= saved.time_entries;
        is_possible.then(|| Self {
            to,
            start: log.start(),
            checkpointed,
            active: ActiveSegmentInfo {
                base_offset: active.base_offset(),
                size_bytes: active.size().0,
                indexes,
                saved,
            },
            epochs: log.epochs().clone(),
            producers: producers.clone(),
        })
    }

    /// Durably truncates the segment, and returns the log without its sealed segments. Does blocking I/O.
    pub fn run(mut self, dir: &Path) -> Result<(FoundLog, ProducerState), TruncationError> {
        let end = find_end(dir, self.active.size_bytes, self.to, self.active.indexes)?;
        let (mark, path) = (end.mark, log_path(dir, end.mark.segment));
        if mark.offset < self.checkpointed.max(self.start)
            || !self.producers.transactions().can_undo_from(mark.offset)
        {
            return Err(TruncationError::NoBatch {
                path,
                position: mark.position,
            });
        }
        let lost = first_lost(
            dir,
            &PartitionFiles::among(dir, &[mark.segment])?,
            mark,
            &self.producers,
        )?;
        self.producers.transactions_mut().undo_from(mark.offset);
        self.producers.truncate_from_end(mark.offset, &lost);
        // After a kill, recovery syncs the segment by itself only if it has batches after the recovery point.
        let needs_mark = mark.offset <= self.checkpointed.max(mark.segment);
        if needs_mark {
            create_empty(&dir.join(IN_PROGRESS_FILE))?;
        }
        // A recovery also stores the epochs after the recovery point.
        if self.epochs.truncate_from_end(mark.offset) {
            or_remove(self.epochs.write(dir), dir, LEADER_EPOCHS_FILE)?;
        }
        truncate_file(&path, mark.position)?;
        if needs_mark {
            atomic_file::remove(&dir.join(IN_PROGRESS_FILE))?;
        }
        let size_bytes = mark.position.0;
        let found = FoundLog {
            start: self.start,
            end: mark.offset,
            sealed: Vec::new(),
            active: ActiveSegmentInfo {
                size_bytes,
                indexes: end.indexes,
                ..self.active
            },
            active_times: SegmentTimes::read(&path, size_bytes)?,
            epochs: self.epochs,
            tail_page: read_tail_page(&path, size_bytes)?,
        };
        Ok((found, self.producers))
    }
}
