//! AlterPartitionReassignments (key 45), versions 0 and 1. KIP-455, and KIP-860 (keeping the replication factor, from 1 on).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::message;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{NodeId, PartitionIndex};
use corelog_base::protocol::own_tags::KEEP_REASSIGNMENTS_IN_PROGRESS;
use corelog_controller::{ControllerCommand, NotStored, Reassignment};
use corelog_io::executor;

/// The longest time that the response waits for reassignments that only remove replicas. Slower removals finish after the response.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(1);
const REMOVAL_POLL: Duration = Duration::from_millis(5);

/// Responds when the reassignments have started. Reassignments that must replicate records or move leadership complete later.
pub async fn handle(
    context: impl AdminContext,
    request: AlterPartitionReassignmentsRequest,
    _version: i16,
) -> AlterPartitionReassignmentsResponse {
    let may_change_replication_factor = request.allow_replication_factor_change;
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_change_replication_factor);
    let count: usize = request
        .topics
        .iter()
        .map(|topic| topic.partitions.len())
        .sum();
    if count > PARTITIONS_PER_CLUSTER_MAX {
        let why = format!(
            "the request has {count} partitions; the limit is {PARTITIONS_PER_CLUSTER_MAX}"
        );
        return response
            .with_error_code(ResponseError::PolicyViolation.code())
            .with_error_message(message(why));
    }
    let may_replace = !request
        .unknown_tagged_fields
        .contains_key(&KEEP_REASSIGNMENTS_IN_PROGRESS);
    let reassignments = request.topics.iter().flat_map(|topic| {
        let name: Arc<str> = topic.name.as_str().into();
        let reassignment = move |partition: &ReassignablePartition| Reassignment {
            topic: name.clone(),
            partition: PartitionIndex(partition.partition_index),
            target: partition
                .replicas
                .as_ref()
                .map(|replicas| replicas.iter().map(|id| NodeId(id.0)).collect()),
            may_change_replication_factor,
            may_replace,
        };
        topic.partitions.iter().map(reassignment)
    });
    let reassignments: Vec<_> = reassignments.collect();
    let command = |reply| ControllerCommand::Reassign {
        reassignments,
        reply,
    };
    let results = context.controller().ask(command).await;
    let results = results.unwrap_or_else(|_| vec![Err(NotStored::Unconfirmed.into()); count]);
    let _late = executor::timeout(REMOVAL_WAIT_MAX, await_removals(&context, &request)).await;
    let mut results = results.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results);
        let partitions = partitions.map(|(partition, result)| {
            let error = result.err();
            let code = error.as_ref().map(error_code::of_reassignment);
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code.as_ref().map_or(0, ResponseError::code))
                .with_error_message(error.and_then(message))
        });
        ReassignableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    response
        .with_error_message(None)
        .with_responses(topics.collect())
}

/// Waits for the reassignments that only have replicas left to remove. Kafka removes those followers before it responds. In Corelog the
/// partition leader must first ask the controller to do so, which takes a few milliseconds.
async fn await_removals(context: &impl AdminContext, request: &AlterPartitionReassignmentsRequest) {
    for topic in &request.topics {
        for partition in &topic.partitions {
            let index = PartitionIndex(partition.partition_index);
            while is_removal_due(context, topic.name.as_str(), index) {
                executor::sleep(REMOVAL_POLL).await;
            }
        }
    }
}

fn is_removal_due(context: &impl AdminContext, topic: &str, index: PartitionIndex) -> bool {
    let image = context.image();
    let Some(topic) = image.topic(topic) else {
        return false;
    };
    let state = topic.partition(index);
    let Some(state) = state.filter(|state| state.is_reassigning()) else {
        return false;
    };
    let config = context.config().topic_config(&topic.overrides);
    config.is_ok_and(|config| {
        state.can_complete_reassignment(config.min_in_sync_count(state.target_replicas().len()))
    })
}
