//! ShareGroupDescribe (key 77), version 1.

use std::collections::BTreeSet;

use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName};

use super::{Failure, admit, ask_coordinator, denied, invalid, wrong_share_answer};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::gate::Operation;
use crate::groups::consumer_group_describe::authorize_topics;
use crate::groups::consumer_protocol::by_topic;
use crate::security::authorized_operations;
use crate::text::{message, name_of, text};
use corelog_coordinator::group::{DescribedConsumer, ShareAnswer, ShareRequest};
use corelog_io::executor;
use corelog_metadata::MetadataImage;

/// The name of Kafka's only assignor for share groups.
const ASSIGNOR: &str = "simple";

pub async fn handle(
    context: ApiContext,
    request: ShareGroupDescribeRequest,
    _version: i16,
) -> ShareGroupDescribeResponse {
    let (mut groups, mut seen) = (Vec::new(), BTreeSet::new());
    for name in &request.group_ids {
        let described = if seen.insert(name) {
            describe(&context, name, request.include_authorized_operations).await
        } else {
            Err(invalid("the request names the group twice"))
        };
        let group = described.unwrap_or_else(|(error, reason)| {
            DescribedGroup::default()
                .with_error_code(error.code())
                .with_error_message(message(reason))
        });
        groups.push(group.with_group_id(name.clone()));
        executor::yield_if_needed().await;
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe(
    context: &ApiContext,
    name: &str,
    with_operations: bool,
) -> Result<DescribedGroup, Failure> {
    let id = admit(context, Operation::Describe, name)?;
    context.shard.router().ready().await;
    let group = match ask_coordinator(context, &id, ShareRequest::Describe).await? {
        ShareAnswer::Describe(group) => group,
        other => wrong_share_answer(other),
    };
    let image = context.image();
    authorize_topics(context, &image, &group).map_err(denied)?;
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state.name()))
        .with_group_epoch(group.epoch.0)
        .with_assignment_epoch(group.assignment_epoch.0)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(
            group
                .members
                .iter()
                .map(|member| describe_member(&image, member))
                .collect(),
        )
        .with_authorized_operations(authorized_operations::on_a_group(
            context,
            name,
            with_operations,
        )))
}

fn describe_member(image: &MetadataImage, member: &DescribedConsumer) -> Member {
    let topics = by_topic(&member.assigned).filter_map(|(id, indexes)| {
        let topic = TopicPartitions::default()
            .with_topic_id(id.0)
            .with_partitions(indexes);
        Some(topic.with_topic_name(name_of(image.topic_by_id(id)?)))
    });
    Member::default()
        .with_member_id(text(&member.member))
        .with_rack_id(member.rack.as_deref().map(text))
        .with_member_epoch(member.epoch.0)
        .with_client_id(text(&member.client_id))
        .with_client_host(text(&member.client_host))
        .with_subscribed_topic_names(
            member
                .topics
                .iter()
                .map(|name| TopicName(text(name)))
                .collect(),
        )
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect()))
}
