//! What recovery knows about a log that may be damaged.

use std::path::Path;

use crate::checkpoint::PartitionCheckpoint;
use crate::directory::partition_files::PartitionFiles;
use crate::recovery::crash::Crash;
use corelog_base::model::{Offset, TopicPartition};

/// Estimates which offsets a log has used for acknowledged batches that were lost with damaged entries of the journal (the write-ahead log).
#[derive(Clone, Copy, Debug, Default)]
pub struct LostEntries {
    /// The log reached at least this offset.
    pub(crate) log_end: Offset,
    /// An upper bound on how many more offsets the log may have used after the last known offset.
    pub(crate) unknown_count: u64,
    /// Only entries of the ack buffer are lost, which never has the only copy of an acknowledged marker or of a committed transaction.
    pub(crate) spares_transactions: bool,
}

impl LostEntries {
    pub fn may_include_transactions(self) -> bool {
        !self.spares_transactions
    }
}

/// A log as recovery has found it.
#[derive(Clone, Copy)]
pub(in crate::recovery) struct DamagedLog<'a> {
    pub dir: &'a Path,
    pub partition: TopicPartition,
    pub files: &'a PartitionFiles,
    pub checkpoint: Option<&'a PartitionCheckpoint>,
    /// The segment table proves a sync below this offset, even if the checkpoint is lost.
    pub table_end: Offset,
    pub log_start: Offset,
    pub crash: Crash,
    /// Set if the journal may have lost acknowledged bytes of this log. Every bad or missing batch then counts as damage, and not as a torn write.
    pub lost_entries: Option<LostEntries>,
}

impl DamagedLog<'_> {
    /// The offset up to which the log is known to have been synced.
    pub fn synced_end(self) -> Offset {
        let point = self.checkpoint.map(|stored| stored.recovery_point.offset);
        point.unwrap_or(self.table_end).max(self.crash.synced_end())
    }
}
