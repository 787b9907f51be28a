//! Describes each log directory of a broker, and moves replicas between them (KIP-113).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, ApiKey, DescribeLogDirsRequest};
use kafka_protocol::protocol::StrBytes;

use super::cluster::Cluster;
use super::configs::ConfigEntry;
use super::error::ClientError;
use super::log_dirs::DiskSpace;
use super::metadata::{Broker, TopicPartition, by_topic, topic_name};
use corelog_base::config::CORDONED_LOG_DIRS;
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::protocol::own_tags::{
    DELETING_BYTES, FILE_SYSTEM, HOME_DIRECTORY, RESERVED_BYTES,
};

/// The most partitions in one AlterReplicaLogDirs request. Longer lists are sent in several requests.
const PARTITIONS_PER_REQUEST_MAX: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    pub path: String,
    pub is_offline: bool,
    /// Whether the directory holds the broker's metadata log. Apache Kafka, and Corelog up to 0.3.0, do not report that.
    pub is_home: bool,
    /// Whether `cordoned.log.dirs` covers this directory. Always false until [`mark_cordoned`] has been called.
    pub is_cordoned: bool,
    /// The space of the directory's file system. `None` if the broker does not report it.
    pub space: Option<DiskSpace>,
    /// An id of the directory's file system, to tell which directories of one broker share one. `None` from Apache Kafka, which does not report it.
    pub file_system: Option<u64>,
    pub replica_sizes: BTreeMap<TopicPartition, u64>,
    /// The replicas that are moving into this directory, each with the bytes copied so far.
    pub incoming: BTreeMap<TopicPartition, u64>,
    /// The size of the deleted files that are not free yet. `None` if the broker does not report it.
    pub deleting_bytes: Option<u64>,
}

impl Directory {
    /// Converts a DescribeLogDirs result. If Corelog reports the bytes that the file system reserves, they are subtracted from the total size.
    pub(super) fn from_wire(result: &DescribeLogDirsResult) -> Self {
        let tagged = |tag| {
            let value = result.unknown_tagged_fields.get(&tag)?;
            Some(u64::from_be_bytes(*value.first_chunk()?))
        };
        let is_offline = result.error_code != 0;
        let (total_bytes, usable_bytes) = if is_offline {
            (result.total_bytes.max(0), 0)
        } else {
            (result.total_bytes, result.usable_bytes)
        };
        let known = u64::try_from(total_bytes).ok();
        let known = known.zip(u64::try_from(usable_bytes).ok());
        let mut directory = Self {
            path: result.log_dir.to_string(),
            is_offline,
            is_home: result.unknown_tagged_fields.contains_key(&HOME_DIRECTORY),
            space: known.map(|(total_bytes, usable_bytes)| DiskSpace {
                total_bytes: total_bytes.saturating_sub(tagged(RESERVED_BYTES).unwrap_or(0)),
                usable_bytes,
            }),
            file_system: tagged(FILE_SYSTEM),
            deleting_bytes: tagged(DELETING_BYTES),
            ..Self::default()
        };
        for topic in &result.topics {
            for replica in &topic.partitions {
                let sizes = if replica.is_future_key {
                    &mut directory.incoming
                } else {
                    &mut directory.replica_sizes
                };
                let name = TopicPartition::new(&topic.name, replica.partition_index);
                sizes.insert(name, replica.partition_size.max(0) as u64);
            }
        }
        directory
    }

    /// Whether the directory accepts new replicas.
    pub fn is_open(&self) -> bool {
        !self.is_offline && !self.is_cordoned
    }

    /// Whether `path` names this directory. A relative path is matched as a suffix, because it is relative to the broker's working directory.
    pub fn has_path(&self, path: &str) -> bool {
        let (own, path) = (Path::new(&self.path), Path::new(path));
        let normal = absolute_path(&Path::new("/").join(path));
        match normal.strip_prefix("/") {
            Ok(end) if path.is_relative() => end != Path::new("") && own.ends_with(end),
            _ => own == normal,
        }
    }

    /// The used fraction of the directory's file system, from 0 to 1. `None` if the directory is offline or its space is unknown.
    pub fn used_ratio(&self) -> Option<f64> {
        let space = self.space.filter(|_| !self.is_offline)?;
        Some(1.0 - space.usable_bytes as f64 / space.total_bytes.max(1) as f64)
    }

