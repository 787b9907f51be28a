//! Creates a partition's directory, and distinguishes it from anything else that exists under the same name.
//!
//! ```text
//! nothing --mkdir--> empty --write partition.metadata--> has its topic id --sync that file, the directory and its parent--> hosted
//! ```
//!
//! A crash leaves one of these states, and the contents of the directory show which. The directory of a deleted topic is therefore never
//! mistaken for the directory of a new topic with the same name.

use std::io;
use std::path::{Path, PathBuf};

use corelog_base::model::{AssignmentEpoch, PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_io::planted::Planted;
use corelog_io::{dir, fs};

use super::file_names::LOCAL_START_FILE;
use super::partition_dir::{PartitionDirName, RemovedDirName};
use super::partition_metadata::PARTITION_METADATA_FILE;
use super::partition_metadata::PartitionMetadata;
use crate::checkpoint::CHECKPOINT_FILE;
use crate::checkpoint::PartitionCheckpoint;
use crate::leader_epochs::LEADER_EPOCHS_FILE;
use crate::segment::segment_name::{SWAP_SUFFIX, SegmentFileName, is_leftover};
use corelog_io::atomic_file;
use corelog_io::fault_point;
use corelog_io::file_error::FileError;

/// Which topic owns a directory that has a partition's name, according to the files in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    /// There is no such directory.
    Absent,
    /// The directory is empty, except perhaps for an unfinished `partition.metadata` from an interrupted creation.
    Empty,
    /// `partition.metadata` names the topic.
    Topic(TopicId),
    /// The directory has no usable topic id, for example because it predates `partition.metadata`. Holds the checkpoint's topic id, if any.
    WithoutId(Option<TopicId>),
    /// The directory's checkpoint belongs to another partition.
    Contradictory,
    /// The directory holds no file of a partition.
    Foreign,
}

impl Identity {
    /// Inspects `directory`. `partition` is the partition index in the directory's name.
    pub fn of(directory: &Path, partition: PartitionIndex) -> Result<Self, FileError> {
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::Absent),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(Self::Foreign),
            entries => entries.map_err(FileError::of("list", directory))?,
        };
        let metadata = PartitionMetadata::read(directory)?;
        let checkpoint = PartitionCheckpoint::read(directory)?.map(|it| it.partition);
        match (metadata, checkpoint) {
            (_, Ok(checkpoint)) if checkpoint.partition != partition => {
                return Ok(Self::Contradictory);
            }
            (Ok(metadata), Ok(checkpoint)) if checkpoint.topic != metadata.topic_id => {
                // The two topic ids differ, which no crash can cause. Only the checkpoint has a checksum, so treat `partition.metadata` as damaged.
                return Ok(Self::WithoutId(Some(checkpoint.topic)));
            }
            (Ok(metadata), _) => return Ok(Self::Topic(metadata.topic_id)),
            (Err(_), Ok(checkpoint)) => return Ok(Self::WithoutId(Some(checkpoint.topic))),
            (Err(_), Err(_)) => {}
        }
        let mut identity = Self::Empty;
        for entry in entries {
            let entry = entry.map_err(FileError::of("list", directory))?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if is_of_a_partition(&name) {
                return Ok(Self::WithoutId(None));
            }
            if !is_leftover(&name) {
                identity = Self::Foreign;
            }
        }
        Ok(identity)
    }

    /// The topic id that the files name, if any.
    pub fn topic(self) -> Option<TopicId> {
        match self {
            Self::Topic(topic) | Self::WithoutId(Some(topic)) => Some(topic),
            _ => None,
        }
    }
}

fn is_of_a_partition(file_name: &str) -> bool {
    SegmentFileName::parse(file_name).is_some()
        || file_name.ends_with(SWAP_SUFFIX)
        || file_name == LOCAL_START_FILE
        || [CHECKPOINT_FILE, PARTITION_METADATA_FILE, LEADER_EPOCHS_FILE].contains(&file_name)
}

/// What the caller expects to find of a partition on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The partition is new, so an existing directory without a topic id does not belong to it.
    Nothing,
    /// The partition may have a directory. A directory without a topic id predates `partition.metadata`, and is adopted.
    Anything,
    /// Like `Anything`, but a missing directory is an error and is not created.
    Directory,
}

