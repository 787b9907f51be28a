//! Finds the journal (the shards' write-ahead log) of the data directory or partition directory that a `corelog log` command names.

use std::fs;
use std::path::{Path, PathBuf};

use super::log_files::LogFilesError;
use corelog_base::model::TopicPartition;
use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_dir::PartitionDirName;
use corelog_storage::directory::partition_metadata::PartitionMetadata;
use corelog_storage::journal::overlay::{self, JournalView, PartitionOverlay};
use corelog_storage::journal::stored::JournalLoss;

pub(super) struct LogJournal {
    view: JournalView,
    /// Set if the path names a single partition.
    only: Option<(TopicPartition, PathBuf)>,
}

impl LogJournal {
    /// Reads the journal for `dir`, which is a data directory or a partition's directory. A partition outside a data directory has an empty journal.
    pub(super) fn around(dir: &Path) -> Result<Self, LogFilesError> {
        let named = named(dir)?;
        let partition = partition_in(&named)?;
        let data = named.parent().filter(|_| partition.is_some());
        Ok(Self {
            view: JournalView::read(data.unwrap_or(&named))?,
            only: partition.map(|partition| (partition, dir.to_owned())),
        })
    }

    /// Returns the partition directories to read: `found`, or the named partition if `found` is empty and its only segment is still in the journal.
    pub(super) fn partitions(&self, found: Vec<PathBuf>) -> Result<Vec<PathBuf>, FileError> {
        Ok(match &self.only {
            Some((_, dir)) if found.is_empty() && self.overlay(dir)?.segments().count() > 0 => {
                vec![dir.clone()]
            }
            _ => found,
        })
    }

    pub(super) fn overlay(&self, dir: &Path) -> Result<PartitionOverlay, FileError> {
        let dir = named(dir)?;
        partition_in(&dir)?.map_or_else(
            || Ok(PartitionOverlay::default()),
            |partition| self.view.overlay(partition, &dir),
        )
    }

    /// The damaged journal files that may have lost acknowledged records of the partitions under the command's path.
    pub(super) fn losses(&self) -> impl Iterator<Item = &JournalLoss> {
        self.view.losses().iter().filter(|loss| {
            self.only
                .as_ref()
                .is_none_or(|(partition, _)| overlay::may_affect(&self.view, loss, *partition))
        })
    }
}

/// Returns a path that ends in the directory's name, even for `.` or the empty path. A partition directory that is a symlink keeps its name.
fn named(dir: &Path) -> Result<PathBuf, FileError> {
    let dir = Path::new(".").join(dir);
    if name_of(&dir).is_some() {
        return Ok(dir);
    }
    fs::canonicalize(&dir).map_err(FileError::of("look up", &dir))
}

fn name_of(dir: &Path) -> Option<PartitionDirName> {
    PartitionDirName::parse(dir.file_name()?.to_str()?)
}

fn partition_in(dir: &Path) -> Result<Option<TopicPartition>, FileError> {
    let Some(PartitionDirName { partition, .. }) = name_of(dir) else {
        return Ok(None);
    };
    let metadata = PartitionMetadata::read(dir)?.ok();
    Ok(metadata.map(|metadata| TopicPartition {
        topic: metadata.topic_id,
        partition,
    }))
}
