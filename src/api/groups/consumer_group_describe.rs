//! ConsumerGroupDescribe (key 69), versions 0 to 1. KIP-848, and KIP-1099 (the member type, from version 1 on).

use std::collections::BTreeSet;

use bytes::{BufMut, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, TopicName as WireTopicName,
};
use kafka_protocol::protocol::Encodable;

use super::consumer_protocol::{by_topic, check_available};
use super::group_coordinator::{allowed_groups, ask_each, blocking_tag, code_of, wrong_answer};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::security::authorized_operations;
use crate::text::{message, name_of, text};
use corelog_base::model::{TopicId, TopicPartition};
use corelog_base::protocol::frame::SIZE_PREFIX_BYTES;
use corelog_base::protocol::response::{self, ResponseError as EncodeError};
use corelog_coordinator::group::{
    DescribedConsumer, DescribedConsumerGroup, GroupAnswer, GroupError, GroupRequest,
};
use corelog_io::executor;
use corelog_metadata::MetadataImage;
use corelog_shard::command::GroupReply;

const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

/// The encoded bytes after the response's array of groups: one byte for an empty list of tagged fields.
const AFTER_GROUPS_BYTES: usize = 1;

/// The encoded bytes after a group's array of members: four for the authorized operations, and one for an empty list of tagged fields.
const AFTER_MEMBERS_BYTES: usize = 5;

/// A group's response entry with an empty member list, and its members, which are encoded separately.
type Described = (DescribedGroup, Vec<DescribedConsumer>);

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: ConsumerGroupDescribeRequest,
) -> PendingReply {
    let names = request.group_ids.iter().map(|name| name.as_str());
    let mut groups = allowed_groups(context, Operation::Describe, names);
    let unavailable = check_available(context).err();
    for group in &mut groups {
        if unavailable.is_some() {
            // The KIP-848 protocol is unavailable. UNSUPPORTED_VERSION makes admin clients fall back to DescribeGroups.
            *group = Err(ResponseError::UnsupportedVersion);
        } else if group.as_ref().is_ok_and(|group| group.as_str().is_empty()) {
            *group = Err(ResponseError::InvalidGroupId);
        }
    }
    let requests = groups
        .iter()
        .flatten()
        .map(|group| (group.clone(), GroupRequest::ConsumerDescribe(group.clone())));
    let replies = ask_each(context, requests.collect());
    let context = context.clone();
    Box::pin(async move {
        let mut replies = replies.await.into_iter();
        let with_operations = request.include_authorized_operations;
        let image = context.image();
        let mut described = Vec::new();
        for (name, group) in request.group_ids.into_iter().zip(groups) {
            let result = match group {
                Ok(_) => {
                    let reply = replies.next().expect("each group is answered");
                    describe(&context, &image, &name, reply, with_operations)
                }
                Err(error) => Err((error.code(), unavailable.map(|why| why.to_string()))),
            };
            let (group, members) = result.unwrap_or_else(|(code, reason)| {
                let group = DescribedGroup::default()
                    .with_error_code(code)
                    .with_error_message(reason.and_then(message));
                (group, Vec::new())
            });
            described.push((group.with_group_id(name), members));
            executor::yield_if_needed().await;
        }
        encode_in_slices(id, &image, described).await
    })
}