#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} already exists and is not a partition directory; it was left unchanged", .0.display())]
    Foreign(PathBuf),
    #[error("{} no longer exists", .0.display())]
    Gone(PathBuf),
}

/// The directory that holds one partition's files.
#[derive(Clone, Debug)]
pub struct PartitionDirectory {
    path: PathBuf,
    topic: TopicName,
    partition: TopicPartition,
    assignment: AssignmentEpoch,
}

impl PartitionDirectory {
    pub fn new(log_dir: &Path, topic: &TopicName, partition: TopicPartition) -> Self {
        let name = PartitionDirName {
            topic: topic.clone(),
            partition: partition.partition,
        };
        Self {
            path: log_dir.join(name.to_string()),
            topic: topic.clone(),
            partition,
            assignment: AssignmentEpoch::INITIAL,
        }
    }

    /// Sets the assignment epoch: the partition epoch in which a reassignment added this replica. It distinguishes the replica from an earlier
    /// replica of the same partition on this broker.
    #[must_use]
    pub fn of_assignment(self, assignment: AssignmentEpoch) -> Self {
        Self { assignment, ..self }
    }

    /// Whether a reassignment has added the replica, and nothing shows that its directory has been created since. Does blocking I/O.
    pub fn awaits_creation(&self) -> Result<bool, FileError> {
        if self.assignment == AssignmentEpoch::INITIAL {
            return Ok(false);
        }
        let identity = Identity::of(&self.path, self.partition.partition)?;
        Ok(identity != Identity::Topic(self.partition.topic) || self.is_of_earlier_replica()?)
    }

