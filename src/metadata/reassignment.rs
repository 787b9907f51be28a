//! The rules for moving a partition's replicas to other brokers (KIP-455).
//!
//! ```text
//! replicas      original       start: target ++ removing      adding replicas are in sync      complete
//! [1, 2, 3] --> to [4, 2, 3] --> [4, 2, 3, 1], 4 is out --> a removing leader transfers leadership --> [4, 2, 3]
//! ```
//!
//! - An added replica starts outside the ISR and the ELR ("out"), and joins the ISR like any follower that has caught up.
//! - A replica that may hold committed records is removed only when the leader completes the reassignment. The leader is never removed.
//! - A new target replaces the old one, and a cancellation is a reassignment to the original replicas. Both obey the rule above.
//! - `min.insync.replicas` follows the original replication factor until the reassignment completes.

use super::nodes::Nodes;
use super::partition::{Loss, Partition};
use corelog_base::model::{AssignmentEpoch, LeaderEpoch, NodeId, Offset};
use corelog_io::planted::Planted;

/// The state that a partition keeps about its reassignments. The archived layout is part of the file format.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct AssignmentHistory {
    /// The replicas before the reassignment in progress, in their order. Empty if none is in progress.
    original: Vec<NodeId>,
    /// The current replicas that a reassignment has added, each with the partition epoch of that change.
    added: Vec<(NodeId, i32)>,
    /// The last leader epoch in which a replica was removed.
    last_removal: Option<LeaderEpoch>,
    /// Whether the last change of the replication factor lowered it.
    has_shrunk: bool,
}

impl Partition {
    pub fn is_reassigning(&self) -> bool {
        !self.history.original.is_empty()
    }

    /// The replicas that remain when the reassignment in progress completes. Without a reassignment, all replicas.
    pub fn target_replicas(&self) -> &[NodeId] {
        &self.replicas[..self.replicas.len().saturating_sub(self.removing.len())]
    }

    /// The replicas that a cancellation restores. Without a reassignment, all replicas.
    pub fn original_replicas(&self) -> &[NodeId] {
        if self.is_reassigning() {
            &self.history.original
        } else {
            &self.replicas
        }
    }

    /// The number of replicas. During a reassignment, the original number: it changes only when the reassignment completes.
    pub fn replication_factor(&self) -> usize {
        self.original_replicas().len()
    }

    /// The partition epoch at which `node` got its replica, which tells it apart from an earlier replica on that broker. `None` if it has none.
    pub fn assignment_epoch(&self, node: NodeId) -> Option<AssignmentEpoch> {
        let added = self.history.added.iter().find(|(added, _)| *added == node);
        let epoch = added.map_or(AssignmentEpoch::INITIAL, |(_, at)| AssignmentEpoch(*at));
        self.replicas.contains(&node).then_some(epoch)
    }

    /// Whether a reassignment has ever removed a replica. If so, other brokers may still have files of this partition.
    pub fn has_removed_replicas(&self) -> bool {
        self.history.last_removal.is_some()
    }

    /// The last leader epoch in which a replica was removed. If the removal left only one replica, it also started a new leader epoch.
    pub fn last_removal_epoch(&self) -> Option<LeaderEpoch> {
        self.history.last_removal
    }

    /// Whether an operator has lowered the replication factor, and has not raised it since.
    pub fn has_shrunk(&self) -> bool {
        self.history.has_shrunk
    }

    /// Whether `log_start` is known. False from the moment that a second replica is added until the leader has reported its log start offset.
    pub fn has_log_start(&self) -> bool {
        self.log_start >= Offset::ZERO
    }

    /// The partition with a reassignment to `target` started, and completed if it need not wait. `target` must be non-empty and free of
    /// duplicates. `min_in_sync_count` is `min.insync.replicas` for `target`. Returns `None` if nothing changes.
    pub fn reassigned(
        &self,
        target: &[NodeId],
        min_in_sync_count: usize,
        nodes: &Nodes,
    ) -> Option<Self> {
        assert!(!target.is_empty(), "a partition keeps at least one replica");
        let mut next = self.clone();
        next.set_target(target, nodes);
        let is_dispensable = |node: &NodeId| !next.may_outlast_leader(*node, nodes);
        if next.adding.is_empty()
            && next.removing.iter().all(is_dispensable)
            && (next.removing.is_empty() || next.can_complete_reassignment(min_in_sync_count))
        {
            next.complete_reassignment(nodes);
        }
        // Check again whether a leader that is read-only after a crash must still wait: the new target may have dropped the last replica that it
        // could compare logs with.
        next.compare_logs(next.leader_epoch != self.leader_epoch, nodes);
        (next != *self).then(|| self.changed(|state| *state = next).checked(self, nodes))
    }

    /// Whether the original replicas could lead again without an unclean election.
    pub fn can_revert_cleanly(&self) -> bool {
        let original = self.original_replicas();
        let mut counted = self.isr.iter().chain(&self.elr).chain(&self.last_known);
        original.iter().any(|node| self.is_eligible(*node))
            || !self.last_known.is_empty() && counted.all(|node| original.contains(node))
    }

