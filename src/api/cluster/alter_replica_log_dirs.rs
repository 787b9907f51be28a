//! AlterReplicaLogDirs (key 34), versions 1 and 2. KIP-113, KIP-1066 (cordoned directories).

use std::collections::BTreeMap;
use std::path::Path;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName as WireTopicName,
};

use crate::context::ApiContext;
use corelog_base::model::{PartitionIndex, TopicName, TopicPartition};
use corelog_io::executor;
use corelog_shard::log_dirs::{LogDirIndex, MoveRefusal};

/// A value for each topic and partition.
type ByPartition<T> = BTreeMap<WireTopicName, BTreeMap<i32, T>>;

/// Records the requested moves in the broker's table of log directories, and saves it before responding, so an accepted move survives a crash.
/// The shards pick the moves up from that table and copy the replicas in the background.
pub async fn handle(
    context: ApiContext,
    request: AlterReplicaLogDirsRequest,
    _version: i16,
) -> AlterReplicaLogDirsResponse {
    let log_dirs = context.shard.log_dirs();
    let targets = by_partition(&request, |path| {
        log_dirs.find(path).filter(|_| path.is_absolute())
    });
    let mut codes = ByPartition::new();
    for (topic, partitions) in targets {
        let of_topic = codes.entry(topic.clone()).or_default();
        for (index, target) in partitions {
            let result = request_move(&context, &topic, PartitionIndex(index), target);
            of_topic.insert(index, result.err().map_or(0, |error| error.code()));
            executor::yield_if_needed().await;
        }
    }
    let all = codes.values_mut().flat_map(BTreeMap::values_mut);
    let accepted: Vec<_> = all.filter(|code| **code == 0).collect();
    if !accepted.is_empty() && log_dirs.save().await.is_err() {
        for code in accepted {
            *code = ResponseError::KafkaStorageError.code();
        }
    }
    response(codes)
}

/// The response that gives every partition of `request` this error code.
pub fn refused(request: &AlterReplicaLogDirsRequest, code: i16) -> AlterReplicaLogDirsResponse {
    response(by_partition(request, |_| code))
}

/// Gives each partition of the request the value that `of_directory` returns for its target directory. As in Kafka, if the request names a
/// partition under several directories, the last one wins.
fn by_partition<T: Copy>(
    request: &AlterReplicaLogDirsRequest,
    of_directory: impl Fn(&Path) -> T,
) -> ByPartition<T> {
    let mut all = ByPartition::new();
    for directory in &request.dirs {
        let value = of_directory(Path::new(directory.path.as_str()));
        for topic in &directory.topics {
            let partitions = topic.partitions.iter().map(|index| (*index, value));
            all.entry(topic.name.clone())
                .or_default()
                .extend(partitions);
        }
    }
    all
}

fn request_move(
    context: &ApiContext,
    name: &str,
    partition: PartitionIndex,
    target: Option<LogDirIndex>,
) -> Result<(), ResponseError> {
    let target = target.ok_or(ResponseError::LogDirNotFound)?;
    let (log_dirs, config) = (context.shard.log_dirs(), context.shard.config());
    let topic = context.topic(name);
    let known = topic.as_ref().and_then(|topic| {
        let state = topic.partition(partition)?;
        let topic = topic.id;
        Some((TopicPartition { topic, partition }, state))
    });
    let requested = match known {
        Some((id, state)) if state.replicas.contains(&config.node_id) => {
            log_dirs.request_move(id, target, &config)
        }
        _ => (log_dirs.check_target(target, &config)).and(Err(MoveRefusal::NoReplica)),
    };
    if requested == Err(MoveRefusal::NoReplica) && TopicName::new(name).is_ok() {
        log_dirs.prefer(name, partition, target);
    }
    requested.map_err(|refusal| match refusal {
        MoveRefusal::Offline => ResponseError::KafkaStorageError,
        MoveRefusal::Cordoned => ResponseError::InvalidReplicaAssignment,
        MoveRefusal::NoReplica if known.is_some() => ResponseError::ReplicaNotAvailable,
        MoveRefusal::NoReplica => ResponseError::UnknownTopicOrPartition,
    })
}

fn response(codes: ByPartition<i16>) -> AlterReplicaLogDirsResponse {
    let topics = codes.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, code)| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name)
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}
