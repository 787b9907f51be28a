//! Cleans up directories in the log directory that belong to none of this broker's partitions in the metadata image. Most are remains of
//! deleted topics, left by a process that crashed, or replicas that a reassignment removed while the broker was down.

use std::io;
use std::path::{Path, PathBuf};

use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::FileError;
use corelog_io::reached::Reached;
use corelog_io::{dir, fs};
use corelog_metadata::{MetadataImage, Partition};
use corelog_storage::directory::partition_dir::{PartitionDirName, Removal, RemovedDirName};
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};

/// The startup itself removes a deleted replica up to this size. A shard removes the larger ones.
const SMALL_FILES_MAX: usize = 256;
const SMALL_BYTES_MAX: u64 = 256 << 20;

/// With less free space, the startup also removes files of large replicas, because its own writes
/// could fail before a shard runs.
const START_ROOM_BYTES: u64 = 4 << 30;

/// It also frees this part of the disk, so that a restart brings a full disk below its high watermark.
const START_ROOM_PART: u64 = 8;

/// Stray partition directories, which are removed some time after startup.
#[derive(Debug, Default)]
pub struct Strays {
    /// The directories that this startup renamed as strays.
    pub found: Vec<PathBuf>,
    /// The directories that an earlier startup renamed as strays, and large deleted replicas.
    pub earlier: Vec<PathBuf>,
}

/// Removes the small remains of deleted topics, and renames the directories of partitions that `image` does not assign to `node`. A directory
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
    strays
        .earlier
        .extend(remove_small(log_dir, deleted, start_room_bytes(log_dir)));
    strays
}

/// Removes the small ones of the `deleted` directories, which were renamed for deletion, and
/// returns the others. Syncs those renames first. Otherwise a power loss could restore a
/// half-removed directory under its partition name, without its topic id.
fn remove_small(log_dir: &Path, deleted: Vec<PathBuf>, room_bytes: u64) -> Vec<PathBuf> {
    if !deleted.is_empty()
        && let Err(error) = dir::sync_dir(log_dir)
    {
        tracing::warn!(%error, "cannot remove the remains of deleted topics");
        return Vec::new();
    }
    let mut large = Vec::new();
    for path in deleted {
        let removed = if is_large(&path).unwrap_or(false) {
            large.push(path.clone());
            make_room(&path, room_bytes)
        } else {
            fs::remove_dir_all(&path)
        };
        if let Err(error) = removed {
            tracing::warn!(path = %path.display(), %error, "cannot remove a deleted partition's files");
        }
    }
    large
}

fn start_room_bytes(log_dir: &Path) -> u64 {
    let total_bytes =
        FileSystemSpace::of(log_dir).map_or(0, |space| space.used_bytes + space.free_bytes);
    START_ROOM_BYTES.max(total_bytes / START_ROOM_PART)
}

fn is_large(directory: &Path) -> io::Result<bool> {
    let mut size_bytes = 0;
    for (index, entry) in fs::read_dir(directory)?.enumerate() {
        size_bytes += entry?.metadata()?.size_bytes();
        if index >= SMALL_FILES_MAX || size_bytes > SMALL_BYTES_MAX {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes as many files of `directory` as its file system needs to have `room_bytes` free.
fn make_room(directory: &Path, room_bytes: u64) -> io::Result<()> {
    let mut free_bytes = FileSystemSpace::of(directory)?.free_bytes;
    for entry in fs::read_dir(directory)? {
        if free_bytes >= room_bytes {
            break;
        }
        let entry = entry?;
        free_bytes += entry.metadata()?.size_bytes();
        fs::remove_file(entry.path())?;
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_removes_small_deleted_replicas_and_large_ones_only_to_make_room() {
        let log_dir = tempfile::tempdir().unwrap();
        let replica = |name: &str, file_count: usize, size_bytes: u64| {
            let path = log_dir.path().join(name);
            fs::create_dir(&path).unwrap();
            for index in 0..file_count {
                let file = fs::File::create(path.join(format!("{index}.log"))).unwrap();
                file.set_len(size_bytes).unwrap();
            }
            path
        };
        let all = [
            replica("small", 3, 100),
            replica("long", SMALL_FILES_MAX + 1, 0),
            replica("large", 2, SMALL_BYTES_MAX),
        ];
        let left = remove_small(log_dir.path(), all.to_vec(), 0);
        assert_eq!(left, all[1..]);
        assert!(!fs::is_dir(&all[0]));
        assert_eq!(fs::read_dir(&all[2]).unwrap().count(), 2);
        remove_small(log_dir.path(), left, u64::MAX);
        assert_eq!(fs::read_dir(&all[2]).unwrap().count(), 0);
    }
}
