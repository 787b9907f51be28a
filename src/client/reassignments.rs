//! Starts, lists and cancels partition reassignments (KIP-455).

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiKey, BrokerId, ListPartitionReassignmentsRequest,
};

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::{TopicPartition, by_topic, topic_name};
use corelog_base::model::NodeId;
use corelog_base::protocol::own_tags::KEEP_REASSIGNMENTS_IN_PROGRESS;

/// The most partitions in one AlterPartitionReassignments request. Longer lists are split, which keeps each metadata change small.
const PARTITIONS_PER_REQUEST_MAX: usize = 1000;

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas that remain when the reassignment completes.
    pub target: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
}

/// A partition and its target replicas. `None` cancels the reassignment in progress.
pub type ReassignmentChange = (TopicPartition, Option<Vec<NodeId>>);

impl Cluster {
    pub fn list_reassignments(
        &mut self,
    ) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_topics(None)
            .with_timeout_ms(self.change_timeout_ms());
        let response = self.until_ready(|cluster| {
            let controller = cluster.controller()?;
            cluster.ask(&controller, |broker| {
                let response = broker.call(&request)?;
                broker.refuse_error(
                    ApiKey::ListPartitionReassignments,
                    "the cluster",
                    response.error_code,
                    response.error_message.as_deref(),
                )?;
                Ok(response)
            })
        })?;
        let nodes = |ids: &[BrokerId]| ids.iter().map(|id| NodeId(id.0)).collect::<Vec<_>>();
        let mut listed = BTreeMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                let removing = nodes(&partition.removing_replicas);
                let mut target = nodes(&partition.replicas);
                target.retain(|node| !removing.contains(node));
                let reassignment = Reassignment {
                    target,
                    adding: nodes(&partition.adding_replicas),
                    removing,
                };
                let name = TopicPartition::new(&topic.name, partition.partition_index);
                listed.insert(name, reassignment);
            }
        }
        Ok(listed)
    }

    /// Starts or cancels reassignments. Returns the partitions whose change the cluster has rejected; the other changes are committed to the
    /// metadata log. After an error, any of the changes may have taken effect, and it is safe to send them again.
    pub fn alter_reassignments(
        &mut self,
        changes: &[ReassignmentChange],
    ) -> Result<Vec<(TopicPartition, ClientError)>, ClientError> {
        self.reassign(changes, &BTreeMap::new())
    }

    /// Like `alter_reassignments`, but if one partition is already moving to another target, Corelog rejects all changes of that request with
    /// REASSIGNMENT_IN_PROGRESS. Apache Kafka replaces the target instead.
    pub fn start_reassignments(
        &mut self,
        changes: &[ReassignmentChange],
    ) -> Result<Vec<(TopicPartition, ClientError)>, ClientError> {
        self.reassign(
            changes,
            &[(KEEP_REASSIGNMENTS_IN_PROGRESS, Bytes::new())].into(),
        )
    }

    fn reassign(
        &mut self,
        changes: &[ReassignmentChange],
        tags: &BTreeMap<i32, Bytes>,
    ) -> Result<Vec<(TopicPartition, ClientError)>, ClientError> {
        let mut rejected = Vec::new();
        for chunk in changes.chunks(PARTITIONS_PER_REQUEST_MAX) {
            let request = request_for(chunk)
                .with_timeout_ms(self.change_timeout_ms())
                .with_unknown_tagged_fields(tags.clone());
            rejected.extend(self.until_ready(|cluster| cluster.send_reassignments(&request))?);
        }
        Ok(rejected)
    }

    fn send_reassignments(
        &mut self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Result<Vec<(TopicPartition, ClientError)>, ClientError> {
        const API: ApiKey = ApiKey::AlterPartitionReassignments;
        let controller = self.controller()?;
        self.ask(&controller, |broker| {
            let response = broker.call(request)?;
            let message = response.error_message.as_deref();
            broker.refuse_error(API, "the reassignments", response.error_code, message)?;
            let mut rejected = Vec::new();
            for topic in &response.responses {
                for result in &topic.partitions {
                    let name = TopicPartition::new(&topic.name, result.partition_index);
                    let message = result.error_message.as_deref();
                    match broker.refuse_error(API, &name.to_string(), result.error_code, message) {
                        Ok(()) => {}
                        Err(error) if error.is_transient() => return Err(error),
                        Err(error) => rejected.push((name, error)),
                    }
                }
            }
            Ok(rejected)
        })
    }
}

fn request_for(changes: &[ReassignmentChange]) -> AlterPartitionReassignmentsRequest {
    let ids = |nodes: &Vec<NodeId>| nodes.iter().map(|node| BrokerId(node.0)).collect();
    let topics = by_topic(changes.iter().map(|(name, target)| (name, target)));
    let topics = topics.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, target)| {
            ReassignablePartition::default()
                .with_partition_index(index)
                .with_replicas(target.as_ref().map(ids))
        });
        ReassignableTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect())
    });
    AlterPartitionReassignmentsRequest::default().with_topics(topics.collect())
}
