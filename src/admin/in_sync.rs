//! `/readyz?in-sync`: whether this node has caught up since its start, so that a rolling restart may continue with the next node.
//!
//! Once the check has passed, it always passes. A probe that followed the ISRs would take all brokers out of service when one is slow.

use std::sync::atomic::{AtomicBool, Ordering};

use super::cluster_state::controller;
use corelog_base::model::{NodeId, counted};
use corelog_controller::ClusterView;
use corelog_metadata::{Partition, QuorumRole};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Lag {
    #[error("catching up: no contact with the active controller")]
    NoController,
    #[error("catching up: not back in the controller quorum")]
    Quorum,
    #[error("catching up: {} not in sync", counted(*.0, "replica"))]
    Replicas(usize),
}

#[derive(Debug, Default)]
pub(super) struct InSync {
    has_caught_up: AtomicBool,
}

impl InSync {
    /// Checks that this node has caught up. Call it only while the node is ready: before that, the ISRs in the metadata may predate the restart.
    pub(super) fn check(&self, view: Option<&ClusterView>) -> Result<(), Lag> {
        self.once(|| view.map_or(Err(Lag::NoController), check_now))
    }

    fn once(&self, check: impl FnOnce() -> Result<(), Lag>) -> Result<(), Lag> {
        if !self.has_caught_up.load(Ordering::Relaxed) {
            check()?;
            self.has_caught_up.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Whether the query has the `in-sync` parameter. Any value but `false` and `0` counts, because silently skipping the check would let a
/// rolling restart take down so many replicas that `acks=all` fails.
pub(super) fn is_requested(query: &str) -> bool {
    query.split('&').any(|parameter| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        name == "in-sync" && !matches!(value, "false" | "0")
    })
}

fn check_now(view: &ClusterView) -> Result<(), Lag> {
    let (node, leader) = (view.node, controller(view).ok_or(Lag::NoController)?);
    let is_following = leader == node || view.progress(node).is_some_and(|own| own.is_following);
    let has_quorum_role = match view.image.nodes().member(node).map(|member| member.role) {
        Some(QuorumRole::Voter) => is_following,
        Some(QuorumRole::Observer) => true,
        Some(QuorumRole::Learner) | None => false,
    };
    if !has_quorum_role {
        return Err(Lag::Quorum);
    }
    let topics = view.image.topics();
    let partitions = topics.flat_map(|topic| topic.partitions_from(0));
    // Ignore replicas in an offline log directory. They cannot catch up, and the broker still serves its other replicas.
    let online = partitions.filter(|(id, _)| !view.image.nodes().is_replica_offline(node, *id));
    let lagging = online.filter(|(_, partition)| is_catching_up(node, partition));
    match lagging.count() {
        0 => Ok(()),
        count => Err(Lag::Replicas(count)),
    }
}

/// Whether `node` has a replica of `partition` that must still rejoin the ISR. A leaderless partition does not count, because it cannot catch
/// up. Nor does a replica that a reassignment is adding: it may need hours, and the partition does not depend on it.
fn is_catching_up(node: NodeId, partition: &Partition) -> bool {
    partition.leader.is_some()
        && partition.replicas.contains(&node)
        && !partition.adding.contains(&node)
        && !partition.isr.contains(&node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_established_replica_with_a_leader_is_awaited() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let mut partition = Partition::new(vec![one, two]);
        assert!(!is_catching_up(two, &partition));
        partition.isr = vec![one];
        assert!(is_catching_up(two, &partition));
        assert!(!is_catching_up(three, &partition));
        let moving = partition.changed(|moving| moving.adding = vec![two]);
        assert!(!is_catching_up(two, &moving));
        partition.leader = None;
        assert!(!is_catching_up(two, &partition));
    }

    #[test]
    fn a_node_that_has_caught_up_once_stays_ready() {
        let probe = InSync::default();
        assert_eq!(probe.check(None), Err(Lag::NoController));
        assert_eq!(probe.once(|| Err(Lag::Replicas(2))), Err(Lag::Replicas(2)));
        assert_eq!(probe.once(|| Ok(())), Ok(()));
        assert_eq!(probe.once(|| Err(Lag::Replicas(2))), Ok(()));
    }
}