    fn is_of_earlier_replica(&self) -> Result<bool, FileError> {
        Ok(self.assignment > AssignmentEpoch::INITIAL
            && !Planted::StaleReplicaReused.is_here()
            && PartitionMetadata::read(&self.path)?
                .is_ok_and(|found| found.assignment < self.assignment))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the partition's directory, or verifies that the existing one belongs to it. Another topic's directory is renamed as a stray, and
    /// its new path is added to `displaced`. Does blocking I/O. A new directory is durable once the caller has synced three things:
    /// `partition.metadata`, the new directory, and the log directory.
    pub fn claim(
        &self,
        expected: Expected,
        displaced: &mut Vec<PathBuf>,
    ) -> Result<(), ClaimError> {
        let own = self.partition.topic;
        match Identity::of(&self.path, self.partition.partition)? {
            Identity::Topic(topic) if topic == own && self.is_of_earlier_replica()? => {
                if expected == Expected::Directory {
                    return Err(ClaimError::Gone(self.path.clone()));
                }
                // The files are from an earlier replica of this partition. Adopt them: the caller has kept them, because no other replica exists.
                self.write_id()?;
            }
            Identity::Topic(topic) if topic == own || Planted::DirectoryTakenOver.is_here() => {}
            Identity::WithoutId(topic)
                if expected != Expected::Nothing && topic.is_none_or(|topic| topic == own) =>
            {
                match self.write_id() {
                    // On a full disk, serve the partition without `partition.metadata`. The next startup tries to write the file again.
                    Err(error) if error.is_disk_full() => {}
                    written => written?,
                }
            }
            Identity::Foreign => return Err(ClaimError::Foreign(self.path.clone())),
            _ if expected == Expected::Directory => {
                return Err(ClaimError::Gone(self.path.clone()));
            }
            Identity::Absent => {
                self.create()?;
                self.create_id()?;
            }
            Identity::Empty => self.create_id()?,
            Identity::Topic(_) | Identity::WithoutId(_) | Identity::Contradictory => {
                displaced.push(self.displace()?);
                self.create()?;
                self.create_id()?;
            }
        }
        Ok(())
    }

    /// Renames the directory for deletion, if it exists and belongs to this partition. Does blocking I/O. The caller must then sync the log
    /// directory. Returns the new path, or `None` if nothing is left to delete.
    pub fn set_aside(&self) -> Result<Option<PathBuf>, FileError> {
        let TopicPartition { topic, partition } = self.partition;
        self.set_aside_as(&RemovedDirName::deleted(&self.topic, topic, partition))
    }

    /// Like `set_aside`, for a replica that a reassignment has removed.
    pub fn set_aside_reassigned(&self) -> Result<Option<PathBuf>, FileError> {
        self.set_aside_as(&RemovedDirName::reassigned(
            &self.topic,
            self.partition.partition,
        ))
    }

    fn set_aside_as(&self, name: &RemovedDirName) -> Result<Option<PathBuf>, FileError> {
        match Identity::of(&self.path, self.partition.partition)? {
            Identity::Absent | Identity::Foreign => return Ok(None),
            Identity::Topic(topic) | Identity::WithoutId(Some(topic))
                if topic != self.partition.topic || Planted::DirectoryTakenOver.is_here() =>
            {
                return Ok(None);
            }
            _ => {}
        }
        let to = self.path.with_file_name(name.to_string());
        let renamed = fault_point::growth(|| fs::rename(&self.path, &to));
        match renamed.map_err(FileError::of("rename", &self.path)) {
            // A longer name may need a new block in the log directory, which a full disk lacks. So delete the files without the rename.
            // `partition.metadata` is deleted last, so that a crash never leaves files whose topic is unknown.
            Err(error) if error.is_disk_full() => self.remove_in_place().map(|()| None),
            renamed => renamed.map(|()| Some(to)),
        }
    }

    fn create(&self) -> Result<(), FileError> {
        fault_point::growth(|| fs::create_dir(&self.path))
            .map_err(FileError::of("create", &self.path))
    }

    fn create_id(&self) -> Result<(), FileError> {
        self.metadata().create(&self.path)
    }

    fn write_id(&self) -> Result<(), FileError> {
        self.metadata().write(&self.path)
    }

    fn metadata(&self) -> PartitionMetadata {
        PartitionMetadata {
            topic_id: self.partition.topic,
            assignment: self.assignment,
        }
    }

    /// Renames whatever has this name to a stray directory. Does blocking I/O. The caller must then sync the log directory.
    pub fn displace(&self) -> Result<PathBuf, FileError> {
        let name = RemovedDirName::stray(&self.topic, self.partition.partition);
        let to = self.path.with_file_name(name.to_string());
        fault_point::growth(|| fs::rename(&self.path, &to))
            .map_err(FileError::of("rename", &self.path))?;
        Ok(to)
    }

    fn remove_in_place(&self) -> Result<(), FileError> {
        let metadata = self.path.join(PARTITION_METADATA_FILE);
        for entry in fs::read_dir(&self.path).map_err(FileError::of("list", &self.path))? {
            let path = entry.map_err(FileError::of("list", &self.path))?.path();
            if path != metadata {
                atomic_file::remove(&path)?;
            }
        }
        dir::sync_dir(&self.path)?;
        atomic_file::remove(&metadata)?;
        fault_point::change(|| fs::remove_dir(&self.path))
            .map_err(FileError::of("remove", &self.path))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::checkpoint::RecoveryPoint;
    use corelog_base::model::{LeaderEpoch, Offset};
    use corelog_io::fault_point::planned::{self, Fault};

    const SEGMENT: &str = "00000000000000000000.log";

    fn id(topic: u128) -> TopicPartition {
        TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(topic)),
            partition: PartitionIndex(3),
        }
    }

    fn directory(log_dir: &Path, topic: u128) -> PartitionDirectory {
        PartitionDirectory::new(log_dir, &TopicName::new("t").unwrap(), id(topic))
    }

    fn write_checkpoint(directory: &Path, partition: TopicPartition) {
        let recovery_point = RecoveryPoint::segment_start(Offset(0), LeaderEpoch::UNKNOWN);
        let checkpoint = PartitionCheckpoint {
            partition,
            log_start_offset: Offset(0),
            recovery_point,
            high_watermark: recovery_point.mark(),
        };
        checkpoint.write(directory).unwrap();
    }

    fn write_id(directory: &Path, topic: u128) {
        let topic_id = id(topic).topic;
        let assignment = AssignmentEpoch::INITIAL;
        PartitionMetadata {
            topic_id,
            assignment,
        }
        .write(directory)
        .unwrap();
    }

