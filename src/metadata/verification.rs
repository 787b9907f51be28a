//! The election rules that keep one faulty disk from truncating intact replicas.
//!
//! After an unclean stop, recovery cannot tell damage from an interrupted write, and an unchanged kernel boot id does not prove that a volume
//! kept its writes. An eligible replica whose broker restarts after such a stop is therefore *unverified*, until it joins the ISR or wins a
//! comparison of log ends.
//!
//! - A verified replica is elected at once, and replaces an unverified leader.
//! - An unverified leader is alone in the ISR. It only serves reads below its high watermark, and no replica follows it, so no log changes.
//! - It waits for another eligible or last-known replica. If the partition has none, it waits for a *witness*: a replica that the high
//!   watermark last stopped waiting for when the ISR shrank to one member. If there is no witness either, it counts as verified.
//! - When the leader and one awaited replica have reported their log ends, the longer log leads.
//! - An unclean election ends the wait, and elects the longest reported log.
//! - A leader never becomes verified or unverified within a leader epoch.
//!
//! A replica that is out (not in sync, eligible or last known) may have a later epoch than the leader and still lack committed records. So
//! while the leader is unverified, such a replica reports a greater log end than the leader's only if its log contains the leader's whole log.

use super::level::ClusterLevel;
use super::nodes::Nodes;
use super::partition::{Candidate, Loss, Partition};
use super::registration::Ending;
use corelog_base::model::{LeaderEpoch, NodeId};
use corelog_io::planted::Planted;

/// Which replicas of a partition may have lost records in a crash, and which replicas they can compare logs with. Stays empty below
/// [`ClusterLevel::DiskFaults`]. The archived layout is part of the file format.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct Verification {
    /// The replicas that may have lost records in an unclean stop. Each is in the ELR, or is the leader.
    unverified: Vec<NodeId>,
    /// The replicas that were last dropped from the ELR and the last-known ELR, so that the high watermark stopped waiting for them. A leader that
    /// may have lost records compares logs with one of them if both those lists are empty. Empty while the ISR has several replicas.
    witnesses: Vec<NodeId>,
    /// The leader epoch that the last unclean election started. `None` once all replicas are in sync again.
    unclean_epoch: Option<LeaderEpoch>,
}

impl Partition {
    /// Whether the replica on `node` may lack committed records although it is eligible.
    pub fn is_unverified(&self, node: NodeId) -> bool {
        self.verification.unverified.contains(&node)
    }

    /// Whether the partition is read-only until a second replica reports its log end.
    pub fn has_unverified_leader(&self) -> bool {
        self.leader.is_some_and(|leader| self.is_unverified(leader))
    }

    /// The replicas that a leader waits for if it may have lost records in a crash: it accepts writes only after one of them has reported its
    /// log end. Empty if the partition has no such leader.
    pub fn awaited_replicas(&self) -> Vec<NodeId> {
        if !self.has_unverified_leader() {
            return Vec::new();
        }
        let mut awaited = [&self.elr[..], &self.last_known].concat();
        if awaited.is_empty() {
            awaited.clone_from(&self.verification.witnesses);
        }
        awaited.retain(|node| self.replicas.contains(node));
        awaited.sort_unstable();
        awaited
    }

    /// The leader epoch that the last unclean election started, until all replicas are in sync again. A replica whose log ends in an earlier
    /// epoch may hold committed records that the leader lacks. From cluster level 9, this can also be the epoch before an election among the
    /// last-known replicas.
    pub fn unclean_election_epoch(&self) -> Option<LeaderEpoch> {
        self.verification.unclean_epoch
    }

    /// Marks the replica on `node` as unverified (it may have lost records) if its broker has just registered after an unclean stop.
    pub(super) fn note_restart(&mut self, node: NodeId, nodes: &Nodes) {
        let has_crashed = nodes.broker(node).is_some_and(|broker| {
            broker.ending != Ending::Clean && broker.served_epoch != broker.epoch
        });
        if has_crashed
            && self.elr.contains(&node)
            && nodes.level() >= ClusterLevel::DiskFaults
            && !Planted::RestartedReplicaTrusted.is_here()
        {
            self.set_verified(node, false);
        }
    }

    pub(super) fn set_verified(&mut self, node: NodeId, is_verified: bool) {
        let unverified = &mut self.verification.unverified;
        unverified.retain(|other| *other != node);
        unverified.extend((!is_verified).then_some(node));
    }

    /// Empties the ELR and the last-known ELR, so that the high watermark stops waiting for those replicas. Remembers them in `witnesses`.
    pub(super) fn release_replicas_outside_isr(&mut self, nodes: &Nodes) {
        let mut released = std::mem::take(&mut self.elr);
        released.append(&mut self.last_known);
        if !released.is_empty() && nodes.level() >= ClusterLevel::DiskFaults {
            self.verification.witnesses = released;
        }
    }

