//! Cleans up directories in the log directory that belong to none of this broker's partitions in the metadata image. Most are remains of
//! deleted topics, left by a process that crashed, or replicas that a reassignment removed while the broker was down.

use std::path::{Path, PathBuf};

use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::reached::Reached;
use corelog_io::{dir, fs};
use corelog_metadata::{MetadataImage, Partition};
use corelog_storage::directory::partition_dir::{PartitionDirName, Removal, RemovedDirName};
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};

/// Stray partition directories, which are removed some time after startup.
#[derive(Debug, Default)]
pub struct Strays {
    /// The directories that this startup renamed as strays.
    pub found: Vec<PathBuf>,
    /// The directories that an earlier startup renamed as strays.
    pub earlier: Vec<PathBuf>,
}

/// Removes the remains of deleted topics, and renames the directories of partitions that `image` does not assign to `node`. A directory
/// with the name of an assigned partition is checked when that partition opens. Errors do not stop the startup: they are logged, and the
/// next startup tries again. Does blocking I/O. The caller must sync the log directory afterwards.
pub fn clear(log_dir: &Path, image: &MetadataImage, node: NodeId) -> Strays {
    let mut strays = Strays::default();
    let entries = match fs::read_dir(log_dir) {
        Ok(entries) => entries,
        Err(error) => {
            tracing::warn!(path = %log_dir.display(), %error, "cannot remove the remains of deleted topics");
            return strays;
        }
    };
    let mut deleted = Vec::new();
    for entry in entries.flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        if let Some(removed) = RemovedDirName::parse(&name) {
            match removed.removal {
                Removal::Deleted => deleted.push(path),
                Removal::Stray => strays.earlier.push(path),
            }
        } else if let Some(name) = PartitionDirName::parse(&name)
            && fs::is_dir(&path)
        {
            match set_aside_if_reassigned(log_dir, &name, image, node) {
                Ok(renamed) => deleted.extend(renamed),
                Err(error) => {
                    tracing::warn!(%error, "cannot rename a removed replica's directory");
                    continue;
                }
            }
            match rename_if_stray(&path, &name, image, node) {
                Ok(renamed) => strays.found.extend(renamed),
                Err(error) => tracing::warn!(%error, "cannot rename a stray partition directory"),
            }
        }
    }
    remove_all(log_dir, &deleted);
    strays
}

/// Removes the `deleted` directories, which were renamed for deletion. Syncs those renames first. Otherwise a power loss could restore a
/// half-removed directory under its partition name, without its topic id.
fn remove_all(log_dir: &Path, deleted: &[PathBuf]) {
    if !deleted.is_empty()
        && let Err(error) = dir::sync_dir(log_dir)
    {
        tracing::warn!(%error, "cannot remove the remains of deleted topics");
        return;
    }
    for path in deleted {
        if let Err(error) = fs::remove_dir_all(path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a deleted partition's files");
        }
    }
}

/// Renames the directory for its deletion if a reassignment has removed its replica, and returns the new path.
fn set_aside_if_reassigned(
    log_dir: &Path,
    name: &PartitionDirName,
    image: &MetadataImage,
    node: NodeId,
) -> Result<Option<PathBuf>, FileError> {
    let is_removed =
        |state: &Partition| state.has_removed_replicas() && !state.replicas.contains(&node);
    let topic = image.topic(name.topic.as_str());
    let Some(topic) = topic.filter(|topic| topic.partition(name.partition).is_some_and(is_removed))
    else {
        return Ok(None);
    };
    let id = TopicPartition {
        topic: topic.id,
        partition: name.partition,
    };
    let directory = PartitionDirectory::new(log_dir, &name.topic, id);
    if Identity::of(directory.path(), id.partition)? == Identity::Contradictory {
        return Ok(None);
    }
    Reached::ReplicaRemovedAtStart.count();
    tracing::info!(topic = %name.topic, partition = %name.partition, "deleting a replica that a reassignment has removed from this broker");
    directory.set_aside_reassigned()
}

/// Renames the directory if it is a stray (a partition that the metadata does not assign to this broker), and returns the new path.
fn rename_if_stray(
    path: &Path,
    name: &PartitionDirName,
    image: &MetadataImage,
    node: NodeId,
) -> Result<Option<PathBuf>, FileError> {
    let has_partition = |topic: &str| {
        let topic = image.topic(topic);
        topic
            .and_then(|it| it.partition(name.partition))
            .is_some_and(|it| it.replicas.contains(&node))
    };
    if has_partition(name.topic.as_str()) {
        return Ok(None);
    }
    let is_stray = match Identity::of(path, name.partition)? {
        // If the stored topic id belongs to a topic of another name, an operator probably copied the directory, so it is not a stray.
        Identity::Topic(topic) | Identity::WithoutId(Some(topic)) => image
            .topic_by_id(topic)
            .is_none_or(|topic| topic.name == name.topic),
        Identity::WithoutId(None) => true,
        // The files contradict each other about which partition this is. A crash cannot cause that, so leave them for the operator.
        Identity::Contradictory => false,
        // Leave the directory alone, because nothing shows that it belongs to a partition.
        Identity::Absent | Identity::Empty | Identity::Foreign => return Ok(None),
    };
    if !is_stray {
        tracing::warn!(path = %path.display(), "a directory holds the files of a different partition; leaving it unchanged");
        return Ok(None);
    }
    let to = RemovedDirName::stray(&name.topic, name.partition).to_string();
    let to = path.with_file_name(to);
    fs::rename(path, &to).map_err(FileError::of("rename", path))?;
    Ok(Some(to))
}
