//! The steps that the partitions of a log directory share when they are opened together.

use std::path::Path;

use super::{OpenError, PartitionToOpen, RecoveredPartition};
use corelog_io::dir;
use corelog_io::file_error::FileError;
use corelog_io::planted::Planted;
use corelog_storage::directory::partition_directory::Identity;
use corelog_storage::directory::partition_metadata::PartitionMetadata;
use corelog_writer::log_dir::LogDir;

/// Up to this many recovered partitions are synced one by one. For more, the whole file system is synced, which also waits for the writes of
/// other programs.
const SYNCED_ONE_BY_ONE_MAX: usize = 256;

/// Like `SYNCED_ONE_BY_ONE_MAX`, for new directories, for which a client is waiting. The default `__consumer_offsets` stays below this limit.
const NEW_SYNCED_ONE_BY_ONE_MAX: usize = 64;

/// Replays the journal for all `partitions` in one pass, before they are opened. `PartitionToOpen::open` later reports each partition's result.
/// A partition whose directory must first be created or replaced is skipped here, and replayed by `open`. Does blocking I/O.
pub fn replay_journal<'a>(
    partitions: impl Iterator<Item = &'a PartitionToOpen>,
    log_dir: &LogDir,
    thread_count: usize,
) {
    let journal = log_dir.stored_journal();
    let journaled = partitions.filter(|to_open| journal.has_entries(to_open.partition));
    let targets = journaled.filter_map(|to_open| {
        let (directory, id) = (to_open.directory(log_dir), to_open.partition);
        let identity = Identity::of(directory.path(), id.partition).ok()?;
        let is_claimed =
            identity == Identity::Topic(id.topic) && !directory.awaits_creation().ok()?;
        is_claimed.then(|| to_open.replay_target(directory.path()))
    });
    journal.replay_ahead(targets.collect(), thread_count);
}

/// Syncs the files and directories that opening these partitions has created, renamed or recovered. Call this before any of their records is
/// acknowledged or served. Does blocking I/O.
pub fn sync_opened(log_dir: &Path, opened: &[RecoveredPartition]) -> Result<(), FileError> {
    let unsynced = opened
        .iter()
        .filter(|it| it.recovered.is_unsynced && !Planted::RecoveryWithoutSync.is_here());
    let new = opened.iter().filter(|partition| partition.may_be_new);
    if unsynced.clone().count() > SYNCED_ONE_BY_ONE_MAX
        || new.clone().count() > NEW_SYNCED_ONE_BY_ONE_MAX
    {
        return dir::sync_file_system(log_dir);
    }
    for partition in new {
        PartitionMetadata::sync(&partition.directory)?;
        dir::sync_dir(&partition.directory)?;
    }
    for partition in unsynced {
        partition.recovered.sync(&partition.directory)?;
    }
    dir::sync_dir(log_dir)
}

/// Logs one warning for all replicas that have lost their logs.
pub fn log_lost_replicas<'a>(errors: impl Iterator<Item = &'a OpenError>) {
    let mut losses = errors.filter(|error| !matches!(error, OpenError::StaleJournal));
    if let Some(first) = losses.next() {
        let copies = 1 + losses.count();
        tracing::warn!(copies, %first, "replicas have lost their logs; they cannot become leader until they have caught up");
    }
}