    pub(super) fn is_witness(&self, node: NodeId) -> bool {
        self.verification.witnesses.contains(&node)
    }

    /// Whether there is exactly one last-known replica, and it must compare its log with one of the `witnesses` before it accepts writes.
    pub(super) fn needs_witness(&self) -> bool {
        self.last_known.len() == 1 && !self.verification.witnesses.is_empty()
    }

    /// Makes `leader` the leader, in a new leader epoch. A previous leader, which can only be one that is read-only after a crash, moves to the ELR.
    pub(super) fn replace_leader(&mut self, leader: NodeId) {
        if let Some(replaced) = self.leader.filter(|replaced| *replaced != leader) {
            self.drop_out(replaced, Loss::Nothing);
        }
        self.set_leader(Some(leader));
    }

    /// Ends the wait of an unverified leader (one that may have lost records in a crash). Elects the longest log once the leader and an awaited
    /// replica have reported their log ends, or trusts the leader's log if no replica is left to wait for. `has_epoch_begun` says that the
    /// current change has already started a leader epoch.
    pub(super) fn compare_logs(&mut self, has_epoch_begun: bool, nodes: &Nodes) {
        let Some(leader) = self.leader.filter(|leader| self.is_unverified(*leader)) else {
            return;
        };
        let awaited = self.awaited_replicas();
        let has_reported = |node: &NodeId| self.reported_log_end(*node).is_some();
        if awaited.is_empty() {
            self.set_verified(leader, true);
            if !has_epoch_begun {
                self.set_leader(Some(leader));
            }
        } else if has_reported(&leader) && awaited.iter().any(has_reported) {
            self.elect_longest(nodes, |node| node == leader || awaited.contains(&node));
        }
    }

    /// The partition after a leader that may have lost records in a crash has given up waiting for a second replica. That counts as an unclean
    /// election. `None` without such a leader.
    pub fn after_ending_wait(&self, nodes: &Nodes) -> Option<Self> {
        let leader = self.leader.filter(|leader| self.is_unverified(*leader))?;
        let can_compare = self.reported_log_end(leader).is_some();
        Some(
            self.changed(|state| {
                state.elect_longest(nodes, |node| node == leader || can_compare);
                state.note_unclean_election(nodes);
            })
            .checked(self, nodes),
        )
    }

    /// Records that an unclean election has started the current leader epoch. Call this after the leader has been set.
    pub(super) fn note_unclean_election(&mut self, nodes: &Nodes) {
        self.verification.witnesses.clear();
        if nodes.level() >= ClusterLevel::DiskFaults {
            self.verification.unclean_epoch = Some(self.leader_epoch);
        }
    }

    /// Call this before the last-known replica with the longest log is elected. They may all have lost
    /// committed records that a replica outside the comparison still has. The election is not unclean,
    /// so it is recorded with the present epoch, which has no leader and no records.
    pub(super) fn note_last_known_election(&mut self, nodes: &Nodes) {
        if nodes.level() >= ClusterLevel::RisingBounds
            && self.last_known.len() < self.replicas.len()
        {
            self.verification.unclean_epoch = Some(self.leader_epoch);
        }
    }

    /// Elects the replica with the longest reported log among those for which `counts` returns true, and marks all of them with that log end as
    /// verified. In a tie an eligible replica wins, and then the first replica.
    fn elect_longest(&mut self, nodes: &Nodes, counts: impl Fn(NodeId) -> bool) {
        // There may be none, because a metadata record may have set a leader that is not one of the replicas.
        let Some(winner) = self.longest_log(nodes, &counts, |node| self.is_eligible(node)) else {
            return;
        };
        let end = self.reported_log_end(winner);
        let mut equal = self.replicas.clone();
        equal.retain(|node| counts(*node) && self.reported_log_end(*node) == end);
        for node in equal {
            self.set_verified(node, true);
        }
        self.replace_leader(winner);
        if let Some(end) = end {
            self.accept_log(Candidate { node: winner, end }, nodes);
        }
    }

    /// Drops the parts of `self.verification` that a change of the partition has made obsolete, such as entries for replicas that are not eligible.
    pub(super) fn prune_verification(&mut self) {
        let mut kept = std::mem::take(&mut self.verification);
        kept.unverified
            .retain(|node| self.is_replicated() && self.is_eligible(*node));
        kept.witnesses.retain(|node| {
            self.isr.len() <= 1
                && self.replicas.contains(node)
                && !self.counts_on(*node, Loss::Everything)
        });
        if self.isr.len() == self.replicas.len() {
            kept.unclean_epoch = None;
        }
        self.verification = kept;
    }
}

#[cfg(test)]
mod tests;
