//! DescribeShareGroupOffsets (key 90), versions 0 to 1. KIP-1226 (the lag, from version 1 on).

use std::collections::BTreeSet;

use bytes::BufMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestGroup;

use super::codec::ResponseWriter;
use super::{Failure, admit, ask_coordinator, denied, invalid, wrong_share_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, RequestId};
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
        let (mut out, mut seen) = (ResponseWriter::new(id, 0), BTreeSet::new());
        out.count(request.groups.len());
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
            out.string(Some(&group.group_id));
            write_topics(&mut out, topics, ends, id.version);
            out.error(described.as_ref().err());
            out.end_struct();
            executor::yield_if_needed().await;
        }
        out.finish()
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

fn write_topics(
    out: &mut ResponseWriter,
    topics: &[DescribedTopic],
    ends: Vec<Option<Offset>>,
    version: i16,
) {
    let mut ends = ends.into_iter();
    out.count(topics.len());
    for topic in topics {
        out.string(Some(&topic.name));
        out.topic_id(topic.id);
        out.count(topic.partitions.len());
        for (index, offset) in &topic.partitions {
            out.head().put_i32(index.0);
            out.head()
                .put_i64(offset.map_or(-1, |offset| offset.start.0));
            out.head()
                .put_i32(offset.map_or(0, |offset| offset.leader_epoch.0));
            if version >= LAG_FROM {
                let lag =
                    offset.and_then(|offset| Some(ends.next()??.since(offset.progress).max(0)));
                out.head().put_i64(lag.unwrap_or(-1));
            }
            out.error(topic.denial.as_ref());
            match offset.map(|offset| offset.totals) {
                Some(totals) => {
                    let counts =
                        [totals.redelivery_count, totals.given_up_count].map(u64::to_be_bytes);
                    out.end_struct_with(SHARE_TOTALS, counts.as_flattened());
                }
                None => out.end_struct(),
            }
        }
        out.end_struct();
    }
}
