//! FindCoordinator (key 10), versions 0 to 6. KIP-699 (batched keys, from version 4 on).
//!
//! The coordinator of a group or a transactional id is the leader of its partition of `__consumer_offsets` or `__transaction_state`. The
//! first request waits until that topic is created. Only Kafka's brokers ask for a share coordinator, and Corelog has none.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::brokers::Brokers;
use crate::admin_context::AdminContext;
use crate::gate::{DENIED, Operation, Resource};
use crate::internal_topics;
use crate::text::{message, text};
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_metadata::Topic;

/// The first version with a key type. In earlier versions the key is always a group id.
const KEY_TYPE_FROM: i16 = 1;

/// The first version with batched keys and one result per key.
const KEYS_FROM: i16 = 4;

/// The first version whose response has an error message.
const MESSAGE_FROM: i16 = 1;

/// The key types: group id, transactional id and share group key.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

type Refusal = (ResponseError, &'static str);

pub async fn handle(
    context: impl AdminContext,
    request: FindCoordinatorRequest,
    version: i16,
) -> FindCoordinatorResponse {
    let key_type = match version >= KEY_TYPE_FROM {
        true => request.key_type,
        false => GROUP,
    };
    // A client without rights must not cause the coordinator's topic to be created.
    let keys = if version >= KEYS_FROM {
        &request.coordinator_keys
    } else {
        std::slice::from_ref(&request.key)
    };
    let may_describe =
        |key: &StrBytes| context.may_quietly(Operation::Describe, resource_of(key_type, key));
    let found = if keys.iter().any(may_describe) {
        find(&context, key_type).await
    } else {
        Err((ResponseError::CoordinatorNotAvailable, DENIED))
    };
    let brokers = Brokers::of(&context);
    let of_key = |key: &StrBytes| {
        context
            .authorize(Operation::Describe, resource_of(key_type, key))
            .map_err(|error| (error, DENIED))?;
        coordinator_of(key, found.as_ref().map_err(|it| *it)?, &brokers)
    };
    if version >= KEYS_FROM {
        let coordinators = request.coordinator_keys.into_iter().map(|key| {
            let coordinator = match of_key(&key) {
                Ok((id, host, port)) => Coordinator::default()
                    .with_node_id(id)
                    .with_host(host)
                    .with_port(port),
                Err((error, reason)) => Coordinator::default()
                    .with_node_id(BrokerId(-1))
                    .with_port(-1)
                    .with_error_code(error.code())
                    .with_error_message(message(reason)),
            };
            coordinator.with_key(key)
        });
        return FindCoordinatorResponse::default().with_coordinators(coordinators.collect());
    }
    match of_key(&request.key) {
        Ok((id, host, port)) => FindCoordinatorResponse::default()
            .with_node_id(id)
            .with_host(host)
            .with_port(port),
        Err((error, reason)) => {
            let reason = (version >= MESSAGE_FROM).then(|| message(reason)).flatten();
            FindCoordinatorResponse::default()
                .with_error_code(error.code())
                .with_error_message(reason)
                .with_node_id(BrokerId(-1))
                .with_port(-1)
        }
    }
}

fn resource_of(key_type: i8, key: &str) -> Resource<'_> {
    match key_type {
        GROUP => Resource::Group(key),
        TRANSACTION => Resource::TransactionalId(key),
        _ => Resource::Cluster,
    }
}

async fn find(context: &impl AdminContext, key_type: i8) -> Result<Arc<Topic>, Refusal> {
    match key_type {
        GROUP => match internal_topics::ensure(context, OFFSETS_TOPIC).await {
            Ok(topic) => Ok(topic),
            Err(error) => Err((error, "cannot create the __consumer_offsets topic")),
        },
        TRANSACTION => internal_topics::ensure(context, TRANSACTION_STATE_TOPIC)
            .await
            .map_err(|error| (error, "cannot create the __transaction_state topic")),
        SHARE => Err((
            ResponseError::CoordinatorNotAvailable,
            "Corelog has no share coordinator: the group coordinator stores the state of a share group",
        )),
        _ => Err((
            ResponseError::InvalidRequest,
            "unknown coordinator key type",
        )),
    }
}

