//! ConsumerGroupHeartbeat (key 68), versions 0 to 1. KIP-848, and KIP-1082 (from version 1 on, the client chooses its member id).

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::consumer_protocol::{by_topic, check_available};
use super::group_coordinator::{ask, instance, wrong_answer};
use super::last_leave::{LastLeave, UNCHANGED_TIMEOUT};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{DENIED, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::{message, text};
use corelog_base::config::Assignor;
use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_coordinator::group::{
    Caller, ConsumerHeartbeat, ConsumerHeartbeatRequest, GroupAnswer, GroupId, GroupRequest,
    MemberEpoch, MemberId, TopicNames,
};
use corelog_io::{executor, random};
use corelog_shard::command::GroupReply;

/// From this version on, the client chooses its member id, so even the heartbeat that joins the group must carry one.
const OWN_MEMBER_ID_FROM: i16 = 1;

/// How long to delay a response with a new assignment after the member changed its topic subscription, so that an application can finish a
/// series of such changes. If librdkafka 2.12 unsubscribes while it revokes partitions, it can lose its next subscription and never join again.
const RESUBSCRIPTION_DELAY: Duration = Duration::from_millis(100);

type Failure = (ResponseError, String);

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    client_id: &str,
    request: ConsumerGroupHeartbeatRequest,
) -> PendingReply {
    let caller = Caller {
        principal: context.principal.clone(),
        address: context.client_host,
    };
    let answer = admit(context, &context.gate.last_leave, &request, id.version).map(|assignor| {
        let heartbeat = heartbeat_of(&request, assignor, client_id, caller);
        let group = heartbeat.group.clone();
        ask(
            context,
            &group,
            GroupRequest::ConsumerHeartbeat(Box::new(heartbeat)),
        )
    });
    let is_resubscription = is_resubscription(&request);
    Box::pin(async move {
        let result = match answer {
            Ok(answer) => heartbeat_in(answer.await),
            Err(failure) => Err(failure),
        };
        let response = respond(result);
        if is_resubscription && response.assignment.is_some() {
            executor::sleep(RESUBSCRIPTION_DELAY).await;
        }
        Ok(Reply::of(&id, &response)?.with_error_codes([response.error_code]))
    })
}

/// Whether the heartbeat changes the member's topic subscription. A join, and a request that repeats all fields after an error, also carry a
/// subscription, but differ in that they set the rebalance timeout.
fn is_resubscription(request: &ConsumerGroupHeartbeatRequest) -> bool {
    has_subscription(request) && request.rebalance_timeout_ms == UNCHANGED_TIMEOUT
}

fn has_subscription(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}

/// Performs the checks that need no group state, in Kafka's order. Returns the server-side assignor that the request names.
fn admit(
    context: &impl AdminContext,
    last_leave: &LastLeave,
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
) -> Result<Option<Assignor>, Failure> {
    check_available(context)
        .map_err(|error| (ResponseError::UnsupportedVersion, error.to_string()))?;
    for name in request.subscribed_topic_names.iter().flatten() {
        context
            .authorize(Operation::Describe, Resource::Topic(name))
            .map_err(|error| (error, DENIED.to_owned()))?;
    }
    last_leave.note(request);
    if last_leave.is_incomplete_rejoin(request) {
        let reason = "The member has left the group and must join with all fields.";
        return Err((ResponseError::UnknownMemberId, reason.to_owned()));
    }
    check_fields(request, version)
        .map_err(|reason| (ResponseError::InvalidRequest, reason.to_owned()))?;
    let name = request.server_assignor.as_deref();
    name.map(|name| assignor_named(&context.config().consumer_groups.assignors, name))
        .transpose()
}

/// Validates the request's fields. The error messages match Kafka's, because clients show them and users search for them.
fn check_fields(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), &'static str> {
    let is_blank = |text: &str| text.chars().all(|character| character <= ' ');
    let epoch = MemberEpoch(request.member_epoch);
    let needs_member_id =
        version >= OWN_MEMBER_ID_FROM || epoch > MemberEpoch::JOIN || epoch == MemberEpoch::LEAVE;
    let is_join = epoch == MemberEpoch::JOIN;
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let faults = [
        (
            needs_member_id && is_blank(&request.member_id),
            "MemberId can't be empty.",
        ),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (
            request.instance_id.as_deref().is_some_and(is_blank),
            "InstanceId can't be empty.",
        ),
        (
            request.rack_id.as_deref().is_some_and(is_blank),
            "RackId can't be empty.",
        ),
        (
            is_join && request.rebalance_timeout_ms == UNCHANGED_TIMEOUT,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            is_join && !owns_nothing,
            "TopicPartitions must be empty when (re-)joining.",
        ),
        (
            is_join && !has_subscription(request),
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        ),
        (
            epoch == MemberEpoch::STATIC_LEAVE && request.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
        (epoch < MemberEpoch::STATIC_LEAVE, "MemberEpoch is invalid."),
    ];
    let fault = faults.into_iter().find(|(applies, _)| *applies);
    fault.map_or(Ok(()), |(_, reason)| Err(reason))
}

