//! Records which replicas this broker has ever created. Startup uses the list to tell a lost directory from one that was never created: a
//! replica without a directory has lost its log only if it is listed here. An unlisted replica has acknowledged nothing and stays eligible.
//!
//! ```text
//! created-replicas        written at each startup: all partitions of the startup image
//! created-replicas.<N>    written by shard N after it has synced new directories and before it serves them
//!
//! body of each, in a `ChecksumFrame`: | shard count | (topic id, partition count) ... |        version 1
//!                                     | the same | the replicas whose creation has failed |    version 2, only if there are any
//!                                     | (topic id, partition indexes) ... |                 version 3, of a shard
//! ```
//!
//! Releases up to 0.4.0 wrote a shard's file in version 1 or 2.
//! It counts only for the partitions that `placement::owner_of` gives that shard.
//!
//! Listing too many replicas loses nothing: a listed replica without a directory counts as lost. So every replica may have been created if
//! `created-replicas` is missing, as in the directory of an older release, or if any file is damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::log_dirs::{CREATED_REPLICAS_FILE as FILE_NAME, reserve};
use crate::placement;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{NodeId, ShardId, TopicId, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::{archive, atomic_file, dir};
use corelog_metadata::MetadataImage;
use corelog_metadata::shards::ShardOwners;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLCR",
    version: 1,
};

const FRAME_WITH_EXCEPTIONS: ChecksumFrame = ChecksumFrame {
    version: 2,
    ..FRAME
};

const FRAME_OF_REPLICAS: ChecksumFrame = ChecksumFrame {
    version: 3,
    ..FRAME
};

/// An upper bound on a file's size: twice the size of a list in which every partition is a topic of its own, and an exception.
const FILE_BYTES_MAX: u64 = 128 * PARTITIONS_PER_CLUSTER_MAX as u64;

/// The content of one `created-replicas` file.
#[derive(Debug, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct TopicList {
    topics: Topics,
    /// The partitions of `topics` that have not been created, sorted.
    exceptions: Vec<TopicPartition>,
}

#[derive(Debug, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Topics {
    /// The shard count of the process that wrote the file.
    shard_count: u16,
    partition_counts: BTreeMap<u128, i32>,
}

/// The content of a file of version 3.
type ReplicasByTopic = BTreeMap<u128, Vec<i32>>;

/// What a shard writes to its `created-replicas.<N>` file, before the uncreated replicas are taken out.
pub(super) struct ShardList {
    shard: ShardId,
    replicas: Vec<TopicPartition>,
}

#[derive(Debug)]
pub enum CreatedReplicas {
    Unknown,
    Listed(Lists),
}

#[derive(Debug)]
pub struct Lists {
    of_start: TopicList,
    of_shards: BTreeMap<u16, TopicList>,
    /// From the files of version 3.
    replicas: BTreeSet<(u128, i32)>,
}

enum Stored {
    Missing,
    Damaged,
    List(TopicList),
    Replicas(ReplicasByTopic),
}

impl CreatedReplicas {
    /// Reads the `created-replicas` files in `log_dir`. Does blocking I/O.
    pub fn read(log_dir: &Path) -> Result<Self, FileError> {
        let Stored::List(of_start) = Stored::read(&log_dir.join(FILE_NAME))? else {
            return Ok(Self::Unknown);
        };
        let (mut of_shards, mut replicas) = (BTreeMap::new(), BTreeSet::new());
        for shard in 0..of_start.topics.shard_count {
            match Stored::read(&shard_path(log_dir, ShardId(shard)))? {
                Stored::Missing => {}
                Stored::Damaged => return Ok(Self::Unknown),
                // With another shard count, the file's exceptions are those of other partitions.
                Stored::List(list) if list.topics.shard_count != of_start.topics.shard_count => {}
                Stored::List(list) => drop(of_shards.insert(shard, list)),
                Stored::Replicas(by_topic) => {
                    for (topic, indexes) in by_topic {
                        replicas.extend(indexes.into_iter().map(|index| (topic, index)));
                    }
                }
            }
        }
        Ok(Self::Listed(Lists {
            of_start,
            of_shards,
            replicas,
        }))
    }