/// Encodes the response one group member at a time, so that the shard can run other tasks in between. Encoding 1,000 members takes 30 ms,
/// and the `kafka-protocol` crate cannot yield within a message.
async fn encode_in_slices(
    id: RequestId,
    image: &MetadataImage,
    groups: Vec<Described>,
) -> Result<Reply, EncodeError> {
    let refused = |reason: &dyn ToString| EncodeError {
        key: id.key,
        version: id.version,
        reason: reason.to_string(),
    };
    let reply = Reply::default().with_error_codes(groups.iter().map(|(group, _)| group.error_code));
    let empty = ConsumerGroupDescribeResponse::default();
    let mut frame = BytesMut::from(response::encode(
        id.key,
        id.version,
        id.correlation_id,
        &empty,
    )?);
    let after_groups = reopen_array::<AFTER_GROUPS_BYTES>(&mut frame, groups.len());
    for (group, members) in groups {
        let encoded = group.encode(&mut frame, id.version);
        encoded.map_err(|error| refused(&error))?;
        let after_members = reopen_array::<AFTER_MEMBERS_BYTES>(&mut frame, members.len());
        for member in members {
            let encoded = describe_member(image, &member).encode(&mut frame, id.version);
            encoded.map_err(|error| refused(&error))?;
            executor::yield_if_needed().await;
        }
        frame.put_slice(&after_members);
    }
    frame.put_slice(&after_groups);
    let size = i32::try_from(frame.len() - SIZE_PREFIX_BYTES).map_err(|error| refused(&error))?;
    frame[..SIZE_PREFIX_BYTES].copy_from_slice(&size.to_be_bytes());
    Ok(Reply {
        pieces: vec![frame.freeze()],
        ..reply
    })
}

/// Reopens the last array of `frame` so that `count` elements can be appended. `frame` must end with an empty compact array and `REST` more
/// bytes. This rewrites the array's length, and removes and returns those `REST` bytes for the caller to append after the elements.
fn reopen_array<const REST: usize>(frame: &mut BytesMut, count: usize) -> [u8; REST] {
    let rest = *frame.last_chunk::<REST>().expect("the fields were encoded");
    let start = frame.len() - REST - 1;
    assert_eq!(frame[start], 1, "the array is empty");
    frame.truncate(start);
    let mut varint = count + 1;
    while varint >= 0x80 {
        frame.put_u8(varint as u8 | 0x80);
        varint >>= 7;
    }
    frame.put_u8(varint as u8);
    rest
}

/// Converts the coordinator's reply into a group's response entry and its members. Fails with an error code and its message.
fn describe(
    context: &impl AdminContext,
    image: &MetadataImage,
    name: &str,
    reply: GroupReply,
    with_operations: bool,
) -> Result<Described, (i16, Option<String>)> {
    let result = reply.and_then(|answer| match answer {
        GroupAnswer::ConsumerDescribe(result) => result,
        other => wrong_answer(&other),
    });
    let group = result.map_err(|error| {
        let reason =
            (error == GroupError::GroupNotFound).then(|| format!("Group {name} not found."));
        (code_of(error), reason)
    })?;
    authorize_topics(context, image, &group).map_err(|error| {
        let reason =
            "The group has described topic(s) that the client is not authorized to describe.";
        (error.code(), Some(reason.to_owned()))
    })?;
    let described = DescribedGroup::default()
        .with_group_state(text(group.state.name()))
        .with_group_epoch(group.epoch.0)
        .with_assignment_epoch(group.assignment_epoch.0)
        .with_assignor_name(text(group.assignor.name()))
        .with_authorized_operations(authorized_operations::on_a_group(
            context,
            name,
            with_operations,
        ));
    Ok((described, group.members))
}

/// Checks that the client has Describe on every topic that is assigned to a member of `group`. As in Kafka, a topic that members only
/// subscribe to needs no permission.
pub fn authorize_topics(
    gate: &impl Gate,
    image: &MetadataImage,
    group: &DescribedConsumerGroup,
) -> Result<(), ResponseError> {
    let mut ids = BTreeSet::<TopicId>::new();
    for member in &group.members {
        let partitions = member.assigned.iter().chain(member.target.iter());
        ids.extend(partitions.map(|partition| partition.topic));
    }
    let mut topics = ids.into_iter().filter_map(|id| image.topic_by_id(id));
    topics.try_for_each(|topic| {
        gate.authorize(Operation::Describe, Resource::Topic(topic.name.as_str()))
    })
}