fn assignor_named(enabled: &[Assignor], name: &str) -> Result<Assignor, Failure> {
    let found = enabled.iter().find(|assignor| assignor.name() == name);
    found.copied().ok_or_else(|| {
        let names: Vec<&str> = enabled.iter().map(|assignor| assignor.name()).collect();
        let reason = format!(
            "ServerAssignor {name} is not supported. Supported assignors: {}.",
            names.join(", ")
        );
        (ResponseError::UnsupportedAssignor, reason)
    })
}

/// Converts the request for the coordinator. It copies all strings, because a slice of the request would keep the whole receive buffer alive.
fn heartbeat_of(
    request: &ConsumerGroupHeartbeatRequest,
    assignor: Option<Assignor>,
    client_id: &str,
    caller: Caller,
) -> ConsumerHeartbeatRequest {
    let member = if request.member_id.is_empty() {
        MemberId::new(&random::uuid().to_string())
    } else {
        MemberId::new(&request.member_id)
    };
    let topics = request
        .subscribed_topic_names
        .as_deref()
        .map(subscription_of);
    let owned = request.topic_partitions.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition {
                topic: TopicId(topic.topic_id),
                partition: PartitionIndex(*index),
            })
        });
        sorted_set(partitions).into()
    });
    let timeout_ms = request.rebalance_timeout_ms;
    ConsumerHeartbeatRequest {
        group: GroupId::new(&request.group_id),
        member,
        epoch: MemberEpoch(request.member_epoch),
        instance: instance(request.instance_id.as_ref()),
        rack: request.rack_id.as_deref().map(str::to_owned),
        rebalance_timeout_ms: (timeout_ms != UNCHANGED_TIMEOUT).then_some(timeout_ms.max(0)),
        topics,
        regex: request.subscribed_topic_regex.as_deref().map(str::to_owned),
        assignor,
        owned,
        client_id: client_id.to_owned(),
        client_host: format!("/{}", caller.address),
        caller,
    }
}

/// The subscribed topic names as a sorted set. Illegal names are dropped: they can never match a topic, and subscribing to a missing one is valid.
pub fn subscription_of(names: &[kafka_protocol::messages::TopicName]) -> TopicNames {
    sorted_set(names.iter().filter_map(|name| TopicName::new(name).ok())).into()
}

fn sorted_set<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items.dedup();
    items
}

fn heartbeat_in(reply: GroupReply) -> Result<ConsumerHeartbeat, Failure> {
    let result = reply.and_then(|answer| match answer {
        GroupAnswer::ConsumerHeartbeat(result) => result,
        other => wrong_answer(&other),
    });
    result.map_err(|error| (error_code::of_group(error), error.to_string()))
}

