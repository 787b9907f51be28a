//! DescribeLogDirs (key 35), versions 1 to 4. KIP-113, KIP-827 (total and usable bytes from version 4 on).

use std::collections::BTreeMap;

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
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_base::protocol::own_tags::{REMOTE_BYTES, RESERVED_BYTES, STORE_FAULT};
use corelog_metadata::health::detailed::StoreFault;
use corelog_shard::command::{Command, LogSize, Tiers};

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: DescribeLogDirsRequest,
) -> PendingReply {
    let wants_fault = request.unknown_tagged_fields.contains_key(&STORE_FAULT);
    // The health check must not wait for a stuck shard.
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
    let context = context.clone();
    Box::pin(async move {
        let mut sizes = BTreeMap::new();
        for call in calls {
            sizes.extend(call.await.into_iter().map(|size| (size.partition, size)));
        }
        let log_dir = context.shard.log_dir();
        let path =
            std::path::absolute(log_dir.path()).unwrap_or_else(|_| log_dir.path().to_owned());
        let path = StrBytes::from_string(path.display().to_string());
        let mut result = DescribeLogDirsResult::default()
            .with_log_dir(path)
            .with_topics(topics(&context, &request, &sizes))
            .with_total_bytes(-1)
            .with_usable_bytes(-1);
        if let Ok(space) = rustix::fs::statvfs(log_dir.path()) {
            result = result
                .with_total_bytes((space.f_blocks * space.f_frsize) as i64)
                .with_usable_bytes((space.f_bavail * space.f_frsize) as i64);
            if request.unknown_tagged_fields.contains_key(&RESERVED_BYTES) {
                let reserved_bytes = space.f_bfree.saturating_sub(space.f_bavail) * space.f_frsize;
                let value = reserved_bytes.to_be_bytes().to_vec();
                result = result.with_unknown_tagged_field(RESERVED_BYTES, value.into());
            }
        }
        if log_dir.failure().is_some() {
            result = result.with_error_code(ResponseError::KafkaStorageError.code());
        }
        let code = result.error_code;
        let mut response = DescribeLogDirsResponse::default().with_results(vec![result]);
        if wants_fault && context.image().needs_store() {
            let fault = match context.shard.store() {
                Some(_) if context.config().is_store_read_only() => Some(StoreFault::read_only()),
                Some(store) => store.standing().fault(context.shard.clock().monotonic()),
                None => Some(StoreFault::unconfigured()),
            };
            let value = fault.map(|fault| fault.encode()).unwrap_or_default();
            response = response.with_unknown_tagged_field(STORE_FAULT, value.into());
        }
        Ok(Reply::of(&id, &response)?.with_error_codes([code]))
    })
}

/// The requested topics, or all topics if the list is null. Topics and partitions without a replica on this broker are left out.
fn topics(
    context: &ApiContext,
    request: &DescribeLogDirsRequest,
    sizes: &BTreeMap<TopicPartition, LogSize>,
) -> Vec<DescribeLogDirsTopic> {
    let wants_tiers = request.unknown_tagged_fields.contains_key(&REMOTE_BYTES);
    let partition = |id: TopicPartition| {
        let size = sizes.get(&id)?;
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(id.partition.0)
            .with_partition_size(size.size_bytes as i64);
        Some(match size.tiers.filter(|_| wants_tiers) {
            Some(tiers) => partition.with_unknown_tagged_field(REMOTE_BYTES, tagged(tiers).into()),
            None => partition,
        })
    };
    let row = |name: &str, partitions: Vec<DescribeLogDirsPartition>| {
        let name = WireTopicName(StrBytes::from_string(name.to_owned()));
        DescribeLogDirsTopic::default()
            .with_name(name)
            .with_partitions(partitions)
    };
    let image = context.image();
    let mut topics: Vec<_> = match &request.topics {
        None => image
            .topics()
            .map(|topic| {
                let partitions = topic.partitions_from(0).filter_map(|(id, _)| partition(id));
                row(topic.name.as_str(), partitions.collect())
            })
            .collect(),
        Some(asked) => asked
            .iter()
            .filter_map(|asked| {
                let topic = image.topic(&asked.topic)?;
                let ids = asked.partitions.iter().map(|index| TopicPartition {
                    topic: topic.id,
                    partition: PartitionIndex(*index),
                });
                Some(row(
                    topic.name.as_str(),
                    ids.filter_map(partition).collect(),
                ))
            })
            .collect(),
    };
    topics.retain(|topic| !topic.partitions.is_empty());
    topics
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