    pub fn log_bytes(&self) -> u64 {
        let sizes = self.replica_sizes.values().copied();
        sizes.fold(0, u64::saturating_add)
    }
}

/// Sets `is_cordoned` on each directory from `cordoned.log.dirs` in `configs`, which must be the configs of the directories' broker.
pub fn mark_cordoned(directories: &mut [Directory], configs: &[ConfigEntry]) {
    let entry = configs.iter().find(|entry| entry.name == CORDONED_LOG_DIRS);
    let list = entry.and_then(|entry| entry.value.as_deref());
    mark_listed(directories, list.unwrap_or_default());
}

fn mark_listed(directories: &mut [Directory], list: &str) {
    // If the broker has one log directory, any relative path means that directory, because the broker accepts no other relative path. An
    // absolute path must still match, because it may have been removed from `log.dirs` since it was cordoned.
    let is_only = directories.len() == 1;
    for directory in directories {
        let mut paths = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        directory.is_cordoned = paths.any(|path| {
            path == "*" || directory.has_path(path) || is_only && Path::new(path).is_relative()
        });
    }
}

/// Keeps the first directory of each file system.
pub fn one_per_file_system<'a>(
    directories: impl Iterator<Item = &'a Directory>,
) -> impl Iterator<Item = &'a Directory> {
    let mut seen = BTreeSet::new();
    directories.filter(move |directory| directory.file_system.is_none_or(|id| seen.insert(id)))
}

/// Sums the space of the online directories, counting each file system once. If all directories are offline, sums those, with no usable bytes.
pub(super) fn total_space(directories: &[Directory]) -> Option<DiskSpace> {
    let is_all_offline = directories.iter().all(|directory| directory.is_offline);
    let counted = (directories.iter()).filter(|directory| is_all_offline || !directory.is_offline);
    let spaces = one_per_file_system(counted).filter_map(|directory| directory.space);
    spaces.reduce(|sum, space| DiskSpace {
        total_bytes: sum.total_bytes.saturating_add(space.total_bytes),
        usable_bytes: sum.usable_bytes.saturating_add(space.usable_bytes),
    })
}

pub(super) fn asking_for_reserve() -> DescribeLogDirsRequest {
    DescribeLogDirsRequest::default().with_unknown_tagged_field(RESERVED_BYTES, Default::default())
}

impl Cluster {
    /// Describes the broker's log directories, in the order of its `log.dirs`. The used fraction of each matches what `df` shows.
    pub fn directories(&mut self, broker: &Broker) -> Result<Vec<Directory>, ClientError> {
        let results = self.log_dir_results(broker, asking_for_reserve().with_topics(None))?;
        Ok(results.iter().map(Directory::from_wire).collect())
    }

    /// Like `directories`, without the replicas, which makes the response small.
    pub fn directory_spaces(&mut self, broker: &Broker) -> Result<Vec<Directory>, ClientError> {
        let request = asking_for_reserve().with_topics(Some(Vec::new()));
        let results = self.log_dir_results(broker, request)?;
        Ok(results.iter().map(Directory::from_wire).collect())
    }

    pub(super) fn log_dir_results(
        &mut self,
        broker: &Broker,
        request: DescribeLogDirsRequest,
    ) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
        let request = request
            .with_unknown_tagged_field(FILE_SYSTEM, Default::default())
            .with_unknown_tagged_field(DELETING_BYTES, Default::default())
            .with_unknown_tagged_field(HOME_DIRECTORY, Default::default());
        self.ask(&broker.address, |connection| {
            let response = connection.call(&request)?;
            let about = format!("broker {}", broker.node);
            connection.refuse_error(ApiKey::DescribeLogDirs, &about, response.error_code, None)?;
            Ok(response.results)
        })
    }

    /// Starts to move each replica to the log directory with the given path (AlterReplicaLogDirs). Naming a replica's current directory cancels
    /// its move. Returns the moves that the broker has rejected. After an error, it is safe to send all moves again.
    pub fn move_to_directories(
        &mut self,
        broker: &Broker,
        moves: &[(TopicPartition, String)],
    ) -> Result<Vec<(TopicPartition, ClientError)>, ClientError> {
        let mut rejected = Vec::new();
        for chunk in moves.chunks(PARTITIONS_PER_REQUEST_MAX) {
            let request = request_for(chunk);
            self.ask(&broker.address, |connection| {
                for topic in connection.call(&request)?.results {
                    for result in topic.partitions {
                        let name = TopicPartition::new(&topic.topic_name, result.partition_index);
                        let about = format!("{name} on broker {}", broker.node);
                        let (api, code) = (ApiKey::AlterReplicaLogDirs, result.error_code);
                        let refused = connection.refuse_error(api, &about, code, None).err();
                        rejected.extend(refused.map(|error| (name, error)));
                    }
                }
                Ok(())
            })?;
        }
        Ok(rejected)
    }
}