    /// Whether the replica may have been served by this broker.
    pub fn may_include(&self, id: TopicPartition) -> bool {
        let Self::Listed(lists) = self else {
            return true;
        };
        let owner = placement::owner_of(id, lists.of_start.topics.shard_count);
        // A shard's file may predate the last startup. That is harmless: it then lists nothing that the startup file lacks.
        let of_owner = lists.of_shards.get(&owner.0);
        lists.of_start.includes(id)
            || lists.replicas.contains(&(key(id.topic), id.partition.0))
            || of_owner.is_some_and(|list| list.includes(id))
    }
}

/// Records all partitions of `image` as created, except those in `uncreated`. Call this once their directories are synced and before the shards
/// start. Does blocking I/O.
pub fn record_at_start(
    home: &Path,
    image: &MetadataImage,
    shard_count: u16,
    uncreated: BTreeSet<TopicPartition>,
) -> Result<(), FileError> {
    let path = home.join(FILE_NAME);
    match TopicList::of(image, shard_count)
        .without(uncreated)
        .write(&path)
    {
        // The broker must start on a full disk. The old file would list too few replicas, so remove it: all replicas then count as created.
        Err(error) if error.is_disk_full() => {}
        written => return written,
    }
    atomic_file::remove(&path)?;
    dir::sync_dir(home)
}

impl ShardList {
    /// The replicas in `image` that `shard` of broker `node` owns.
    pub fn of(image: &MetadataImage, node: NodeId, owners: &ShardOwners, shard: ShardId) -> Self {
        let partitions = image.topics().flat_map(|topic| topic.partitions_from(0));
        let own = partitions
            .filter(|(id, state)| state.replicas.contains(&node) && owners.owner_of(*id) == shard);
        let replicas = own.map(|(id, _)| id).collect();
        Self { shard, replicas }
    }

    /// Writes the shard's file, and syncs it. Does blocking I/O.
    pub fn write(self, home: &Path, uncreated: BTreeSet<TopicPartition>) -> Result<(), FileError> {
        let path = shard_path(home, self.shard);
        let mut by_topic = ReplicasByTopic::new();
        for id in self.replicas.iter().filter(|id| !uncreated.contains(id)) {
            by_topic
                .entry(key(id.topic))
                .or_default()
                .push(id.partition.0);
        }
        replace(&path, &FRAME_OF_REPLICAS.wrap(&archive::encode(&by_topic)))
    }
}

impl TopicList {
    /// All partitions of `image`.
    fn of(image: &MetadataImage, shard_count: u16) -> Self {
        let counts = image
            .topics()
            .map(|topic| (key(topic.id), topic.partition_count()));
        let topics = Topics {
            shard_count,
            partition_counts: counts.collect(),
        };
        Self::all_of(topics)
    }

    fn all_of(topics: Topics) -> Self {
        let exceptions = Vec::new();
        Self { topics, exceptions }
    }

    fn without(self, uncreated: BTreeSet<TopicPartition>) -> Self {
        let exceptions = uncreated.into_iter().collect();
        Self { exceptions, ..self }
    }

    fn write(&self, path: &Path) -> Result<(), FileError> {
        let file = if self.exceptions.is_empty() {
            FRAME.wrap(&archive::encode(&self.topics))
        } else {
            FRAME_WITH_EXCEPTIONS.wrap(&archive::encode(self))
        };
        replace(path, &file)
    }

    fn includes(&self, id: TopicPartition) -> bool {
        let count = self.topics.partition_counts.get(&key(id.topic));
        count.is_some_and(|count| id.partition.0 < *count)
            && self.exceptions.binary_search(&id).is_err()
    }
}

impl Stored {
    fn read(path: &Path) -> Result<Self, FileError> {
        let Some(file) = bad_sectors::read(path, FILE_BYTES_MAX)? else {
            return Ok(Self::Missing);
        };
        let replicas = FRAME_OF_REPLICAS.unwrap(&file).ok();
        if let Some(replicas) = replicas.and_then(|body| archive::decode(&body).ok()) {
            return Ok(Self::Replicas(replicas));
        }
        let list = match (FRAME.unwrap(&file), FRAME_WITH_EXCEPTIONS.unwrap(&file)) {
            (Ok(body), _) => archive::decode::<Topics>(&body).ok().map(TopicList::all_of),
            (_, Ok(body)) => archive::decode::<TopicList>(&body).ok(),
            (Err(_), Err(_)) => None,
        };
        Ok(match list.filter(|list| list.topics.shard_count > 0) {
            Some(list) => Self::List(list),
            None => {
                tracing::warn!(path = %path.display(), "the file is damaged; every replica without a directory is treated as lost");
                Self::Damaged
            }
        })
    }
}