    /// The states in which an earlier directory named `t-3` may be found. Those that have a topic id belong to topic 1.
    const LEFT: [&str; 9] = [
        "nothing",
        "empty",
        "unfinished id",
        "id",
        "id, records",
        "id, checkpoint, records",
        "checkpoint, records",
        "records",
        "damaged id, records",
    ];

    fn leave(what: &str, path: &Path) {
        if what == "nothing" {
            return;
        }
        fs::create_dir(path).unwrap();
        for part in what.split(", ") {
            match part {
                "empty" => {}
                "unfinished id" => fs::write(path.join("partition.metadata.tmp"), "vers").unwrap(),
                "id" => write_id(path, 1),
                "damaged id" => fs::write(path.join(PARTITION_METADATA_FILE), "vers").unwrap(),
                "checkpoint" => write_checkpoint(path, id(1)),
                "records" => fs::write(path.join(SEGMENT), "of topic 1").unwrap(),
                other => panic!("{other}"),
            }
        }
    }

    fn has_records(path: &Path) -> bool {
        path.join(SEGMENT).exists()
    }

    #[test]
    fn a_partition_adopts_its_own_records_and_never_another_topics() {
        for what in LEFT {
            for (topic, expected) in [
                (1, Expected::Anything),
                (1, Expected::Nothing),
                (2, Expected::Nothing),
            ] {
                let log_dir = tempfile::tempdir().unwrap();
                let claimed = directory(log_dir.path(), topic);
                leave(what, claimed.path());
                let had_records = has_records(claimed.path());
                let has_id = what.starts_with("id");
                let mut displaced = Vec::new();
                claimed.claim(expected, &mut displaced).unwrap();

                let identity = Identity::of(claimed.path(), PartitionIndex(3)).unwrap();
                assert_eq!(identity, Identity::Topic(id(topic).topic), "{what}");
                let is_own = topic == 1 && (has_id || expected == Expected::Anything);
                assert_eq!(has_records(claimed.path()), had_records && is_own, "{what}");
                let kept = displaced.iter().filter(|path| has_records(path)).count();
                assert_eq!(kept, usize::from(had_records && !is_own), "{what}");
            }
        }
    }

    /// Asserts that a startup gives the directory to the new topic 2, without the old topic's records, whatever state a failed `claim` has left.
    fn expect_whole_at_start(claimed: &PartitionDirectory, context: &str) {
        claimed.claim(Expected::Anything, &mut Vec::new()).unwrap();
        let identity = Identity::of(claimed.path(), PartitionIndex(3)).unwrap();
        assert_eq!(identity, Identity::Topic(id(2).topic), "{context}");
        assert!(!has_records(claimed.path()), "{context}");
    }

    #[test]
    fn the_next_claim_completes_a_claim_that_a_fault_interrupted() {
        let faults = [
            Fault::Dies,
            Fault::DiskFull,
            Fault::Fails(io::ErrorKind::Other),
            Fault::FailsAfter(io::ErrorKind::Other),
        ];
        for (what, fault) in LEFT
            .iter()
            .flat_map(|what| faults.map(|fault| (*what, fault)))
        {
            let change_count = planned::for_each_change(|at| {
                let log_dir = tempfile::tempdir().unwrap();
                let claimed = directory(log_dir.path(), 2);
                leave(what, claimed.path());
                let had_records = has_records(claimed.path());
                let mut displaced = Vec::new();
                let (result, has_met) = planned::with(at, fault, || {
                    claimed.claim(Expected::Nothing, &mut displaced)
                });
                let context = format!("{what}, {fault:?} at {at}");
                if result.is_ok() {
                    expect_whole_at_start(&claimed, &context);
                    return has_met;
                }
                // If the process survives the fault, it retries `claim`. After a crash, check the startup, unless the old records have no topic id.
                let names_topic_1 = what.starts_with("id") || what.starts_with("checkpoint");
                if fault != Fault::Dies {
                    claimed.claim(Expected::Nothing, &mut displaced).unwrap();
                    expect_whole_at_start(&claimed, &context);
                } else if names_topic_1 || !had_records {
                    expect_whole_at_start(&claimed, &context);
                }
                has_met
            });
            assert!(change_count > 0, "{what}");
        }
    }

