//! The metadata that health checks read.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::NodeId;

/// A node that has not heard from the active controller for this long has lost contact. Normally a node hears from it five times a second. An
/// observer has no other way to notice: Raft gives an observer no election timeout, so it remembers its last leader indefinitely.
pub const METADATA_AGE_MAX: Duration = Duration::from_secs(3);

/// A cluster as one node sees it.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// `None`: the node is not in contact with an active controller, so all other fields may be out of date.
    pub controller: Option<NodeId>,
    /// The registered brokers. True for those that are not fenced.
    pub brokers: BTreeMap<NodeId, bool>,
    /// The voters. True for those that are in contact with the active controller.
    pub voters: BTreeMap<NodeId, bool>,
    pub topics: Vec<TopicState>,
}

#[derive(Clone, Debug)]
pub struct TopicState {
    pub name: String,
    pub partitions: Vec<PartitionState>,
}

#[derive(Clone, Debug)]
pub struct PartitionState {
    pub index: i32,
    pub leader: Option<NodeId>,
    /// The partition's replicas, except those that a reassignment is adding, so that a move does not count as under-replication.
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// The `min.insync.replicas` in force, which is at most the number of replicas.
    pub min_isr: usize,
    /// If not empty, the leader is unverified (it may have lost records in a crash), and accepts no writes until one of these replicas returns.
    pub awaited: Vec<NodeId>,
}

impl ClusterState {
    pub(super) fn is_serving(&self, broker: NodeId) -> bool {
        self.brokers.get(&broker) == Some(&true)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, &PartitionState)> {
        self.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (topic.name.as_str(), partition))
        })
    }

    pub(super) fn silent_voters(&self) -> Vec<NodeId> {
        let silent = self.voters.iter().filter(|(_, is_up)| !**is_up);
        silent.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
impl ClusterState {
    /// Builds a test cluster whose nodes 1 to 3 are brokers and voters. Each partition of the topic `t` is given as (replicas, ISR, min ISR),
    /// and the first replica in its ISR is the leader.
    pub(super) fn example(down: &[i32], partitions: &[(&[i32], &[i32], usize)]) -> Self {
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let up: BTreeMap<_, _> = (1..=3)
            .map(|id| (NodeId(id), !down.contains(&id)))
            .collect();
        let partitions = (0..).zip(partitions);
        let partitions = partitions.map(|(index, &(replicas, isr, min_isr))| PartitionState {
            index,
            leader: isr.first().copied().map(NodeId),
            replicas: nodes(replicas),
            isr: nodes(isr),
            min_isr,
            awaited: Vec::new(),
        });
        Self {
            controller: Some(NodeId(1)),
            brokers: up.clone(),
            voters: up,
            topics: vec![TopicState {
                name: "t".to_owned(),
                partitions: partitions.collect(),
            }],
        }
    }
}
