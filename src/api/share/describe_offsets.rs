//! DescribeShareGroupOffsets (key 90), versions 0 to 1. KIP-1226 (the lag, from version 1 on).

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName,
};

use super::{Failure, admit, ask_coordinator, denied, invalid, wrong_share_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_base::model::{Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_base::protocol::own_tags::SHARE_TOTALS;
use corelog_coordinator::group::{ShareAnswer, ShareOffset, ShareRequest};
use corelog_io::executor;
use corelog_shard::command::Command;
use corelog_shard::share_command::ShareCommand;

const LAG_FROM: i16 = 1;

struct DescribedTopic {
    name: String,
    id: TopicId,
    denial: Option<Failure>,
    /// Each partition with the group's offsets in it, which are `None` if the group has never read the partition.
    partitions: Vec<(PartitionIndex, Option<ShareOffset>)>,
}

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: DescribeShareGroupOffsetsRequest,
) -> PendingReply {
    let context = context.clone();
    Box::pin(async move {
        let (mut groups, mut codes, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for group in &request.groups {
            let described = if seen.insert(&group.group_id) {
                describe(&context, group).await
            } else {
                Err(invalid("the request names the group twice"))
            };
            let topics = described.as_deref().unwrap_or_default();
            let ends = if id.version >= LAG_FROM {
                high_watermarks(&context, topics).await
            } else {
                Vec::new()
            };
            let failure = described.as_ref().err();
            let denials = topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().flat_map(|_| &topic.denial));
            codes.extend(denials.chain(failure).map(|(error, _)| error.code()));
            groups.push(
                ResponseGroup::default()
                    .with_group_id(group.group_id.clone())
                    .with_topics(response_topics(topics, ends))
                    .with_error_code(failure.map_or(0, |(error, _)| error.code()))
                    .with_error_message(failure.map(|(_, reason)| text(reason))),
            );
            executor::yield_if_needed().await;
        }
        let response = DescribeShareGroupOffsetsResponse::default().with_groups(groups);
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

async fn describe(
    context: &ApiContext,
    group: &RequestGroup,
) -> Result<Vec<DescribedTopic>, Failure> {
    let id = admit(context, Operation::Describe, &group.group_id)?;
    context.shard.router().ready().await;
    let offsets = match ask_coordinator(context, &id, ShareRequest::Offsets).await {
        Ok(ShareAnswer::Offsets(offsets)) => offsets,
        Ok(other) => wrong_share_answer(other),
        Err((ResponseError::GroupIdNotFound, _)) => Vec::new(),
        Err(failure) => return Err(failure),
    };
    let Some(topics) = &group.topics else {
        let by_topic = offsets.chunk_by(|a, b| a.partition.topic == b.partition.topic);
        let described = by_topic.filter_map(|offsets| {
            let topic = context.topic_by_id(offsets[0].partition.topic)?;
            context
                .may_quietly(Operation::Describe, Resource::Topic(topic.name.as_str()))
                .then(|| DescribedTopic {
                    name: topic.name.to_string(),
                    id: topic.id,
                    denial: None,
                    partitions: offsets
                        .iter()
                        .map(|offset| (offset.partition.partition, Some(*offset)))
                        .collect(),
                })
        });
        return Ok(described.collect());
    };
    let described = topics.iter().map(|wanted| {
        let denial = context
            .authorize(Operation::Describe, Resource::Topic(&wanted.topic_name))
            .map_err(denied)
            .err();
        let topic = context
            .topic(&wanted.topic_name)
            .filter(|_| denial.is_none())
            .map_or(TopicId::ZERO, |topic| topic.id);
        let partitions = wanted.partitions.iter().map(|index| {
            let partition = PartitionIndex(*index);
            let found = offsets
                .binary_search_by_key(&TopicPartition { topic, partition }, |offset| {
                    offset.partition
                });
            (partition, found.ok().map(|index| offsets[index]))
        });
        DescribedTopic {
            name: wanted.topic_name.to_string(),
            id: topic,
            denial,
            partitions: partitions.collect(),
        }
    });
    Ok(described.collect())
}

/// Asks the leaders for the high watermark of each partition in which the group has a start offset, in order. `None` if a leader does not answer.
async fn high_watermarks(context: &ApiContext, topics: &[DescribedTopic]) -> Vec<Option<Offset>> {
    let offsets = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .filter_map(|(_, offset)| *offset);
    let partitions = offsets.map(|offset| offset.partition).collect();
    let command = |reply| Command::Share(Box::new(ShareCommand::HighWatermarks(partitions, reply)));
    context
        .shard
        .call(context.shard.router().me(), command)
        .await
}

/// `ends` is empty if the version has no lag.
fn response_topics(topics: &[DescribedTopic], ends: Vec<Option<Offset>>) -> Vec<ResponseTopic> {
    let mut ends = ends.into_iter();
    let topics = topics.iter().map(|topic| {
        let denial = topic.denial.as_ref();
        let partitions = topic.partitions.iter().map(|(index, offset)| {
            let partition = ResponsePartition::default()
                .with_partition_index(index.0)
                .with_error_code(denial.map_or(0, |(error, _)| error.code()))
                .with_error_message(denial.map(|(_, reason)| text(reason)));
            let Some(offset) = offset else {
                return partition.with_start_offset(-1);
            };
            let lag = ends
                .next()
                .flatten()
                .map(|end| end.since(offset.progress).max(0));
            let totals = [offset.totals.redelivery_count, offset.totals.given_up_count]
                .map(u64::to_be_bytes);
            partition
                .with_start_offset(offset.start.0)
                .with_leader_epoch(offset.leader_epoch.0)
                .with_lag(lag.unwrap_or(-1))
                .with_unknown_tagged_field(SHARE_TOTALS, Bytes::from(totals.concat()))
        });
        ResponseTopic::default()
            .with_topic_name(TopicName(text(&topic.name)))
            .with_topic_id(topic.id.0)
            .with_partitions(partitions.collect())
    });
    topics.collect()
}