fn replace(path: &Path, file: &[u8]) -> Result<(), FileError> {
    let home = path.parent().expect("it lies in the home directory");
    reserve::draw_on(home, || atomic_file::replace(path, file))
}

fn key(topic: TopicId) -> u128 {
    topic.0.as_u128()
}

fn shard_path(log_dir: &Path, shard: ShardId) -> PathBuf {
    log_dir.join(format!("{FILE_NAME}.{}", shard.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::PartitionIndex;
    use corelog_metadata::{ClusterId, MetadataRecord, NodeRecord, Partition, Registration};

    /// With two shards, shard 0 owns this topic's even partitions.
    const TOPIC: u128 = 2;

    fn image(partition_count: usize) -> MetadataImage {
        let created = MetadataRecord::TopicCreated {
            topic_id: TOPIC,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NodeId(1)])).into(); partition_count],
            settings: Vec::new(),
        };
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        empty.apply(&[created]).unwrap()
    }

    fn id(index: i32) -> TopicPartition {
        TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(TOPIC)),
            partition: PartitionIndex(index),
        }
    }

    /// Returns those of partitions 0 to 5 that count as created.
    fn included(log_dir: &Path) -> Vec<i32> {
        let created = CreatedReplicas::read(log_dir).unwrap();
        (0..6).filter(|&at| created.may_include(id(at))).collect()
    }

    /// Simulates a startup with two partitions. The topic then grows to five, and only shard 0 of 2 has recorded that,
    /// in the form of release 0.4.0.
    fn half_created(log_dir: &Path) {
        record_at_start(log_dir, &image(2), 2, BTreeSet::new()).unwrap();
        let list = TopicList::of(&image(5), 2);
        list.write(&shard_path(log_dir, ShardId(0))).unwrap();
    }

    #[test]
    fn a_shard_lists_the_replicas_that_the_image_gives_it() {
        let dir = tempfile::tempdir().unwrap();
        let broker = Registration {
            shard_count: 2,
            ..Registration::example(NodeId(1), None)
        };
        let registered = [NodeRecord::BrokerRegistered(broker).into()];
        let grown = image(6).apply(&registered).unwrap();
        record_at_start(dir.path(), &image(1), 2, BTreeSet::new()).unwrap();
        let owners = ShardOwners::of(&grown, NodeId(1), 2);
        let list = ShardList::of(&grown, NodeId(1), &owners, ShardId(1));
        list.write(dir.path(), [id(3)].into()).unwrap();
        assert_eq!(included(dir.path()), [0, 1, 5]);
    }

    #[test]
    fn a_shard_lists_only_its_own_partitions_and_a_start_lists_all() {
        let dir = tempfile::tempdir().unwrap();
        half_created(dir.path());
        assert_eq!(included(dir.path()), [0, 1, 2, 4]);
        record_at_start(dir.path(), &image(5), 3, BTreeSet::new()).unwrap();
        assert_eq!(included(dir.path()), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn every_replica_counts_as_created_without_an_intact_list() {
        for name in [FILE_NAME, "created-replicas.0"] {
            let dir = tempfile::tempdir().unwrap();
            assert_eq!(included(dir.path()).len(), 6);
            half_created(dir.path());
            std::fs::write(dir.path().join(name), "damaged").unwrap();
            assert_eq!(included(dir.path()).len(), 6, "{name}");
        }
    }

    #[test]
    fn a_replica_whose_creation_has_failed_is_not_listed_until_it_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        half_created(dir.path());
        record_at_start(dir.path(), &image(6), 1, [id(2), id(5)].into()).unwrap();
        assert_eq!(included(dir.path()), [0, 1, 3, 4]);
        let list = ShardList::of(&image(6), NodeId(1), &ShardOwners::computed(1), ShardId(0));
        list.write(dir.path(), [id(5)].into()).unwrap();
        assert_eq!(included(dir.path()), [0, 1, 2, 3, 4]);
    }
}
