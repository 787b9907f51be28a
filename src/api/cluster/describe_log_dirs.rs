//! DescribeLogDirs (key 35), versions 1 to 5. KIP-113, KIP-827 (total and usable bytes from version 4), KIP-1066 (cordons from version 5).

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_base::protocol::own_tags::{
    AUTHORIZER_MISMATCH, DAMAGED_RECORDS, DELETING_BYTES, FILE_SYSTEM, HOME_DIRECTORY,
    REMOTE_BYTES, REPLICA_SHARDS, RESERVED_BYTES, STORE_FAULT, UNAVAILABLE_REPLICAS, UNKNOWN_LOGS,
    WRONG_CLOCK,
};
use corelog_io::blocking;
use corelog_metadata::Topic;
use corelog_metadata::health::{
    AuthorizerMismatch, DamagedRecords, StoreFault, UnavailableReplica,
};
use corelog_metadata::shards::ShardReport;
use corelog_shard::command::{Command, LogSize, Tiers};
use corelog_shard::log_dir::LogDir;
use corelog_shard::log_dirs::LogDirIndex;

const CORDONED_FROM: i16 = 5;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: DescribeLogDirsRequest,
) -> PendingReply {
    let wants_fault = request.unknown_tagged_fields.contains_key(&STORE_FAULT);
    // A request with Corelog's `STORE_FAULT` tag and an empty topic list is a health check of the remote store. Do not ask the shards for log
    // sizes then, because a stuck shard would block the response.
    let wants_sizes = !wants_fault
        || request
            .topics
            .as_ref()
            .is_none_or(|topics| !topics.is_empty());
    let calls: Vec<_> = context
        .shard
        .router()
        .shards()
        .filter(|_| wants_sizes)
        .map(|shard| context.shard.call(shard, Command::LogSizes))
        .collect();
    let wants_damage = request.unknown_tagged_fields.contains_key(&DAMAGED_RECORDS);
    let asked = context.shard.router().shards().filter(|_| wants_damage);
    let damage_calls: Vec<_> = asked
        .map(|shard| {
            (
                context.shard.call(shard, Command::DamagedRecords),
                context.shard.call(shard, Command::UnavailableReplicas),
            )
        })
        .collect();
    let context = context.clone();
    Box::pin(async move {
        let (mut damaged, mut unavailable) = (Vec::new(), Vec::new());
        for (ranges, replicas) in damage_calls {
            damaged.extend(ranges.await);
            unavailable.extend(replicas.await);
        }
        let mut sizes = BTreeMap::new();
        for call in calls {
            sizes.extend(call.await.into_iter().map(|size| (size.partition, size)));
        }
        let (log_dirs, config) = (context.shard.log_dirs(), context.config());
        let mut results = Vec::new();
        let listed = (log_dirs.all().iter()).zip(topics(&context, &request, &sizes));
        let unlisted = (log_dirs.unlisted().into_iter()).map(|(_, log_dir)| (log_dir, Vec::new()));
        let wants_home = request.unknown_tagged_fields.contains_key(&HOME_DIRECTORY);
        for (log_dir, topics) in listed.chain(unlisted) {
            let path = absolute_path(log_dir.path()).display().to_string();
            let mut result =
                DescribeLogDirsResult::default().with_log_dir(StrBytes::from_string(path));
            if wants_home && log_dir.path() == log_dirs.home() {
                result = result.with_unknown_tagged_field(HOME_DIRECTORY, Bytes::new());
            }
            let is_online = log_dir.failure().is_none();
            result.is_cordoned = id.version >= CORDONED_FROM
                && is_online
                && config.is_log_dir_cordoned(log_dir.path());
            results.push(if is_online {
                with_space(result.with_topics(topics), log_dir, &request)
            } else {
                result.with_error_code(ResponseError::KafkaStorageError.code())
            });
        }
        let mut response = DescribeLogDirsResponse::default().with_results(results);
        if wants_fault && context.image().needs_store() {
            let fault = match context.shard.store() {
                Some(_) if config.is_store_read_only() => Some(StoreFault::read_only()),
                Some(store) => store.standing().fault(context.shard.clock().monotonic()),
                None => Some(StoreFault::unconfigured()),
            };
            let value = fault.map(|fault| fault.encode()).unwrap_or_default();
            response = response.with_unknown_tagged_field(STORE_FAULT, value.into());
        }
        if wants_damage {
            let value = DamagedRecords::encode_all(&damaged);
            response = response.with_unknown_tagged_field(DAMAGED_RECORDS, value.into());
            let value = UnavailableReplica::encode_all(&unavailable);
            response = response.with_unknown_tagged_field(UNAVAILABLE_REPLICAS, value.into());
            let cluster = context.shard.cluster();
            if let Some(clock) = cluster.clock().fault() {
                response = response.with_unknown_tagged_field(WRONG_CLOCK, clock.encode().into());
            }
            if let Some(logs) = cluster.unknown_logs().report() {
                response = response.with_unknown_tagged_field(UNKNOWN_LOGS, logs.encode().into());
            }
            if let Some(mismatch) =
                AuthorizerMismatch::find(&config.authorizer, context.image().acls())
            {
                response = response
                    .with_unknown_tagged_field(AUTHORIZER_MISMATCH, mismatch.config().into());
            }
        }
        if request.unknown_tagged_fields.contains_key(&REPLICA_SHARDS) {
            // The report visits every partition of the cluster.
            let (image, node) = (context.image(), config.node_id);
            let report = blocking::run(move || Some(ShardReport::of(&image, node)?.encode()));
            if let Some(report) = report.await {
                response = response.with_unknown_tagged_field(REPLICA_SHARDS, report.into());
            }
        }
        let reply = Reply::of(&id, &response)?;
        Ok(reply.with_error_codes(response.results.iter().map(|result| result.error_code)))
    })
}