    /// Whether the removing replicas are no longer needed. All adding replicas must be in sync. The target must also have at least
    /// `min_in_sync_count` in-sync replicas, and at least as many as the original replicas have. A target too small for that must be fully in sync.
    pub fn is_target_in_sync(&self, min_in_sync_count: usize) -> bool {
        let in_sync_count =
            |nodes: &[NodeId]| nodes.iter().filter(|node| self.isr.contains(node)).count();
        let target = self.target_replicas();
        let needed_count = in_sync_count(self.original_replicas())
            .max(min_in_sync_count)
            .clamp(1, target.len().max(1));
        self.is_reassigning()
            && in_sync_count(&self.adding) == self.adding.len()
            && in_sync_count(target) >= needed_count
    }

    pub fn can_complete_reassignment(&self, min_in_sync_count: usize) -> bool {
        if Planted::OldReplicaDroppedEarly.is_here() {
            return self.is_reassigning() && self.leader.is_some();
        }
        let keeps_leader = |leader| !self.removing.contains(&leader);
        self.leader.is_some_and(keeps_leader)
            && !self.has_unverified_leader()
            && self.is_target_in_sync(min_in_sync_count)
    }

    /// Appends a replica to `replicas` without a reassignment. The replica starts outside the ISR. If the partition has never had a replica
    /// removed, this change needs no `AssignmentSet` record.
    pub fn append_replica(&mut self, node: NodeId) {
        if self.has_removed_replicas() {
            self.add_replica(node);
        } else {
            self.replicas.push(node);
        }
    }

    pub(super) fn complete_reassignment(&mut self, nodes: &Nodes) {
        let (before_count, after_count) = (self.replication_factor(), self.target_replicas().len());
        if before_count != after_count {
            self.history.has_shrunk = after_count < before_count;
        }
        self.adding.clear();
        self.history.original.clear();
        for node in std::mem::take(&mut self.removing) {
            self.remove_replica(node, nodes);
        }
    }

    /// Whether the replica on `node` may be needed for an election: if the leader has just lost records and is not fenced yet, this replica
    /// could have the longest log. Such a replica is removed only at the leader's own request.
    fn may_outlast_leader(&self, node: NodeId, nodes: &Nodes) -> bool {
        self.counts_on(node, Loss::Everything)
            || self.is_witness(node) && nodes.broker(node).is_some()
    }

    fn set_target(&mut self, target: &[NodeId], nodes: &Nodes) {
        let original = self.original_replicas().to_vec();
        let was_single = self.replicas.len() == 1;
        for &node in target {
            if !self.replicas.contains(&node) {
                self.add_replica(node);
            }
        }
        if was_single
            && self.is_replicated()
            && !self.leader.is_some_and(|leader| nodes.serves(leader))
        {
            if self.leader.is_some() {
                self.set_leader(None);
            }
            // A fenced broker may stay in the ISR only while it has the partition's only replica.
            let broker = nodes.broker(original[0]);
            let is_intact = broker.is_some_and(|broker| broker.ending.loss() == Loss::Nothing);
            self.drop_out(
                original[0],
                if is_intact {
                    Loss::Nothing
                } else {
                    Loss::Something
                },
            );
        }
        // Replicas that an earlier, now replaced reassignment added are dropped at once, unless they may have the longest log.
        let mut removing = self.replicas.clone();
        removing.retain(|node| !target.contains(node));
        let (removing, abandoned): (Vec<_>, Vec<_>) = removing.into_iter().partition(|node| {
            original.contains(node)
                || self.may_outlast_leader(*node, nodes) && !Planted::CancellationLosesIsr.is_here()
        });
        for node in abandoned {
            self.remove_replica(node, nodes);
        }
        self.replicas = [target, &removing].concat();
        self.sort_isr();
        self.adding = target.to_vec();
        self.adding.retain(|node| !original.contains(node));
        (self.removing, self.history.original) = (removing, original);
    }

    /// Adds a replica on `node`, outside the ISR. The caller must increase the partition epoch in the same change.
    fn add_replica(&mut self, node: NodeId) {
        if !self.is_replicated() {
            // A sole replica deletes records without telling the controller, so the stored log start offset may be stale.
            self.log_start = Offset::UNKNOWN;
            self.bounds.limit_compacted_end(Offset::ZERO);
        }
        if self.leader.is_some() && self.history.last_removal == Some(self.leader_epoch) {
            // Start a new leader epoch. Otherwise the leader could credit the new replica with the acks of a removed replica on the same broker.
            self.set_leader(self.leader);
        }
        self.replicas.push(node);
        let epoch = self.partition_epoch.saturating_add(1);
        self.history.added.push((node, epoch));
    }

    fn remove_replica(&mut self, node: NodeId, nodes: &Nodes) {
        self.forget(node);
        self.replicas.retain(|replica| *replica != node);
        self.history.added.retain(|(added, _)| *added != node);
        self.history.last_removal = Some(self.leader_epoch);
        if let [only] = self.replicas[..] {
            // The only remaining replica is always in the ISR. Start a new leader epoch to end any leadership transfer, which could never complete.
            self.admit(only);
            self.log_start = self.log_start.max(Offset::ZERO);
            self.set_leader(nodes.serves(only).then_some(only));
        } else if self.leader == Some(node) {
            // Only a bug that a test injects (`Planted`) removes the leader.
            self.set_leader(self.replicas.first().copied());
        }
    }
}

#[cfg(test)]
mod tests;
