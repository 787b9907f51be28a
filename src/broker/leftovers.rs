//! Cleans up directories in the log directory that belong to none of this broker's partitions in the
//! metadata image. A directory is deleted only on evidence that its topic was deleted, or that its
//! replica was reassigned. Any other directory is kept as a stray.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};

use super::{recovery, unknown_logs};
use corelog_base::model::{NodeId, TopicId, TopicPartition};
use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::FileError;
use corelog_io::planted::Planted;
use corelog_io::reached::Reached;
use corelog_io::{dir, fs, parallel};
use corelog_metadata::{ClusterLevel, MetadataImage, Partition};
use corelog_storage::directory::partition_dir::{PartitionDirName, Removal, RemovedDirName};
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};
use corelog_storage::directory::partition_metadata::PartitionMetadata;
use corelog_storage::leader_epochs::LeaderEpochs;

/// The startup itself removes a deleted replica up to this size. A shard removes the larger ones.
const SMALL_FILES_MAX: usize = 256;
const SMALL_BYTES_MAX: u64 = 256 << 20;

/// With less free space, the startup also removes files of large replicas, because its own writes
/// could fail before a shard runs.
const START_ROOM_BYTES: u64 = 4 << 30;

/// It also frees this part of the disk, so that a restart brings a full disk below its high watermark.
const START_ROOM_PART: u64 = 8;

/// The topics that the node's own metadata log had at this start.
#[derive(Default)]
pub struct StoredTopics {
    ids: Vec<TopicId>,
    /// Whether the cluster has recorded each deletion since that log was written.
    are_deletions_recorded: bool,
}

impl StoredTopics {
    /// `deleted` are the topics that the log has just deleted, whose directories a crash may have
    /// left. They are needed only where the cluster keeps no record of deletions.
    pub fn of(stored: &MetadataImage, deleted: impl IntoIterator<Item = TopicId>) -> Self {
        let are_deletions_recorded = stored.level() >= ClusterLevel::SafeDefaults;
        let mut ids = Vec::from_iter(stored.topics().map(|topic| topic.id));
        if !are_deletions_recorded {
            ids.extend(deleted);
        }
        Self {
            ids,
            are_deletions_recorded,
        }
    }
}

/// The evidence of deleted topics.
pub struct Deletions {
    /// The stored topics that the cluster has deleted. Where it keeps no record of deletions, their
    /// absence has to do, although restored controllers can lack a topic too.
    while_down: BTreeSet<TopicId>,
    recorded: BTreeSet<TopicId>,
}

impl Deletions {
    pub fn new(stored: &StoredTopics, image: &MetadataImage) -> Self {
        let recorded: BTreeSet<_> = image.deleted_topics().collect();
        let is_deleted = |id: &TopicId| {
            recorded.contains(id)
                || !stored.are_deletions_recorded && image.topic_by_id(*id).is_none()
        };
        Self {
            while_down: stored.ids.iter().copied().filter(is_deleted).collect(),
            recorded,
        }
    }
}

/// Stray partition directories, which a shard removes or reports after startup.
#[derive(Debug, Default)]
pub struct Strays {
    /// The directories that this startup renamed as strays.
    pub found: Vec<PathBuf>,
    /// The directories that an earlier startup renamed as strays, and large deleted replicas.
    pub earlier: Vec<PathBuf>,
}