fn coordinator_of(
    key: &str,
    topic: &Topic,
    brokers: &Brokers<'_>,
) -> Result<(BrokerId, StrBytes, i32), Refusal> {
    // A group may have the empty id, with which old clients commit.
    if key.is_empty() && topic.name.as_str() != OFFSETS_TOPIC {
        return Err((
            ResponseError::InvalidRequest,
            "the transactional id is empty",
        ));
    }
    let leader = topic
        .partition(topic.coordinator_partition(key).partition)
        .and_then(|it| it.leader);
    let found = leader.and_then(|it| Some((it, brokers.address_of(it)?)));
    let (node, address) = found.ok_or((
        ResponseError::CoordinatorNotAvailable,
        "the coordinator's partition has no leader",
    ))?;
    Ok((BrokerId(node.0), text(&address.host), address.port.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{TestContext, read_back, run, string};

    /// Returns the error code, node id and port for each key.
    fn ask(
        context: &TestContext,
        key: &str,
        key_type: i8,
        version: i16,
    ) -> Vec<(i16, i32, String, i32)> {
        let request = match version >= KEYS_FROM {
            true => FindCoordinatorRequest::default().with_coordinator_keys(vec![string(key)]),
            false => FindCoordinatorRequest::default().with_key(string(key)),
        };
        let request = request.with_key_type(key_type);
        let response = read_back(&run(handle(context.clone(), request, version)), version);
        if version >= KEYS_FROM {
            let coordinators = response.coordinators.iter();
            return coordinators
                .map(|it| (it.error_code, it.node_id.0, it.host.to_string(), it.port))
                .collect();
        }
        let host = response.host.to_string();
        vec![(response.error_code, response.node_id.0, host, response.port)]
    }

    #[test]
    fn a_single_broker_coordinates_every_group_and_the_first_request_creates_the_offsets_topic() {
        for version in 0..=6 {
            let context = TestContext::with_settings(&[
                ("node.id", "5"),
                ("offsets.topic.num.partitions", "3"),
                ("num.partitions", "1"),
            ]);
            let here = (0, 5, "broker.example".to_owned(), 19092);
            for group in ["g", "other"] {
                let answers = ask(&context, group, GROUP, version);
                assert_eq!(answers.as_slice(), std::slice::from_ref(&here));
            }
            let image = context.image();
            let topic = image.topic(OFFSETS_TOPIC).expect("it was created");
            assert_eq!(topic.partition_count(), 3);
            let config = context.config().topic_config(&topic.overrides).unwrap();
            assert!(config.cleanup_policy.compact && !config.cleanup_policy.delete);
            assert_eq!(config.segment_bytes, 100 << 20);
        }
    }

    #[test]
    fn the_first_transactional_id_creates_a_compacted_state_topic_on_a_single_broker() {
        let context = TestContext::with_settings(&[
            ("transaction.state.log.num.partitions", "3"),
            ("transaction.state.log.min.isr", "2"),
        ]);
        for version in 1..=6 {
            assert_eq!(ask(&context, "t", TRANSACTION, version)[0].0, 0);
        }
        let image = context.image();
        let topic = image.topic(TRANSACTION_STATE_TOPIC).unwrap();
        assert_eq!(
            (topic.partition_count(), topic.replication_factor()),
            (3, 1)
        );
        let config = context.config().topic_config(&topic.overrides).unwrap();
        assert!(config.cleanup_policy.compact && !config.cleanup_policy.delete);
        assert_eq!(
            [1, 2].map(|factor| config.min_in_sync_count(factor)),
            [1, 2]
        );
    }

    #[test]
    fn share_groups_and_unknown_key_types_have_no_coordinator() {
        let context = TestContext::new();
        for version in 1..=6 {
            assert_eq!(
                ask(&context, "t", SHARE, version)[0].0,
                ResponseError::CoordinatorNotAvailable.code()
            );
            assert_eq!(
                ask(&context, "t", 9, version)[0].0,
                ResponseError::InvalidRequest.code()
            );
        }
        assert_eq!(context.image().topics().count(), 0);
    }

    #[test]
    fn without_a_controller_the_client_gets_a_retriable_error() {
        let context = TestContext::new().without_controller();
        for version in 0..=6 {
            let answers = ask(&context, "g", GROUP, version);
            assert_eq!(answers[0].0, ResponseError::CoordinatorNotAvailable.code());
        }
    }
}