    #[test]
    fn an_interrupted_deletion_never_gives_its_records_to_another_topic() {
        for fault in [
            Fault::Dies,
            Fault::DiskFull,
            Fault::Fails(io::ErrorKind::Other),
            Fault::FailsAfter(io::ErrorKind::Other),
        ] {
            planned::for_each_change(|at| {
                let log_dir = tempfile::tempdir().unwrap();
                let deleted = directory(log_dir.path(), 1);
                leave("id, checkpoint, records", deleted.path());
                let (_, has_met) = planned::with(at, fault, || deleted.set_aside());
                expect_whole_at_start(&directory(log_dir.path(), 2), &format!("{fault:?} at {at}"));
                has_met
            });
        }
    }

    #[test]
    fn files_that_name_two_partitions_belong_to_none() {
        let log_dir = tempfile::tempdir().unwrap();
        let claimed = directory(log_dir.path(), 1);
        leave("records", claimed.path());
        let of_checkpoint = TopicPartition {
            partition: PartitionIndex(4),
            ..id(1)
        };
        write_checkpoint(claimed.path(), of_checkpoint);
        let identity = Identity::of(claimed.path(), PartitionIndex(3)).unwrap();
        assert_eq!(identity, Identity::Contradictory);
        let mut displaced = Vec::new();
        claimed.claim(Expected::Anything, &mut displaced).unwrap();
        assert!(!has_records(claimed.path()) && has_records(&displaced[0]));
    }

    #[test]
    fn a_damaged_id_beside_a_checkpoint_costs_no_records() {
        let log_dir = tempfile::tempdir().unwrap();
        let claimed = directory(log_dir.path(), 1);
        leave("records", claimed.path());
        write_id(claimed.path(), 2);
        write_checkpoint(claimed.path(), id(1));
        let mut displaced = Vec::new();
        claimed.claim(Expected::Anything, &mut displaced).unwrap();
        assert!(has_records(claimed.path()) && displaced.is_empty());
        let identity = Identity::of(claimed.path(), PartitionIndex(3)).unwrap();
        assert_eq!(identity, Identity::Topic(id(1).topic), "the id is mended");
    }

    #[test]
    fn a_directory_that_is_not_a_partition_is_left_alone() {
        let log_dir = tempfile::tempdir().unwrap();
        let claimed = directory(log_dir.path(), 1);
        fs::create_dir(claimed.path()).unwrap();
        fs::write(claimed.path().join("notes.txt"), "precious").unwrap();
        for expected in [Expected::Anything, Expected::Nothing] {
            let refused = claimed.claim(expected, &mut Vec::new()).unwrap_err();
            assert!(matches!(refused, ClaimError::Foreign(_)), "{refused}");
        }
        assert_eq!(claimed.set_aside().unwrap(), None);
        assert!(claimed.path().join("notes.txt").exists());
    }

    #[test]
    fn a_partition_sets_aside_only_its_own_directory() {
        let log_dir = tempfile::tempdir().unwrap();
        let own = directory(log_dir.path(), 1);
        assert_eq!(own.set_aside().unwrap(), None);
        leave("id, checkpoint, records", own.path());
        assert_eq!(directory(log_dir.path(), 2).set_aside().unwrap(), None);
        let to = own.set_aside().unwrap().unwrap();
        assert!(has_records(&to) && !own.path().exists());
        let name = to.file_name().unwrap().to_str().unwrap().to_owned();
        assert_eq!(RemovedDirName::parse(&name).unwrap().to_string(), name);
    }

    #[test]
    fn an_interrupted_removal_in_place_keeps_the_topic_id() {
        let log_dir = tempfile::tempdir().unwrap();
        let own = directory(log_dir.path(), 1);
        leave("id, checkpoint, records", own.path());
        // A subdirectory makes the removal fail part-way.
        fs::create_dir(own.path().join("in the way")).unwrap();
        own.remove_in_place().unwrap_err();
        let identity = Identity::of(own.path(), PartitionIndex(3)).unwrap();
        assert_eq!(identity, Identity::Topic(id(1).topic));
        fs::remove_dir(own.path().join("in the way")).unwrap();
        own.remove_in_place().unwrap();
        assert!(!own.path().exists());
    }
}
