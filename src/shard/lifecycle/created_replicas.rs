//! Records which replicas this broker has ever created. Startup uses the list to tell a lost directory from one that was never created: a
//! replica without a directory has lost its log only if it is listed here. An unlisted replica has acknowledged nothing and stays eligible.
//!
//! ```text
//! created-replicas        written at each startup: all partitions of the startup image
//! created-replicas.<N>    written by shard N after it has synced new directories and before it serves them
//!
//! body of each, in a `ChecksumFrame`: | shard count | (topic id, partition count) ... |
//! ```
//!
//! Listing too many replicas is safe: a listed replica without a directory counts as lost. So every replica counts as created if
//! `created-replicas` is missing, as in the directory of an older release, or if any file is damaged. A node that runs alone keeps no list,
//! because it has no other replicas to elect.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::placement;
use corelog_base::config::BrokerConfig;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{ShardId, TopicId, TopicPartition};
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::{archive, atomic_file, dir};
use corelog_metadata::MetadataImage;

const FILE_NAME: &str = "created-replicas";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLCR",
    version: 1,
};

/// An upper bound on a file's size: twice the size of a list in which every partition is a topic of its own.
const FILE_BYTES_MAX: u64 = 64 * PARTITIONS_PER_CLUSTER_MAX as u64;

/// The content of one `created-replicas` file.
#[derive(Debug, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub(super) struct TopicList {
    /// The shard count of the process that wrote the file.
    shard_count: u16,
    partition_counts: BTreeMap<u128, i32>,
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
}

enum Stored {
    Missing,
    Damaged,
    List(TopicList),
}

impl CreatedReplicas {
    /// Reads the `created-replicas` files in `log_dir`. Does blocking I/O.
    pub fn read(log_dir: &Path) -> Result<Self, FileError> {
        let Stored::List(of_start) = Stored::read(&log_dir.join(FILE_NAME))? else {
            return Ok(Self::Unknown);
        };
        let mut of_shards = BTreeMap::new();
        for shard in 0..of_start.shard_count {
            match Stored::read(&shard_path(log_dir, ShardId(shard)))? {
                Stored::Missing => {}
                Stored::Damaged => return Ok(Self::Unknown),
                Stored::List(list) => drop(of_shards.insert(shard, list)),
            }
        }
        Ok(Self::Listed(Lists {
            of_start,
            of_shards,
        }))
    }

    /// Whether the replica may have been served by this broker.
    pub fn may_include(&self, id: TopicPartition) -> bool {
        let Self::Listed(lists) = self else {
            return true;
        };
        let owner = placement::owner_of(id, lists.of_start.shard_count);
        // A shard's file may predate the last startup. That is harmless: it then lists nothing that the startup file lacks.
        let of_owner = lists.of_shards.get(&owner.0);
        lists.of_start.includes(id) || of_owner.is_some_and(|list| list.includes(id))
    }

    /// Records all partitions of `image` as created. Call this once their directories are synced and before the shards start. Does blocking I/O.
    pub fn write_at_start(
        config: &BrokerConfig,
        image: &MetadataImage,
        shard_count: u16,
    ) -> Result<(), FileError> {
        let path = config.log_dir.join(FILE_NAME);
        if let Some(list) = TopicList::of(config, image, shard_count) {
            match list.write(&path) {
                // The broker must start on a full disk. The old file would list too few replicas, so remove it: all replicas then count as created.
                Err(error) if error.is_disk_full() => {}
                written => return written,
            }
        }
        atomic_file::remove(&path)?;
        dir::sync_dir(&config.log_dir)
    }
}

impl TopicList {
    /// The partition count of each topic in `image`. `None` on a single node, which keeps no `created-replicas` file.
    pub fn of(config: &BrokerConfig, image: &MetadataImage, shard_count: u16) -> Option<Self> {
        let counts = image
            .topics()
            .map(|topic| (key(topic.id), topic.partition_count()));
        (!config.cluster.is_single).then(|| Self {
            shard_count,
            partition_counts: counts.collect(),
        })
    }

    /// Writes the `created-replicas.<N>` file of `shard`, and syncs it. Does blocking I/O.
    pub fn write_for_shard(&self, log_dir: &Path, shard: ShardId) -> Result<(), FileError> {
        self.write(&shard_path(log_dir, shard))
    }

    fn write(&self, path: &Path) -> Result<(), FileError> {
        atomic_file::replace(path, &FRAME.wrap(&archive::encode(self)))
    }

    fn includes(&self, id: TopicPartition) -> bool {
        let count = self.partition_counts.get(&key(id.topic));
        count.is_some_and(|count| id.partition.0 < *count)
    }
}

impl Stored {
    fn read(path: &Path) -> Result<Self, FileError> {
        let Some(file) = atomic_file::read(path, FILE_BYTES_MAX)? else {
            return Ok(Self::Missing);
        };
        let body = FRAME.unwrap(&file).ok();
        let list = body.and_then(|body| archive::decode::<TopicList>(&body).ok());
        Ok(match list.filter(|list| list.shard_count > 0) {
            Some(list) => Self::List(list),
            None => {
                tracing::warn!(path = %path.display(), "the file is damaged; every replica without a directory is treated as lost");
                Self::Damaged
            }
        })
    }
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
    use corelog_base::model::{NodeId, PartitionIndex};
    use corelog_metadata::{ClusterId, MetadataRecord, Partition};

    /// With two shards, shard 0 owns this topic's even partitions.
    const TOPIC: u128 = 2;

    fn config(log_dir: &Path) -> BrokerConfig {
        let settings = [("node.id", "1")].into_iter().collect();
        let mut config = BrokerConfig::from_file_settings(settings).unwrap();
        (config.log_dir, config.cluster.is_single) = (log_dir.to_owned(), false);
        config
    }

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

    /// Returns those of partitions 0 to 5 that count as created.
    fn included(log_dir: &Path) -> Vec<i32> {
        let created = CreatedReplicas::read(log_dir).unwrap();
        let id = |index| TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(TOPIC)),
            partition: PartitionIndex(index),
        };
        (0..6).filter(|&at| created.may_include(id(at))).collect()
    }

    /// Simulates a startup with two partitions. The topic then grows to five, and only shard 0 of 2 has recorded that.
    fn half_created(log_dir: &Path) -> BrokerConfig {
        let config = config(log_dir);
        CreatedReplicas::write_at_start(&config, &image(2), 2).unwrap();
        let list = TopicList::of(&config, &image(5), 2).unwrap();
        list.write_for_shard(log_dir, ShardId(0)).unwrap();
        config
    }

    #[test]
    fn a_shard_lists_only_its_own_partitions_and_a_start_lists_all() {
        let dir = tempfile::tempdir().unwrap();
        let config = half_created(dir.path());
        assert_eq!(included(dir.path()), [0, 1, 2, 4]);
        CreatedReplicas::write_at_start(&config, &image(5), 3).unwrap();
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
    fn a_start_that_keeps_no_list_leaves_no_stale_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = half_created(dir.path());
        config.cluster.is_single = true;
        CreatedReplicas::write_at_start(&config, &image(5), 2).unwrap();
        assert_eq!(included(dir.path()).len(), 6);
    }
}