fn request_for(moves: &[(TopicPartition, String)]) -> AlterReplicaLogDirsRequest {
    let paths: BTreeSet<_> = moves.iter().map(|(_, path)| path).collect();
    let directory = |path: &String| {
        let names = moves.iter().filter(|(_, target)| target == path);
        let topics = by_topic(names.map(|(name, _)| (name, ()))).into_iter();
        let topics = topics.map(|(topic, partitions)| {
            AlterReplicaLogDirTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions.into_iter().map(|(index, ())| index).collect())
        });
        AlterReplicaLogDir::default()
            .with_path(StrBytes::from_string(path.clone()))
            .with_topics(topics.collect())
    };
    AlterReplicaLogDirsRequest::default().with_dirs(paths.into_iter().map(directory).collect())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_log_dirs_response::{
        DescribeLogDirsPartition, DescribeLogDirsTopic,
    };

    use super::*;

    fn result(path: &'static str, file_system: u64) -> DescribeLogDirsResult {
        DescribeLogDirsResult::default()
            .with_log_dir(StrBytes::from_static_str(path))
            .with_total_bytes(100)
            .with_usable_bytes(30)
            .with_unknown_tagged_field(FILE_SYSTEM, file_system.to_be_bytes().to_vec().into())
    }

    #[test]
    fn the_total_counts_a_shared_file_system_once_and_an_offline_directory_not_at_all() {
        let offline = result("/d", 3).with_error_code(56);
        let results = [result("/a", 1), result("/b", 1), result("/c", 2), offline];
        let all = results.each_ref().map(Directory::from_wire);
        let total = |all| total_space(all).map(|space| (space.total_bytes, space.usable_bytes));
        assert_eq!(total(&all), Some((200, 60)));
        assert_eq!(total(&all[3..]), Some((100, 0)));
    }

    #[test]
    fn a_future_replica_is_not_one_of_the_directorys_replicas() {
        let partition = |index, is_future| {
            DescribeLogDirsPartition::default()
                .with_partition_index(index)
                .with_partition_size(7)
                .with_is_future_key(is_future)
        };
        let topic = DescribeLogDirsTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition(0, false), partition(1, true)]);
        let directory = Directory::from_wire(&result("/a", 1).with_topics(vec![topic]));
        assert_eq!(directory.log_bytes(), 7);
        assert_eq!(
            directory.incoming,
            [(TopicPartition::new("t", 1), 7)].into()
        );
    }

    #[test]
    fn a_cordon_covers_only_the_directories_that_it_names() {
        let mut all = [result("/m/a", 1), result("/m/aa", 2)].map(|it| Directory::from_wire(&it));
        for (list, expected) in [
            ("", [false, false]),
            ("*", [true, true]),
            ("/m/a/", [true, false]),
            ("./aa", [false, true]),
            ("/m/aa/../a, /m/aa", [true, true]),
        ] {
            mark_listed(&mut all, list);
            assert_eq!(all.each_ref().map(|it| it.is_cordoned), expected, "{list}");
        }
    }

    #[test]
    fn the_cordon_of_a_removed_directory_does_not_pass_to_the_last_one() {
        let mut only = [Directory::from_wire(&result("/m/a", 1))];
        for (list, expected) in [
            ("/m/b", false),
            ("/m/a", true),
            ("../m/a/x/..", true),
            (".", true),
        ] {
            mark_listed(&mut only, list);
            assert_eq!(only[0].is_cordoned, expected, "{list}");
        }
    }
}