fn respond(result: Result<ConsumerHeartbeat, Failure>) -> ConsumerGroupHeartbeatResponse {
    let response = ConsumerGroupHeartbeatResponse::default();
    let heartbeat = match result {
        Ok(heartbeat) => heartbeat,
        Err((error, reason)) => {
            return response
                .with_error_code(error.code())
                .with_error_message(message(reason));
        }
    };
    let assignment = heartbeat.assignment.map(|partitions| {
        let topics = by_topic(&partitions).map(|(topic, indexes)| {
            TopicPartitions::default()
                .with_topic_id(topic.0)
                .with_partitions(indexes)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    let interval_ms = i32::try_from(heartbeat.interval.as_millis()).unwrap_or(i32::MAX);
    response
        .with_member_id(Some(text(&heartbeat.member)))
        .with_member_epoch(heartbeat.epoch.0)
        .with_heartbeat_interval_ms(interval_ms)
        .with_assignment(assignment)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
    use kafka_protocol::messages::{GroupId as WireGroupId, TopicName as WireTopicName};

    use super::*;
    use crate::test_context::{TestContext, read_back, string};
    use corelog_base::model::Principal;

    fn join(topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
        let names = topics.iter().map(|name| WireTopicName(string(name)));
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(WireGroupId(string("g")))
            .with_member_id(string("m"))
            .with_rebalance_timeout_ms(1000)
            .with_subscribed_topic_names(Some(names.collect()))
            .with_topic_partitions(Some(Vec::new()))
    }

    fn converted(request: &ConsumerGroupHeartbeatRequest) -> ConsumerHeartbeatRequest {
        let caller = Caller {
            principal: Principal::anonymous(),
            address: [127, 0, 0, 1].into(),
        };
        heartbeat_of(request, None, "client", caller)
    }

    #[test]
    fn the_protocol_needs_its_config() {
        let none = LastLeave::default();
        assert_eq!(admit(&TestContext::new(), &none, &join(&[]), 1), Ok(None));
        let classic = [("group.coordinator.rebalance.protocols", "classic")];
        let context = TestContext::with_settings(&classic);
        let (error, reason) = admit(&context, &none, &join(&[]), 1).unwrap_err();
        assert_eq!(error, ResponseError::UnsupportedVersion);
        assert!(reason.contains(classic[0].0), "{reason}");
    }

    #[test]
    fn only_an_enabled_assignor_may_be_named() {
        let context = TestContext::with_settings(&[("group.consumer.assignors", "range")]);
        let named = |name| {
            admit(
                &context,
                &LastLeave::default(),
                &join(&[]).with_server_assignor(Some(string(name))),
                1,
            )
        };
        assert_eq!(named("range"), Ok(Some(Assignor::Range)));
        assert_eq!(
            named("uniform").unwrap_err().0,
            ResponseError::UnsupportedAssignor
        );
    }

    #[test]
    fn only_the_member_that_has_left_must_repeat_an_incomplete_join() {
        let context = TestContext::new();
        let without_owned = join(&["t"]).with_topic_partitions(None);
        let without_timeout = join(&["t"]).with_rebalance_timeout_ms(UNCHANGED_TIMEOUT);
        let incomplete = without_timeout.clone().with_topic_partitions(None);
        let invalid = Some(ResponseError::InvalidRequest);
        for epoch in [MemberEpoch::LEAVE, MemberEpoch::STATIC_LEAVE] {
            let last_leave = LastLeave::default();
            let error_of = |request: &ConsumerGroupHeartbeatRequest| {
                let failure = admit(&context, &last_leave, request, 1).err();
                failure.map(|(error, _)| error)
            };
            assert_eq!(error_of(&incomplete), invalid);
            let leave = incomplete.clone().with_member_epoch(epoch.0);
            assert_eq!(error_of(&leave.with_instance_id(Some(string("i")))), None);
            assert_eq!(error_of(&incomplete), Some(ResponseError::UnknownMemberId));
            let other_member = incomplete.clone().with_member_id(string("n"));
            let other_group = incomplete.clone().with_group_id(WireGroupId(string("h")));
            for request in [
                &without_owned,
                &without_timeout,
                &other_member,
                &other_group,
            ] {
                assert_eq!(error_of(request), invalid, "{request:?}");
            }
            assert_eq!(error_of(&join(&["t"])), None);
        }
    }

    #[test]
    fn neither_a_join_nor_a_regular_heartbeat_is_a_resubscription() {
        assert!(!is_resubscription(&join(&["t"])));
        let full = join(&["t"]).with_member_epoch(2);
        assert!(!is_resubscription(&full));
        let changed = full.with_rebalance_timeout_ms(UNCHANGED_TIMEOUT);
        assert!(is_resubscription(&changed));
        let regular = changed.with_subscribed_topic_names(None);
        assert!(!is_resubscription(&regular));
        assert!(is_resubscription(
            &regular.with_subscribed_topic_regex(Some(string("t.*")))
        ));
    }

    #[test]
    fn only_a_join_of_version_0_gets_its_member_id_from_the_broker() {
        let nameless = join(&[]).with_member_id(string(""));
        assert_eq!(check_fields(&nameless, 0), Ok(()));
        assert!(!converted(&nameless).member.is_unknown());
        assert!(check_fields(&nameless, 1).is_err());
        assert!(check_fields(&nameless.with_member_epoch(1), 0).is_err());
    }

    #[test]
    fn topics_and_partitions_are_sorted_sets_and_return_grouped_by_topic() {
        let topic = |bits, indexes: &[i32]| {
            Owned::default()
                .with_topic_id(uuid::Uuid::from_u128(bits))
                .with_partitions(indexes.to_vec())
        };
        let owned = vec![topic(2, &[1, 0]), topic(1, &[5]), topic(2, &[1])];
        let request =
            converted(&join(&["b", "no/name", "a", "b"]).with_topic_partitions(Some(owned)));
        assert!(
            request
                .topics
                .unwrap()
                .iter()
                .map(TopicName::as_str)
                .eq(["a", "b"])
        );
        let heartbeat = ConsumerHeartbeat {
            member: request.member,
            epoch: MemberEpoch(3),
            interval: Duration::from_secs(5),
            assignment: request.owned,
        };
        for version in 0..=1 {
            let response = read_back(&respond(Ok(heartbeat.clone())), version);
            assert_eq!(
                (response.member_epoch, response.heartbeat_interval_ms),
                (3, 5000)
            );
            let topics = response.assignment.unwrap().topic_partitions;
            let indexes: Vec<_> = topics.into_iter().map(|topic| topic.partitions).collect();
            assert_eq!(indexes, [vec![5], vec![0, 1]]);
        }
    }
}