fn with_space(
    mut result: DescribeLogDirsResult,
    log_dir: &LogDir,
    request: &DescribeLogDirsRequest,
) -> DescribeLogDirsResult {
    let path = log_dir.path();
    let Ok(space) = rustix::fs::statvfs(path) else {
        return result;
    };
    let is_wanted = |tag| request.unknown_tagged_fields.contains_key(&tag);
    let mut add = |tag, value: u64| {
        (result.unknown_tagged_fields).insert(tag, value.to_be_bytes().to_vec().into());
    };
    if is_wanted(RESERVED_BYTES) {
        let reserved_blocks = space.f_bfree.saturating_sub(space.f_bavail);
        add(RESERVED_BYTES, reserved_blocks * space.f_frsize);
    }
    if is_wanted(DELETING_BYTES) {
        add(DELETING_BYTES, log_dir.removals().pending_bytes());
    }
    if is_wanted(FILE_SYSTEM)
        && let Ok(status) = rustix::fs::stat(path)
    {
        add(FILE_SYSTEM, status.st_dev);
    }
    result
        .with_total_bytes((space.f_blocks * space.f_frsize) as i64)
        .with_usable_bytes((space.f_bavail * space.f_frsize) as i64)
}

/// For each log directory, the requested topics, or all topics if the list is null. Topics and partitions without a replica in the
/// directory are left out. A replica that is moving between directories also appears in its target directory, as a future replica.
fn topics(
    context: &ApiContext,
    request: &DescribeLogDirsRequest,
    sizes: &BTreeMap<TopicPartition, LogSize>,
) -> Vec<Vec<DescribeLogDirsTopic>> {
    let wants_tiers = request.unknown_tagged_fields.contains_key(&REMOTE_BYTES);
    let log_dirs = context.shard.log_dirs();
    let moves = log_dirs.moves(|_| true).into_iter();
    let moves: BTreeMap<_, _> = moves.map(|moving| (moving.id, moving)).collect();
    let entries = |id: TopicPartition| {
        let entry = |size_bytes: u64| {
            DescribeLogDirsPartition::default()
                .with_partition_index(id.partition.0)
                .with_partition_size(size_bytes as i64)
        };
        let source = log_dirs.index_of(id);
        let current = sizes.get(&id).map(|size| {
            let tiers = size.tiers.filter(|_| wants_tiers);
            let tags = tiers.map(|tiers| (REMOTE_BYTES, tagged(tiers).into()));
            entry(size.size_bytes).with_unknown_tagged_fields(tags.into_iter().collect())
        });
        // Ignore a move whose target is already the replica's directory: another shard may have just completed it.
        let moving = (moves.get(&id)).filter(|moving| Some(moving.target) != source);
        let future = moving.map(|moving| {
            let future = entry(moving.progress.copied_bytes).with_is_future_key(true);
            (
                moving.target,
                future.with_offset_lag(moving.progress.offset_lag),
            )
        });
        source.zip(current).into_iter().chain(future)
    };
    let mut all = vec![Vec::new(); log_dirs.all().len()];
    let mut add = |topic: &Topic, indexes: &mut dyn Iterator<Item = i32>| {
        let ids = indexes.map(|index| TopicPartition {
            topic: topic.id,
            partition: PartitionIndex(index),
        });
        let mut by_directory = BTreeMap::<LogDirIndex, Vec<_>>::new();
        for (directory, entry) in ids.flat_map(&entries) {
            by_directory.entry(directory).or_default().push(entry);
        }
        for (directory, partitions) in by_directory {
            let name = WireTopicName(StrBytes::from_string(topic.name.to_string()));
            let row = DescribeLogDirsTopic::default().with_name(name);
            all[directory.position()].push(row.with_partitions(partitions));
        }
    };
    let image = context.image();
    match &request.topics {
        None => (image.topics()).for_each(|topic| add(topic, &mut (0..topic.partition_count()))),
        Some(asked) => {
            for asked in asked {
                if let Some(topic) = image.topic(&asked.topic) {
                    add(topic, &mut asked.partitions.iter().copied());
                }
            }
        }
    }
    all
}

fn tagged(tiers: Tiers) -> Vec<u8> {
    let stall_seconds = tiers.upload_stall.unwrap_or_default().as_secs();
    let values = [
        tiers.remote_bytes.to_be_bytes(),
        tiers.upload_lag_bytes.to_be_bytes(),
        tiers.local_start.0.to_be_bytes(),
        stall_seconds.to_be_bytes(),
    ];
    values.concat()
}
