//! Compares the table of replica locations with the partition directories found at startup. A crash during a move, a disk that returns and
//! an operator's `mv` can all leave a copy of a replica where the table expects none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::table::{Location, LogDirIndex, Rank};
use corelog_base::model::{TopicName, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::reached::Reached;
use corelog_io::{atomic_file, dir, fs};
use corelog_metadata::MetadataImage;
use corelog_storage::directory::future_directory::{self, FutureDirectory};
use corelog_storage::directory::move_count;
use corelog_storage::directory::partition_dir::{FutureDirName, PartitionDirName};
use corelog_storage::directory::partition_directory::{Identity, PartitionDirectory};
use corelog_storage::directory::partition_metadata::PartitionMetadata;

/// An empty file in a stray directory whose replica was created again from another broker. The stray is deleted once that replica is in sync.
pub const REPLACED_COPY_FILE: &str = "copy.replaced";

/// The existing partitions for which one log directory has a subdirectory with their name.
#[derive(Default)]
pub(super) struct Listing {
    pub names: BTreeSet<TopicPartition>,
}

/// A directory that is named after one of this broker's replicas, and so may hold that replica's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub directory: LogDirIndex,
    /// How new this copy is among the partition's copies on this broker. `None` if the directory belongs to another topic with the same name,
    /// or if an interrupted creation has left it empty.
    pub rank: Option<Rank>,
}

impl Listing {
    /// Lists the partition directories in one log directory. Also finishes the moves into it that the location table records as done, and
    /// discards all other `-future` directories. Does blocking I/O.
    pub fn take(
        (index, log_dir): (LogDirIndex, &Path),
        locations: &BTreeMap<TopicPartition, Location>,
        image: &MetadataImage,
    ) -> Result<Self, FileError> {
        let mut listing = Self::default();
        let entries = fs::read_dir(log_dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for entry in entries.map_err(FileError::of("list", log_dir))? {
            let (path, name) = (entry.path(), entry.file_name());
            let name = name.to_string_lossy();
            if let Some(name) = FutureDirName::parse(&name) {
                let location = locations.get(&name.id).filter(|at| at.directory == index);
                match location.zip(image.topic_by_id(name.id.topic)) {
                    Some((location, topic)) if is_committed(&path, location)? => {
                        let future = FutureDirectory::new(log_dir, &topic.name, name.id);
                        future.promote(&mut Vec::new())?;
                        Reached::MoveCompletedAtStart.count();
                        listing.names.insert(name.id);
                    }
                    _ => drop(future_directory::discard(&path, &name)?),
                }
            } else if let Some(name) = PartitionDirName::parse(&name)
                && let Some(topic) = image.topic(name.topic.as_str())
            {
                listing.names.insert(TopicPartition {
                    topic: topic.id,
                    partition: name.partition,
                });
            }
        }
        Ok(listing)
    }
}

fn is_committed(future: &Path, location: &Location) -> Result<bool, FileError> {
    let count = move_count::read(future)?;
    Ok(count > 0 && count == location.rank.move_count)
}

impl Candidate {
    /// Inspects the partition's directory in `log_dir`. `None` if it is absent or holds unrelated files. Does blocking I/O.
    pub fn read(
        (directory, log_dir): (LogDirIndex, &Path),
        topic: &TopicName,
        id: TopicPartition,
    ) -> Result<Option<Self>, FileError> {
        let replica = PartitionDirectory::new(log_dir, topic, id);
        let is_own = match Identity::of(replica.path(), id.partition)? {
            Identity::Absent | Identity::Foreign => return Ok(None),
            Identity::Topic(found) | Identity::WithoutId(Some(found)) => found == id.topic,
            Identity::WithoutId(None) => true,
            Identity::Empty | Identity::Contradictory => false,
        };
        let metadata = PartitionMetadata::read(replica.path())?;
        let rank = Rank {
            assignment_epoch: metadata.map_or(0, |metadata| metadata.assignment.0),
            move_count: move_count::read(replica.path())?,
        };
        Ok(Some(Self {
            directory,
            rank: is_own.then_some(rank),
        }))
    }
}

/// The copy on disk that should replace the one at the recorded `location` as the replica, if any. The log directory of `location` must be online.
pub(super) fn successor(
    location: Option<&Location>,
    candidates: &[Candidate],
    is_in_table: impl Fn(LogDirIndex) -> bool,
) -> Option<Candidate> {
    let copies = || candidates.iter().filter(|copy| copy.rank.is_some());
    let newest = *copies().max_by_key(|copy| copy.rank)?;
    let Some(location) = location else {
        return Some(newest);
    };
    let is_present = copies().any(|copy| copy.directory == location.directory);
    // If a copy is newer than the location table records, the table was restored from a disk snapshot, so the copy wins. The exception is a
    // copy in a log directory that was removed from `log.dirs` and has returned.
    let is_newer = newest.rank > Some(location.rank)
        && newest.directory != location.directory
        && is_in_table(newest.directory);
    (!is_present || is_newer).then_some(newest)
}

/// The log directory to which an operator has moved the replica by hand, if any. Such a copy still has the recorded `Rank`, whereas a move by
/// the broker would have raised its move count.
pub(super) fn moved_by_hand(location: &Location, candidates: &[Candidate]) -> Option<LogDirIndex> {
    let copies = || candidates.iter().filter(|copy| copy.rank.is_some());
    let is_present = copies().any(|copy| copy.directory == location.directory);
    let same = copies().find(|copy| copy.rank == Some(location.rank))?;
    (!is_present && !location.is_stale).then_some(same.directory)
}

/// An extra copy of a partition's directory, outside the log directory that holds the replica.
#[derive(Debug)]
pub struct Surplus {
    pub id: TopicPartition,
    pub log_dir: LogDirIndex,
    pub(super) directory: PartitionDirectory,
    pub(super) fate: Fate,
}

/// What happens to an extra copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// A move or a reassignment has left the copy over, so it is deleted.
    Superseded,
    /// The replica was created again from another broker while the copy's directory was not in `log.dirs`. The copy is kept until the replica is
    /// in sync.
    Replaced,
    /// The copy may have records that the replica lacks.
    Kept,
}

