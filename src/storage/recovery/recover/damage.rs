//! What recovery does with damaged bytes. A partition without other replicas salvages its log: it keeps every intact batch. Any replica
//! saves the bytes that it truncates in `__set_aside/`, as `tail_removal` decides.

use tracing::warn;

use super::{CheckedSegments, Recovery};
use crate::checkpoint::PartitionCheckpoint;
use crate::directory::partition_files::{self, PartitionFiles};
use crate::loss_marks::LossMark;
use crate::recovery::replay::Replay;
use crate::recovery::salvage::Salvage;
use crate::recovery::salvage::damaged_log::{DamagedLog, LostEntries};
use crate::recovery::scan::{ScanStart, ScanStop};
use crate::recovery::tail_removal::{Fate, Tail, TailRemoval};
use crate::recovery::unfinished::has_distant_data;
use crate::scrub_files;
use crate::segment::abandoned_segments::holds_nothing;
use crate::segment::segment_table::{self, SegmentTable};
use crate::set_aside::SetAside;
use corelog_base::model::Offset;
use corelog_io::clock::Clock;
use corelog_io::file_error::FileError;
use corelog_io::{bad_sectors, dir};

/// How the damaged records of a log can be restored.
#[derive(Clone, Copy, Debug)]
pub enum Repair {
    /// The log is truncated at its first bad batch, and catches up with its leader.
    FromLeader,
    /// The log has no other replica. It keeps its intact batches, and skips the offsets that the lost journal entries may have used.
    Salvage {
        lost_entries: Option<LostEntries>,
        /// The remote store has the records below this offset.
        remote_end: Option<Offset>,
    },
}

