//! Decides whether a node can be stopped without making anything unavailable that is available now.

use std::collections::BTreeMap;

use serde::Serialize;

use super::command;
use super::faults::NodeFault;
use super::problem::{AffectedPartition, Problem, ProblemKind, Remedy};
use super::state::{ClusterState, PartitionState};
use corelog_base::model::{NodeId, counted};

#[derive(Clone, Debug, Serialize)]
pub struct StopReport {
    pub node: i32,
    pub can_stop: bool,
    /// The problems that stopping the node would cause, including those of the kinds that the caller has allowed.
    pub problems: Vec<Problem>,
}

/// Whether `node` can be stopped, if no other node stops at the same time. Problems of the
/// `allowed` kinds are listed but do not prevent the stop. `faults` change only the remedies.
pub fn can_stop(
    cluster: &ClusterState,
    faults: &[NodeFault],
    node: NodeId,
    allowed: &[ProblemKind],
) -> StopReport {
    let mut problems = Vec::new();
    if cluster.controller.is_none() {
        problems.push(Problem::no_controller(cluster, faults));
    } else {
        problems.extend(quorum_loss(cluster, faults, node));
    }
    let mut affected: BTreeMap<ProblemKind, Vec<AffectedPartition>> = BTreeMap::new();
    for (topic, partition) in cluster.partitions() {
        if let Some(kind) = problem_without(node, partition) {
            let partitions = affected.entry(kind).or_default();
            partitions.push(AffectedPartition::new(topic, partition));
        }
    }
    for (kind, partitions) in affected {
        problems.push(partition_problem(kind, partitions, cluster, faults));
    }
    StopReport {
        node: node.0,
        can_stop: problems
            .iter()
            .all(|problem| allowed.contains(&problem.kind)),
        problems,
    }
}

fn quorum_loss(cluster: &ClusterState, faults: &[NodeFault], node: NodeId) -> Option<Problem> {
    cluster.voters.get(&node)?;
    let mut silent = cluster.silent_voters();
    silent.retain(|other| *other != node);
    let all = cluster.voters.len();
    let (left, needed) = (all - silent.len() - 1, all / 2 + 1);
    if left >= needed {
        return None;
    }
    let summary = format!(
        "the controller quorum would be lost: it needs {needed} of {}, and {left} would be up",
        counted(all, "voter")
    );
    let grow = Remedy::new(
        "grow the quorum to 3 voters",
        "corelog cluster voter add ID",
    );
    let problem = Problem::of_nodes(ProblemKind::QuorumLoss, summary, &silent, faults);
    Some(problem.with((all < 3).then_some(grow)))
}

fn problem_without(node: NodeId, partition: &PartitionState) -> Option<ProblemKind> {
    if partition.leader.is_none() || !partition.isr.contains(&node) {
        return None;
    }
    match partition.isr.len() - 1 {
        0 if partition.replicas.len() == 1 => Some(ProblemKind::SingleReplica),
        0 => Some(ProblemKind::LastInSyncReplica),
        left if left < partition.min_isr => Some(ProblemKind::AtMinIsr),
        _ => None,
    }
}

fn partition_problem(
    kind: ProblemKind,
    partitions: Vec<AffectedPartition>,
    cluster: &ClusterState,
    faults: &[NodeFault],
) -> Problem {
    let effect = match kind {
        ProblemKind::SingleReplica => "with a single replica would go offline",
        ProblemKind::LastInSyncReplica => "with no other in-sync replica would go offline",
        _ => "would be below min.insync.replicas",
    };
    let summary = format!("{} {effect}", counted(partitions.len(), "partition"));
    // Suggest another replica for a partition whose min ISR needs all of its replicas, because waiting cannot help that partition.
    let needs_all =
        |partition: &&AffectedPartition| partition.replicas.len() <= partition.min_in_sync;
    let spare = partitions
        .iter()
        .find(needs_all)
        .map(|partition| spare_replica(partition, cluster));
    Problem::of_partitions(kind, summary, partitions, cluster, faults).with(spare)
}

/// Suggests how to get a spare replica for a partition whose `min.insync.replicas` needs all of its replicas.
fn spare_replica(partition: &AffectedPartition, cluster: &ClusterState) -> Remedy {
    let (topic, factor) = (&partition.topic, partition.replicas.len());
    let add = command::set_replication_factor(topic, factor + 1);
    if factor < cluster.brokers.len() {
        Remedy::new("for each topic, add a replica", add)
    } else if factor == 1 {
        Remedy::new("add a broker, and then add a replica for each topic", add)
    } else {
        Remedy::new(
            "for each topic, accept writes on fewer replicas",
            command::set_min_isr(topic, factor - 1),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::ProblemKind::*;
    use super::*;

    const ALL: &[i32] = &[1, 2, 3];

    fn obstacles(cluster: &ClusterState, node: i32) -> Vec<ProblemKind> {
        let report = can_stop(cluster, &[], NodeId(node), &[]);
        assert_eq!(report.can_stop, report.problems.is_empty());
        report.problems.iter().map(|problem| problem.kind).collect()
    }

    #[test]
    fn a_node_can_stop_unless_a_partition_depends_on_its_replica() {
        let of_node_1 = |replicas, isr, min_isr| {
            obstacles(&ClusterState::example(&[], &[(replicas, isr, min_isr)]), 1)
        };
        assert_eq!(of_node_1(ALL, ALL, 2), []);
        assert_eq!(of_node_1(ALL, ALL, 3), [AtMinIsr]);
        assert_eq!(of_node_1(ALL, &[2, 1], 2), [AtMinIsr]);
        assert_eq!(of_node_1(ALL, &[2, 1], 3), [AtMinIsr]);
        assert_eq!(of_node_1(ALL, &[1], 1), [LastInSyncReplica]);
        assert_eq!(of_node_1(&[1], &[1], 1), [SingleReplica]);
        assert_eq!(of_node_1(ALL, &[2], 2), [], "node 1 is not in sync");
        assert_eq!(of_node_1(&[1], &[2, 1], 1), [], "a move has added node 2");
    }

    #[test]
    fn a_voter_can_stop_only_if_a_majority_stays_up() {
        let mut cluster = ClusterState::example(&[3], &[]);
        assert_eq!(obstacles(&cluster, 2), [QuorumLoss]);
        assert_eq!(obstacles(&cluster, 3), [], "it is down already");
        assert_eq!(obstacles(&cluster, 4), [], "it is not a voter");
        cluster.voters.remove(&NodeId(3));
        assert_eq!(obstacles(&cluster, 2), [QuorumLoss]);
        cluster.controller = None;
        assert_eq!(obstacles(&cluster, 4), [NoController]);
    }

    #[test]
    fn an_allowed_problem_is_listed_and_does_not_prevent_the_stop() {
        let cluster = ClusterState::example(&[], &[(&[1], &[1], 1)]);
        let report = can_stop(&cluster, &[], NodeId(1), &[SingleReplica]);
        assert!(report.can_stop && report.problems.len() == 1);
        assert!(!can_stop(&cluster, &[], NodeId(1), &[AtMinIsr]).can_stop);
    }
}