impl Fate {
    /// `is_known`: the location table lists the log directory of `copy`.
    pub fn of(copy: &Candidate, is_known: bool, location: &Location, all: &[Candidate]) -> Self {
        let Some(rank) = copy.rank.filter(|rank| *rank < location.rank) else {
            return Self::Kept;
        };
        let live = all.iter().find(|live| live.directory == location.directory);
        // A move stores its count in the replica's directory. A replica that was created again has its count only in the table.
        let was_moved = live.and_then(|live| live.rank) > Some(rank);
        if rank.assignment_epoch == location.rank.assignment_epoch && !was_moved {
            Self::Replaced
        } else if is_known {
            Self::Superseded
        } else {
            Self::Kept
        }
    }
}

impl Surplus {
    /// Renames the copy, either for deletion (if superseded) or as a stray directory, and returns the new path. Call this only once the replica
    /// is open. Does blocking I/O.
    pub fn remove(&self) -> Result<Option<PathBuf>, FileError> {
        // The start has already renamed a directory of another topic.
        if !fs::is_dir(self.directory.path()) {
            return Ok(None);
        }
        let renamed = match self.fate {
            Fate::Superseded => self.directory.set_aside_reassigned()?,
            Fate::Replaced | Fate::Kept => Some(self.directory.displace()?),
        };
        let log_dir = self.directory.path().parent();
        dir::sync_dir(log_dir.expect("it lies in a log directory"))?;
        if let (Fate::Replaced, Some(stray)) = (self.fate, &renamed) {
            atomic_file::replace(&stray.join(REPLACED_COPY_FILE), &[])?;
        }
        Ok(renamed)
    }
}
