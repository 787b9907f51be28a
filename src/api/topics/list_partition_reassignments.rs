//! ListPartitionReassignments (key 46), version 0. KIP-455.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::admin_context::AdminContext;
use crate::text::name_of;
use corelog_base::model::{NodeId, PartitionIndex};
use corelog_metadata::Topic;

/// Lists the reassignments in progress, of all partitions if the request names no topics. Unknown partitions are left out, as in Kafka.
pub async fn handle(
    context: impl AdminContext,
    request: ListPartitionReassignmentsRequest,
    _version: i16,
) -> ListPartitionReassignmentsResponse {
    let image = context.image();
    let topics = match &request.topics {
        None => image
            .topics()
            .filter_map(|topic| ongoing(topic, 0..topic.partition_count()))
            .collect(),
        Some(named) => {
            // Each partition is listed once, so that repetition in the request cannot enlarge the response.
            let mut wanted: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
            for topic in named {
                let indexes = wanted.entry(topic.name.as_str()).or_default();
                indexes.extend(&topic.partition_indexes);
            }
            wanted
                .into_iter()
                .filter_map(|(name, indexes)| ongoing(image.topic(name)?, indexes))
                .collect()
        }
    };
    ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics)
}

fn ongoing(
    topic: &Topic,
    indexes: impl IntoIterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| BrokerId(node.0)).collect();
    let partitions = indexes.into_iter().filter_map(|index| {
        let state = topic.partition(PartitionIndex(index))?;
        state.is_reassigning().then(|| {
            OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(ids(&state.replicas))
                .with_adding_replicas(ids(&state.adding))
                .with_removing_replicas(ids(&state.removing))
        })
    });
    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(name_of(topic))
            .with_partitions(partitions)
    })
}
