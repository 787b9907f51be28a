//! ShareGroupHeartbeat (key 76), version 1.

use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{Failure, admit, ask_coordinator, denied, invalid, wrong_share_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::groups::consumer_group_heartbeat::subscription_of;
use crate::groups::consumer_protocol::by_topic;
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::{message, text};
use corelog_coordinator::group::{
    ConsumerHeartbeat, GroupId, MemberEpoch, MemberId, ShareAnswer, ShareHeartbeatRequest,
    ShareRequest,
};

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    client_id: &str,
    request: &ShareGroupHeartbeatRequest,
) -> PendingReply {
    let answer = check(context, request).map(|group| {
        let heartbeat = ShareHeartbeatRequest {
            member: MemberId::new(&request.member_id),
            epoch: MemberEpoch(request.member_epoch),
            rack: request.rack_id.as_deref().map(str::to_owned),
            topics: request
                .subscribed_topic_names
                .as_deref()
                .map(subscription_of),
            client_id: client_id.to_owned(),
            client_host: format!("/{}", context.client_host),
        };
        ask_coordinator(context, &group, ShareRequest::Heartbeat(heartbeat))
    });
    Box::pin(async move {
        let response = match async { answer?.await }.await {
            Ok(ShareAnswer::Heartbeat(heartbeat)) => respond(heartbeat),
            Ok(other) => wrong_share_answer(other),
            Err((error, reason)) => ShareGroupHeartbeatResponse::default()
                .with_error_code(error.code())
                .with_error_message(message(reason)),
        };
        Ok(Reply::of(&id, &response)?.with_error_codes([response.error_code]))
    })
}

/// Authorizes and validates the request, and returns its group. The validation errors have the same messages as in Kafka.
fn check(context: &ApiContext, request: &ShareGroupHeartbeatRequest) -> Result<GroupId, Failure> {
    if request.group_id.trim().is_empty() {
        return Err(invalid("GroupId can't be empty."));
    }
    let group = admit(context, Operation::Read, &request.group_id)?;
    let (topics, epoch) = (
        request
            .subscribed_topic_names
            .as_deref()
            .unwrap_or_default(),
        MemberEpoch(request.member_epoch),
    );
    for name in topics {
        context
            .authorize(Operation::Describe, Resource::Topic(name))
            .map_err(denied)?;
    }
    let faults = [
        (
            request.member_id.trim().is_empty(),
            "MemberId can't be empty.",
        ),
        (
            request
                .rack_id
                .as_deref()
                .is_some_and(|rack| rack.trim().is_empty()),
            "RackId can't be empty.",
        ),
        (
            epoch == MemberEpoch::JOIN && topics.is_empty(),
            "SubscribedTopicNames must be set in first request.",
        ),
        (epoch < MemberEpoch::LEAVE, "MemberEpoch is invalid."),
    ];
    let fault = faults.into_iter().find(|(applies, _)| *applies);
    fault.map_or(Ok(group), |(_, reason)| Err(invalid(reason)))
}

fn respond(heartbeat: ConsumerHeartbeat) -> ShareGroupHeartbeatResponse {
    let assignment = heartbeat.assignment.map(|partitions| {
        let topics = by_topic(&partitions).map(|(topic, indexes)| {
            TopicPartitions::default()
                .with_topic_id(topic.0)
                .with_partitions(indexes)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&heartbeat.member)))
        .with_member_epoch(heartbeat.epoch.0)
        .with_heartbeat_interval_ms(heartbeat.interval.as_millis() as i32)
        .with_assignment(assignment)
}
