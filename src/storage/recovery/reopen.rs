//! Reopens a log that this process has closed for a truncation or a move. The sealed segments are known from memory, so this reads only the
//! checkpoint and the files that it refers to, and does not list the directory.

use std::path::Path;

use super::recover::{ActiveSegmentInfo, Recovered};
use super::recovery_start::RecoveryStart;
use super::rules::RecoveryRules;
use crate::checkpoint::PartitionCheckpoint;
use crate::directory::partition_files::PartitionFiles;
use crate::leader_epochs::LeaderEpochs;
use crate::producers::producer_snapshot;
use crate::transactions::aborted_index::AbortedIndex;
use crate::transactions::index_file::TransactionIndexDamage;
use corelog_base::model::{LogMark, Offset};
use corelog_io::file_error::FileError;

/// What is known of a closed log. All its bytes are synced, and no segment follows the one in which it ends.
#[derive(Clone, Debug)]
pub struct ClosedLog {
    /// The base offset of its first segment.
    pub base: Offset,
    pub end: Offset,
    /// The index at the close, which may reach beyond `end`.
    pub aborted: AbortedIndex,
}

impl ClosedLog {
    /// Returns the log without its sealed segments. `None` unless its checkpoint is exactly at its end: it then needs a recovery. Does blocking I/O.
    pub fn reopen(
        &self,
        dir: &Path,
        rules: &RecoveryRules,
    ) -> Result<Option<Recovered>, FileError> {
        let Ok(checkpoint) = PartitionCheckpoint::read(dir)? else {
            return Ok(None);
        };
        let point = checkpoint.recovery_point;
        let files = PartitionFiles::among(dir, &[point.segment])?;
        let is_at_end = point.offset == self.end
            && checkpoint.log_start_offset <= self.end
            && files.segments.get(&point.segment) == Some(&point.position.0);
        if !is_at_end {
            return Ok(None);
        }
        let producers = || {
            producer_snapshot::read_with(dir, self.end, rules.now_ns, |digest| {
                let aborted = self.aborted.clone().reopened(digest, self.end);
                Ok(aborted.ok_or(TransactionIndexDamage::Mismatch))
            })
        };
        let start = RecoveryStart::at_point(
            dir,
            &point,
            &files,
            LeaderEpochs::read(dir)?,
            rules,
            producers,
        )?;
        let Some(mut start) = start.ok().filter(|start| start.index_damage.is_none()) else {
            return Ok(None);
        };
        start
            .epochs
            .truncate_from_start(checkpoint.log_start_offset);
        let aborted = start.producers.transactions_mut().aborted_mut();
        self.aborted
            .files()
            .for_each(|base_offset| aborted.note_file(base_offset));
        let high_watermark = Some(checkpoint.high_watermark).filter(|mark| mark.offset > self.base);
        Ok(Some(Recovered {
            log_start_offset: checkpoint.log_start_offset,
            log_end_offset: self.end,
            high_watermark: high_watermark.unwrap_or(LogMark::segment_start(self.base)),
            sealed: Vec::new(),
            active: ActiveSegmentInfo {
                base_offset: point.segment,
                size_bytes: point.position.0,
                indexes: start.indexes,
                saved: start.saved,
            },
            producers: start.producers,
            leader_epochs: start.epochs,
            recovery_point: point,
            bytes_scanned: 0,
            truncations: Vec::new(),
            indexes_rebuilt: 0,
            damaged: Vec::new(),
            distrust: None,
            is_unsynced: false,
            is_cut_short: false,
        }))
    }
}
