//! ConsumerGroupDescribe (key 69), versions 0 to 1. KIP-848, and KIP-1099 (the member type, from version 1 on).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, TopicName as WireTopicName,
};

use super::consumer_protocol::{by_topic, check_available};
use super::group_coordinator::{allowed_groups, ask_each, blocking_tag, code_of, wrong_answer};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::security::authorized_operations;
use crate::text::{message, name_of, text};
use corelog_base::model::{TopicId, TopicPartition};
use corelog_coordinator::group::{
    DescribedConsumer, DescribedConsumerGroup, GroupAnswer, GroupError, GroupRequest,
};
use corelog_metadata::MetadataImage;
use corelog_shard::command::GroupReply;

const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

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
            // Admin clients then use DescribeGroups.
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
        let described = request
            .group_ids
            .into_iter()
            .zip(groups)
            .map(|(name, group)| {
                let described = match group {
                    Ok(_) => {
                        let reply = replies.next().expect("each group is answered");
                        describe(&context, &name, reply, with_operations)
                    }
                    Err(error) => DescribedGroup::default()
                        .with_error_code(error.code())
                        .with_error_message(unavailable.and_then(message)),
                };
                described.with_group_id(name)
            });
        let response = ConsumerGroupDescribeResponse::default().with_groups(described.collect());
        let codes = response.groups.iter().map(|group| group.error_code);
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

fn describe(
    context: &impl AdminContext,
    name: &str,
    reply: GroupReply,
    with_operations: bool,
) -> DescribedGroup {
    let result = reply.and_then(|answer| match answer {
        GroupAnswer::ConsumerDescribe(result) => result,
        other => wrong_answer(&other),
    });
    let response = DescribedGroup::default();
    let group = match result {
        Ok(group) => group,
        Err(error @ GroupError::GroupNotFound) => {
            return response
                .with_error_code(code_of(error))
                .with_error_message(message(format!("Group {name} not found.")));
        }
        Err(error) => return response.with_error_code(code_of(error)),
    };
    let image = context.image();
    if let Err(error) = authorize_topics(context, &image, &group) {
        let reason =
            "The group has described topic(s) that the client is not authorized to describe.";
        return response
            .with_error_code(error.code())
            .with_error_message(message(reason));
    }
    let members = group
        .members
        .iter()
        .map(|member| describe_member(&image, member));
    response
        .with_group_state(text(group.state.name()))
        .with_group_epoch(group.epoch.0)
        .with_assignment_epoch(group.assignment_epoch.0)
        .with_assignor_name(text(group.assignor.name()))
        .with_members(members.collect())
        .with_authorized_operations(authorized_operations::on_a_group(
            context,
            name,
            with_operations,
        ))
}

/// As in Kafka, the client needs Describe on the topics of all assignments, but not on those that are only subscribed.
fn authorize_topics(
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

/// Omits deleted topics.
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
    use super::*;
    use crate::test_context::{TestContext, read_back};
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
            members: vec![member],
        };
        for (version, member_type) in [(0, -1), (1, CLASSIC_MEMBER)] {
            let reply = Ok(GroupAnswer::ConsumerDescribe(Ok(group.clone())));
            let described = read_back(&describe(&context, "g", reply, true), version);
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
