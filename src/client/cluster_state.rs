//! Collects the metadata that the health checks read.

use std::collections::BTreeMap;

use super::cluster::{Cluster, Topics};
use super::configs::Resource;
use super::error::ClientError;
use super::metadata::{TopicMetadata, TopicPartition};
use super::reassignments::Reassignment;
use crate::health::{ClusterState, PartitionState, TopicState};
use crate::model::NodeId;

/// A voter is down if the controller heard from it this much earlier than from the most recent node. Comparing two timestamps of one
/// response keeps the client's clock out of it.
const VOTER_SILENCE_MAX_MS: i64 = 2000;

const MIN_ISR: &str = "min.insync.replicas";

impl Cluster {
    /// The cluster as the broker that answers sees it.
    pub fn cluster_state(&mut self) -> Result<ClusterState, ClientError> {
        let quorum = self.quorum()?;
        let described = self.describe_with(&quorum)?;
        let controller = described.controller.map(NodeId);
        let logs = || quorum.topics.iter().flat_map(|topic| &topic.partitions);
        let members = logs().flat_map(|log| log.current_voters.iter().chain(&log.observers));
        let latest_ms = members.map(|member| member.last_fetch_timestamp).max();
        let heard_since_ms = latest_ms.unwrap_or(0).saturating_sub(VOTER_SILENCE_MAX_MS);
        let voters = logs().flat_map(|log| &log.current_voters).map(|voter| {
            let node = NodeId(voter.replica_id.0);
            let is_heard = voter.last_fetch_timestamp >= heard_since_ms.max(0);
            (
                node,
                controller == Some(node) || is_heard && voter.log_end_offset > 0,
            )
        });
        let brokers = described.nodes.iter().filter(|node| node.client.is_some());
        let topics = self.metadata(Topics::All)?.topics;
        let moves = match controller.map(|_| self.list_reassignments()) {
            // A release without reassignments answers during a rolling upgrade.
            None | Some(Err(ClientError::Version { .. })) => BTreeMap::new(),
            Some(moves) => moves?,
        };
        let names = topics
            .iter()
            .map(|topic| Resource::Topic(topic.name.clone()));
        let min_isrs: BTreeMap<String, usize> = self
            .selected_configs(&names.collect::<Vec<_>>(), &[MIN_ISR], |_| true)?
            .into_iter()
            .filter_map(|(resource, configs)| match resource {
                Resource::Topic(name) => Some((name, configs.get(MIN_ISR)?.parse().ok()?)),
                Resource::Broker(_) => None,
            })
            .collect();
        Ok(ClusterState {
            controller,
            brokers: brokers
                .map(|node| (NodeId(node.id), !node.fenced))
                .collect(),
            voters: voters.collect(),
            topics: topics
                .into_iter()
                .map(|topic| {
                    let min_isr = min_isrs.get(&topic.name).copied().unwrap_or(1);
                    topic_state(topic, min_isr, &moves)
                })
                .collect(),
        })
    }
}

fn topic_state(
    topic: TopicMetadata,
    min_isr: usize,
    moves: &BTreeMap<TopicPartition, Reassignment>,
) -> TopicState {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let mut replicas = partition.replicas;
        if let Some(moving) = moves.get(&TopicPartition::new(&topic.name, partition.index)) {
            replicas.retain(|node| !moving.adding.contains(node));
        }
        PartitionState {
            index: partition.index,
            leader: partition.leader,
            min_isr: min_isr.min(replicas.len()),
            replicas,
            isr: partition.in_sync,
        }
    });
    TopicState {
        partitions: partitions.collect(),
        name: topic.name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::error::ErrorCode;
    use crate::client::metadata::PartitionMetadata;

    #[test]
    fn a_replica_that_is_being_added_counts_neither_as_missing_nor_towards_min_isr() {
        let topic = TopicMetadata {
            name: "t".to_owned(),
            id: uuid::Uuid::nil(),
            is_internal: false,
            error: ErrorCode::NONE,
            partitions: vec![PartitionMetadata {
                index: 0,
                leader: Some(NodeId(1)),
                replicas: vec![NodeId(2), NodeId(1)],
                in_sync: vec![NodeId(1)],
            }],
        };
        let moving = Reassignment {
            target: vec![NodeId(2)],
            adding: vec![NodeId(2)],
            removing: vec![NodeId(1)],
        };
        let state = topic_state(topic, 2, &[(TopicPartition::new("t", 0), moving)].into());
        assert_eq!(state.partitions[0].replicas, [NodeId(1)]);
        assert_eq!(state.partitions[0].min_isr, 1);
    }
}
