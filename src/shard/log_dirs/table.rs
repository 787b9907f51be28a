//! The table of a broker's log directories and of each replica's location, and its file `__metadata/log-directories`.
//!
//! The file is a `Stored`, serialized with rkyv, in a `ChecksumFrame`. So the rkyv layout of the types below is the file format.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::error::LogDirsError;
use super::reserve;
use corelog_base::model::TopicPartition;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_controller::METADATA_DIRECTORY;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_io::file_error::FileError;
use corelog_io::{archive, atomic_file};
use corelog_metadata::DirectoryId;

const FILE_NAME: &str = "log-directories";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLLD",
    version: 1,
};

/// An upper bound on the file's size. It is enough even if every partition of the cluster is moving.
const FILE_BYTES_MAX: u64 = 256 * PARTITIONS_PER_CLUSTER_MAX as u64;

/// An index into `Table::directories`. While the broker runs, that is also the index in `log.dirs`, and the unlisted directories follow.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct LogDirIndex(u16);

impl LogDirIndex {
    pub const FIRST: Self = Self(0);

    pub fn new(position: usize) -> Self {
        Self(u16::try_from(position).expect("log.dirs is bounded"))
    }

    pub fn position(self) -> usize {
        self.0.into()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub(super) struct Directory {
    pub id: DirectoryId,
    /// The directory's absolute path at the last startup.
    pub path: String,
    /// A lower bound of the number in the directory's `directory.stamp`. 0: the directory may not be formatted yet, and holds no replica.
    pub stamp_number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub(super) struct Location {
    pub directory: LogDirIndex,
    pub rank: Rank,
    /// The replica may lack synced records, and the controller has not learnt that yet.
    pub is_stale: bool,
}

/// The version of a partition's directory on this broker. If several copies are found, the one with the higher rank is newer.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub(super) struct Rank {
    pub assignment_epoch: i32,
    pub move_count: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub directories: Vec<Directory>,
    pub replicas: BTreeMap<TopicPartition, Location>,
    /// The target log directory of each move in progress.
    pub moves: BTreeMap<TopicPartition, LogDirIndex>,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Stored {
    directories: Vec<Directory>,
    replicas: Vec<(TopicPartition, Location)>,
    moves: Vec<(TopicPartition, LogDirIndex)>,
}

impl Table {
    /// Reads the table from the directory that holds the metadata log. `None` if the file is missing or damaged. Does blocking I/O.
    pub fn read(home: &Path) -> Result<Option<Self>, LogDirsError> {
        let path = path(home);
        let Some(file) = bad_sectors::read(&path, FILE_BYTES_MAX)? else {
            return Ok(None);
        };
        let stored = match FRAME.unwrap(&file) {
            Err(FrameDamage::Version { found: version, .. }) => {
                return Err(LogDirsError::Version { path, version });
            }
            body => body
                .ok()
                .and_then(|body| archive::decode::<Stored>(&body).ok()),
        };
        let table = stored.map(|stored| Self {
            directories: stored.directories,
            replicas: stored.replicas.into_iter().collect(),
            moves: stored.moves.into_iter().collect(),
        });
        let table = table.filter(Self::is_consistent);
        if table.is_none() {
            tracing::warn!(path = %path.display(), "the file is damaged; rebuilding it from the log directories");
        }
        Ok(table)
    }

    /// Replaces the table's file atomically and durably. Does blocking I/O.
    pub fn write(&self, home: &Path) -> Result<(), FileError> {
        assert!(self.is_consistent(), "the table is inconsistent");
        let stored = Stored {
            directories: self.directories.clone(),
            replicas: self.replicas.clone().into_iter().collect(),
            moves: self.moves.clone().into_iter().collect(),
        };
        let file = FRAME.wrap(&archive::encode(&stored));
        reserve::draw_on(home, || atomic_file::replace(&path(home), &file))
    }

    /// Whether `stored` can stand in for this table: it has all of its directories, and the same replicas in the same places.
    pub fn is_covered_by(&self, stored: &Self) -> bool {
        let ids =
            |table: &Self| BTreeSet::from_iter(table.directories.iter().map(|entry| entry.id.0));
        let places = |table: &Self| {
            let replicas = table.replicas.iter().map(|(id, at)| {
                let directory = table.directories[at.directory.position()].id;
                (*id, directory, at.rank, at.is_stale)
            });
            Vec::from_iter(replicas)
        };
        ids(self).is_subset(&ids(stored)) && places(self) == places(stored)
    }

    pub fn remove(&mut self, id: TopicPartition) {
        self.replicas.remove(&id);
        self.moves.remove(&id);
    }

    /// Every index names a directory, and every move takes a replica to another directory.
    fn is_consistent(&self) -> bool {
        let exists = |index: LogDirIndex| index.position() < self.directories.len();
        let mut locations = self.replicas.values();
        locations.all(|location| exists(location.directory))
            && self.moves.iter().all(|(id, target)| {
                let location = self.replicas.get(id);
                exists(*target) && location.is_some_and(|location| location.directory != *target)
            })
    }
}

fn path(home: &Path) -> PathBuf {
    home.join(METADATA_DIRECTORY).join(FILE_NAME)
}