fn describe_member(image: &MetadataImage, member: &DescribedConsumer) -> Member {
    let names = member.topics.iter().map(|name| WireTopicName(text(name)));
    Member::default()
        .with_member_id(text(&member.member))
        .with_instance_id(member.instance.as_ref().map(text))
        .with_rack_id(member.rack.as_ref().map(text))
        .with_member_epoch(member.epoch.0)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_subscribed_topic_names(names.collect())
        .with_subscribed_topic_regex(Some(text(member.regex.as_deref().unwrap_or_default())))
        .with_assignment(assignment_of(image, &member.assigned))
        .with_target_assignment(assignment_of(image, &member.target))
        .with_member_type(if member.is_classic {
            CLASSIC_MEMBER
        } else {
            CONSUMER_MEMBER
        })
        .with_unknown_tagged_fields(blocking_tag(member.is_blocking))
}

/// Converts a member's partitions into the response's `Assignment`. Omits deleted topics.
fn assignment_of(image: &MetadataImage, partitions: &[TopicPartition]) -> Assignment {
    let topics = by_topic(partitions).filter_map(|(id, indexes)| {
        let topic = TopicPartitions::default()
            .with_topic_id(id.0)
            .with_topic_name(name_of(image.topic_by_id(id)?));
        Some(topic.with_partitions(indexes))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;
    use crate::test_context::{TestContext, read_back, run};
    use corelog_base::config::Assignor;
    use corelog_base::model::PartitionIndex;
    use corelog_base::protocol::own_tags::HOLDS_UP_REBALANCE;
    use corelog_coordinator::group::{GroupId, GroupState, MemberEpoch, MemberId};

    #[test]
    fn every_version_names_the_topics_that_exist_and_tags_a_blocking_member() {
        let context = TestContext::new().with_topic("t", 1);
        let partitions =
            [TopicId::ZERO, context.image().topic("t").unwrap().id].map(|topic| TopicPartition {
                topic,
                partition: PartitionIndex(0),
            });
        let member = DescribedConsumer {
            member: MemberId::new("m"),
            instance: None,
            rack: None,
            epoch: MemberEpoch(2),
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            topics: Vec::new().into(),
            regex: None,
            assigned: partitions.into(),
            target: Vec::new().into(),
            is_classic: true,
            is_blocking: true,
        };
        let group = DescribedConsumerGroup {
            group: GroupId::new("g"),
            state: GroupState::Reconciling,
            epoch: MemberEpoch(3),
            assignment_epoch: MemberEpoch(3),
            assignor: Assignor::Range,
            // With 127 members, the array's varint length takes two bytes.
            members: vec![member; 127],
        };
        for (version, member_type) in [(0, -1), (1, CLASSIC_MEMBER)] {
            let reply = Ok(GroupAnswer::ConsumerDescribe(Ok(group.clone())));
            let image = context.image();
            let (head, members) = describe(&context, &image, "g", reply, true).unwrap();
            let whole = members.iter().map(|member| describe_member(&image, member));
            let whole = head.clone().with_members(whole.collect());
            let described = read_back(&whole, version);

            let missing = DescribedGroup::default().with_error_code(69);
            let id = RequestId {
                key: ApiKey::ConsumerGroupDescribe,
                version,
                correlation_id: 7,
            };
            let groups = vec![(head, members), (missing.clone(), Vec::new())];
            let sliced = run(encode_in_slices(id, &image, groups)).unwrap();
            let response =
                ConsumerGroupDescribeResponse::default().with_groups(vec![whole, missing]);
            assert_eq!(sliced.pieces, Reply::of(&id, &response).unwrap().pieces);
            assert_eq!(sliced.error_codes, [69]);

            assert_eq!(described.group_state.as_str(), "Reconciling");
            assert_eq!(described.authorized_operations, 3400);
            let member = &described.members[0];
            let topics = member.assignment.topic_partitions.iter();
            assert!(topics.map(|topic| topic.topic_name.as_str()).eq(["t"]));
            assert_eq!(member.member_type, member_type);
            assert!(
                member
                    .unknown_tagged_fields
                    .contains_key(&HOLDS_UP_REBALANCE)
            );
        }
    }
}