impl Recovery<'_> {
    /// Salvages a damaged log that has no other replica. If that has changed any file, recovery must run again, with the returned `Repair` mode.
    pub(super) fn salvage(
        &self,
        checkpoint: Option<&PartitionCheckpoint>,
        replay: &Replay,
        below: &CheckedSegments,
    ) -> Result<Option<Repair>, FileError> {
        let Repair::Salvage {
            lost_entries,
            remote_end,
        } = self.repair
        else {
            return Ok(None);
        };
        let (log, end) = (self.as_found(checkpoint, lost_entries), end_of(replay));
        let may_end_early = lost_entries.is_some()
            || matches!(replay.end.stop, ScanStop::BadBatch(_))
            || !replay.unreachable.is_empty()
            || log.synced_end() > end.next_offset;
        let ends_early = may_end_early && log.is_damaged_after(end)?;
        let has_found_damage = ends_early || !below.damaged.is_empty()
            // The next append would share this page, and a disk may fail to replace the sector.
            || bad_sectors::is_in_last_page(&self.path_of(end.segment), end.position)?;
        if !has_found_damage && !self.files.has_known_damage {
            return Ok(None);
        }
        if self.files.segments.is_empty() && lost_entries.is_some() {
            // The log has no segment, so create one to hold the empty batch that skips the lost offsets.
            partition_files::create_if_missing(self.dir, end.segment)?;
            let files = PartitionFiles::list(self.dir)?;
            let salvage = DamagedLog {
                files: &files,
                ..log
            }
            .rewrite(self.rules.now_ns, self.scans)?;
            salvage.map(Salvage::commit).transpose()?;
            return Ok(Some(Repair::FromLeader));
        }
        if let Some(remote_end) = remote_end
            && self.evict_uploaded(checkpoint, remote_end)?
        {
            warn!(path = %self.dir.display(), "the log is damaged; evicting the segments that the remote store has");
            return Ok(Some(self.repair));
        }
        // A salvage needs the real size of each file, not the size in the segment table.
        let measured = self.table.as_ref().map(|_| PartitionFiles::list(self.dir));
        let measured = measured.transpose()?;
        let files = measured.as_ref().unwrap_or(&self.files);
        let rewritten = (files.segments.keys())
            .try_for_each(|segment| bad_sectors::check_some_page_reads(&self.path_of(*segment)))
            .and_then(|()| (DamagedLog { files, ..log }).rewrite(self.rules.now_ns, self.scans));
        match rewritten {
            // The log served its other records before this start, and can do so again.
            Err(error) if bad_sectors::is_beyond_limit(&error) && !has_found_damage => {
                warn!(path = %self.dir.display(), %error, "too much is unreadable for a salvage; opening the log with its damage");
                Ok(None)
            }
            // Postpone the salvage on a full disk if the damage is only below the recovery point: recovery truncates nothing for such damage.
            Err(error) if error.is_disk_full() && !ends_early => {
                warn!(path = %self.dir.display(), %error, "no disk space to rewrite a damaged segment");
                Ok(None)
            }
            Err(error) => Err(error),
            Ok(None) => self.forget_known_damage().map(|()| None),
            Ok(Some(salvage)) => {
                segment_table::remove(self.dir)?;
                salvage.commit()?;
                self.forget_known_damage()?;
                Ok(Some(Repair::FromLeader))
            }
        }
    }

    fn forget_known_damage(&self) -> Result<(), FileError> {
        if self.files.has_known_damage {
            scrub_files::write_damage(self.dir, &[])?;
        }
        Ok(())
    }

    fn as_found<'a>(
        &'a self,
        checkpoint: Option<&'a PartitionCheckpoint>,
        lost_entries: Option<LostEntries>,
    ) -> DamagedLog<'a> {
        let first_segment = self
            .files
            .segments
            .keys()
            .next()
            .copied()
            .unwrap_or_default();
        DamagedLog {
            dir: self.dir,
            partition: self.partition,
            files: &self.files,
            checkpoint,
            table_end: self.table.as_ref().map_or(Offset::ZERO, SegmentTable::end),
            log_start: self
                .stored_start(checkpoint, first_segment)
                .unwrap_or(first_segment),
            crash: self.crash,
            lost_entries,
        }
    }

    pub(super) fn is_tail_damaged(
        &self,
        checkpoint: Option<&PartitionCheckpoint>,
        replay: &Replay,
        has_data_after: bool,
    ) -> Result<bool, FileError> {
        let (log, end) = (self.as_found(checkpoint, None), end_of(replay));
        let has_tail = has_data_after || !replay.unreachable.is_empty();
        Ok(log.synced_end() > end.next_offset || has_tail && log.is_damaged_after(end)?)
    }

    /// Marks a log that is about to be truncated at damage. Every other replica may have the same damage, so an open transaction may lose batches.
    fn mark_damage(&self) -> Result<(), FileError> {
        match LossMark::Damage(Clock::system().now()).create(self.dir) {
            Err(error) if error.is_disk_full() => Ok(()),
            created => created.and_then(|()| dir::sync_dir(self.dir)),
        }
    }

    /// Whether the last segment has more data after a long range of zeros at the log end. Checked only for a partition without other replicas.
    pub(super) fn has_distant_data(&self, replay: &Replay) -> Result<bool, FileError> {
        match (self.repair, self.files.segments.get(&replay.last_segment)) {
            (Repair::Salvage { .. }, Some(&size_bytes)) => {
                let path = self.path_of(replay.last_segment);
                has_distant_data(&path, size_bytes, replay.end.position.0)
            }
            _ => Ok(false),
        }
    }

    /// Does what `removal` requires before `truncate_to_log_end` removes the tail.
    pub(super) fn prepare_tail_removal(
        &self,
        replay: &Replay,
        has_data_after: bool,
        removal: TailRemoval,
    ) -> Result<(), FileError> {
        if removal.marks_damage {
            self.mark_damage()?;
        }
        if removal.fate == Fate::Deleted {
            return Ok(());
        }
        let (set_aside, end) = (SetAside::of_partition(self.dir), replay.end);
        let mut reason = format!("recovery truncated the log at offset {}", end.next_offset);
        if removal.tail != Tail::Damaged {
            reason += "; the crash may have interrupted a write there";
        }
        let keep = || {
            if has_data_after && self.files.segments.contains_key(&replay.last_segment) {
                set_aside.copy_tail(&self.path_of(replay.last_segment), end.position, &reason)?;
            }
            for &base_offset in &replay.unreachable {
                if !holds_nothing(self.dir, base_offset, self.files.segments[&base_offset])? {
                    set_aside.link_file(&self.path_of(base_offset), &reason)?;
                }
            }
            Ok::<(), FileError>(())
        };
        match keep() {
            Err(error) if error.is_disk_full() => {
                warn!(path = %self.dir.display(), %error, "no disk space to set truncated records aside; deleting them");
                Ok(())
            }
            kept => kept,
        }
    }
}

fn end_of(replay: &Replay) -> ScanStart {
    ScanStart {
        segment: replay.last_segment,
        position: replay.end.position,
        next_offset: replay.end.next_offset,
        leader_epoch: replay.end.leader_epoch,
    }
}