/// Removes the small remains of deleted topics, and renames the directories of partitions that `image` does not assign to `node`. Errors do not
/// stop the startup: they are logged, and the next startup tries again.
/// Does blocking I/O. The caller must sync the log directory afterwards.
pub fn clear(log_dir: &Path, image: &MetadataImage, node: NodeId, deletions: &Deletions) -> Strays {
    let mut strays = Strays::default();
    let entries = match fs::read_dir(log_dir) {
        Ok(entries) => entries,
        Err(error) => {
            tracing::warn!(path = %log_dir.display(), %error, "cannot remove the remains of deleted topics");
            return strays;
        }
    };
    let (mut deleted, mut named) = (Vec::new(), Vec::new());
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
            named.push((path, name));
        }
    }
    let judge = |(path, name): (PathBuf, PartitionDirName)| {
        Ok::<_, Infallible>((Leftover::of(&path, &name, image, node, deletions), name))
    };
    let Ok(judged) = parallel::for_all(named, recovery::threads_needed(1, 1), judge);
    for (leftover, name) in judged {
        match leftover.and_then(|leftover| leftover.rename(log_dir, &name)) {
            Ok(Some((Removal::Deleted, renamed))) => deleted.push(renamed),
            Ok(Some((Removal::Stray, renamed))) => strays.found.push(renamed),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot rename a directory that belongs to no replica")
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

/// What a directory with a partition's name is.
enum Leftover {
    /// It belongs to a replica, or to no partition, or is left for the operator.
    None,
    Reassigned(TopicPartition),
    DeletedWhileDown(TopicPartition),
    /// The metadata neither has the replica nor shows its deletion.
    Unknown(TopicPartition),
    /// A shard judges it later.
    Stray,
}

impl Leftover {
    fn of(
        path: &Path,
        name: &PartitionDirName,
        image: &MetadataImage,
        node: NodeId,
        deletions: &Deletions,
    ) -> Result<Self, FileError> {
        let named = image.topic(name.topic.as_str());
        let state = named.and_then(|topic| topic.partition(name.partition));
        let is_assigned = state.is_some_and(|state| state.replicas.contains(&node));
        let identity = match Identity::of(path, name.partition) {
            // The partition reports the error when it opens.
            Err(_) if is_assigned => return Ok(Self::None),
            identity => identity?,
        };
        let topic = match identity {
            Identity::Topic(topic) | Identity::WithoutId(Some(topic)) => topic,
            _ if is_assigned => return Ok(Self::None),
            Identity::Absent | Identity::Foreign => return Ok(Self::None),
            Identity::Contradictory => return Ok(Self::of_other_partition(path)),
            Identity::Empty | Identity::WithoutId(None) => match named {
                Some(topic) if state.is_some_and(Partition::has_removed_replicas) => topic.id,
                _ if identity == Identity::Empty => return Ok(Self::None),
                _ => return Ok(Self::Stray),
            },
        };
        let id = TopicPartition {
            topic,
            partition: name.partition,
        };
        Ok(match image.topic_by_id(topic) {
            None if is_assigned && Planted::DirectoryTakenOver.is_here() => Self::None,
            None if deletions.while_down.contains(&topic) => Self::DeletedWhileDown(id),
            None if deletions.recorded.contains(&topic) => Self::Stray,
            None => Self::Unknown(id),
            Some(_) if is_assigned => Self::None,
            Some(topic) if topic.name != name.topic => Self::of_other_partition(path),
            Some(_) => match state {
                Some(state) if was_reassigned(path, state)? => Self::Reassigned(id),
                _ => Self::Unknown(id),
            },
        })
    }

    /// No crash causes this, so an operator has probably copied the directory.
    fn of_other_partition(path: &Path) -> Self {
        tracing::warn!(path = %path.display(), "a directory holds the files of a different partition; leaving it unchanged");
        Self::None
    }

    /// Returns the new path, if the directory was renamed.
    fn rename(
        self,
        log_dir: &Path,
        name: &PartitionDirName,
    ) -> Result<Option<(Removal, PathBuf)>, FileError> {
        let directory = |id| PartitionDirectory::new(log_dir, &name.topic, id);
        let deleted = |path| (Removal::Deleted, path);
        Ok(match self {
            Self::None => None,
            Self::Reassigned(id) => {
                Reached::ReplicaRemovedAtStart.count();
                tracing::info!(topic = %name.topic, partition = %name.partition, "deleting a replica that a reassignment has removed from this broker");
                directory(id).set_aside_reassigned()?.map(deleted)
            }
            Self::DeletedWhileDown(id) => directory(id).set_aside()?.map(deleted),
            Self::Unknown(id) => {
                let renamed = unknown_logs::set_aside(log_dir, &name.topic, id)?;
                Some((Removal::Stray, renamed))
            }
            Self::Stray => {
                let from = log_dir.join(name.to_string());
                let to = RemovedDirName::stray(&name.topic, name.partition);
                let to = log_dir.join(to.to_string());
                fs::rename(&from, &to).map_err(FileError::of("rename", &from))?;
                Some((Removal::Stray, to))
            }
        })
    }
}

/// Whether a removal in `state` can be that of the replica in `path`. It cannot if the replica was
/// added or written later, which an older copy of the metadata does not show.
fn was_reassigned(path: &Path, state: &Partition) -> Result<bool, FileError> {
    let Some(removed_in) = state.last_removal_epoch() else {
        return Ok(false);
    };
    let is_added_later = PartitionMetadata::read(path)?
        .is_ok_and(|stored| stored.assignment.0 >= state.partition_epoch);
    let epochs = LeaderEpochs::read(path)?.and_then(Result::ok);
    let latest = epochs.and_then(|epochs| epochs.latest());
    Ok(!is_added_later && latest.is_none_or(|latest| latest.epoch <= removed_in))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{ClusterId, MetadataRecord, NodeRecord};

    #[test]
    fn a_stored_topic_that_restored_controllers_lack_does_not_count_as_deleted() {
        let level = NodeRecord::FeatureLevelFinalized(ClusterLevel::SafeDefaults.number());
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        let backup = empty.apply(&[level.into()]).unwrap();
        let created = MetadataRecord::TopicCreated {
            topic_id: 7,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NodeId(1)])).into()],
            settings: Vec::new(),
        };
        let own = backup.apply(&[created]).unwrap();
        let deleted = own.apply(&[MetadataRecord::TopicDeleted { topic_id: 7 }]);
        let count = |cluster| {
            Deletions::new(&StoredTopics::of(&own, []), cluster)
                .while_down
                .len()
        };
        assert_eq!([count(&backup), count(&deleted.unwrap())], [0, 1]);
    }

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
