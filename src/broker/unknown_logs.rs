//! Keeps the logs that the metadata does not know, for example because it is an older copy, and
//! brings them back once it does. Every function does blocking I/O.
//!
//! ```text
//! t-0 --the metadata lacks it--> t-0.<topic id>-stray, with its journal entries --the metadata has it--> t-0
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use corelog_base::model::{NodeId, TopicName, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::{dir, fs};
use corelog_metadata::MetadataImage;
use corelog_shard::log_dir::LogDir;
use corelog_storage::directory::partition_dir::RemovedDirName;
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};
use corelog_storage::directory::partition_metadata::PartitionMetadata;
use corelog_storage::journal::stored::ReplayTarget;

/// Renames the directory of the log `id`, which has the name of `topic`, and returns the new path.
pub fn set_aside(
    log_dir: &Path,
    topic: &TopicName,
    id: TopicPartition,
) -> Result<PathBuf, FileError> {
    let directory = PartitionDirectory::new(log_dir, topic, id);
    let to = log_dir.join(RemovedDirName::unknown(topic, id).to_string());
    if fs::is_dir(&to) {
        return directory.displace();
    }
    fs::rename(directory.path(), &to).map_err(FileError::of("rename", directory.path()))?;
    Ok(to)
}

/// Gives the logs that `image` assigns to `node` again their names back. The caller must sync the
/// log directories afterwards.
pub fn bring_back(log_dirs: &[PathBuf], image: &MetadataImage, node: NodeId) {
    let entries = log_dirs.iter().flat_map(fs::read_dir).flatten().flatten();
    for stray in Vec::from_iter(entries.map(|entry| entry.path())) {
        if let Err(error) = bring_one_back(&stray, log_dirs, image, node) {
            tracing::warn!(%error, "cannot rename a stray directory that the metadata knows again");
        }
    }
}

fn bring_one_back(
    stray: &Path,
    log_dirs: &[PathBuf],
    image: &MetadataImage,
    node: NodeId,
) -> Result<(), FileError> {
    let Some((name, id)) = unknown_name(stray) else {
        return Ok(());
    };
    let (Some(topic), Some(state)) = (image.topic_by_id(id.topic), image.partition(id)) else {
        return Ok(());
    };
    let stored = PartitionMetadata::read(stray)?;
    let is_same_replica = stored.is_ok_and(|stored| {
        stored.topic_id == id.topic && Some(stored.assignment) == state.assignment_epoch(node)
    });
    if !is_same_replica || name != RemovedDirName::unknown(&topic.name, id) {
        return Ok(());
    }
    let owner_in = |log_dir: &Path| {
        let directory = PartitionDirectory::new(log_dir, &topic.name, id);
        Identity::of(directory.path(), id.partition).map(Identity::topic)
    };
    // A partition that was added again has other records at the same offsets.
    if (log_dirs.iter()).any(|log_dir| owner_in(log_dir).is_ok_and(|owner| owner == Some(id.topic)))
    {
        return Ok(());
    }
    let log_dir = stray.parent().expect("it lies in a log directory");
    if let Some(other) = owner_in(log_dir)? {
        set_aside(log_dir, &topic.name, TopicPartition { topic: other, ..id })?;
    }
    let directory = PartitionDirectory::new(log_dir, &topic.name, id);
    fs::rename(stray, directory.path()).map_err(FileError::of("rename", stray))?;
    tracing::info!(topic = %topic.name, partition = %id.partition, "the metadata knows a log again that was set aside");
    Ok(())
}

/// Writes the journal entries of the unknown logs among `strays` into their segments, and syncs
/// them. Returns the logs for which that has failed, whose entries the journal must keep.
pub fn replay_journal(
    log_dir: &LogDir,
    strays: &[PathBuf],
    image: &MetadataImage,
    node: NodeId,
) -> BTreeSet<TopicPartition> {
    let journal = log_dir.stored_journal();
    let here = (strays.iter()).filter(|stray| stray.parent() == Some(log_dir.path()));
    let targets = here.filter_map(|stray| {
        let (_, partition) = unknown_name(stray)?;
        let state = image.partition(partition);
        let is_hosted = state.is_some_and(|state| state.replicas.contains(&node));
        (journal.has_entries(partition) && !is_hosted).then(|| ReplayTarget {
            partition,
            dir: stray.clone(),
            is_only_replica: true,
        })
    });
    let targets: Vec<_> = targets.collect();
    if targets.is_empty() {
        return BTreeSet::new();
    }
    journal.replay_ahead(targets.clone(), 1);
    let replay = |target: &ReplayTarget| journal.replay_into(target.clone()).map(drop);
    match (targets.iter().try_for_each(replay)).and_then(|()| dir::sync_file_system(log_dir.path()))
    {
        Ok(()) => BTreeSet::new(),
        Err(error) => {
            tracing::warn!(%error, "cannot write journal entries into stray directories");
            targets.iter().map(|target| target.partition).collect()
        }
    }
}

fn unknown_name(stray: &Path) -> Option<(RemovedDirName, TopicPartition)> {
    let name = RemovedDirName::parse(stray.file_name()?.to_str()?)?;
    let id = name.as_unknown()?;
    Some((name, id))
}
