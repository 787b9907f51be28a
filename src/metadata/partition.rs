//! The metadata of one partition, and the rules for electing its leader. Each replica is in one of four states:
//!
//! ```text
//!            fenced, or lagging           its log may have lost records
//!   in sync --------------------> eligible -------------------------------> last known
//!      ^                             |                                          |
//!      |          caught up          v      the ISR has min.insync.replicas     |
//!      '--------------------------- out <---------------------------------------'
//! ```
//!
//! "Out" means in none of the ISR, the ELR and the last-known replicas. The high watermark waits for every replica that is not out, and only
//! the leader moves a replica to out. In-sync and eligible replicas therefore have all committed records, last-known replicas once had them,
//! and no election rule depends on a config (KIP-966). As an exception, a replica that has lost its log moves itself to out. A disk can also
//! lose records unnoticed: `verification.rs` has the rules for that.

use super::log_bounds::{LogBounds, is_too_short_to_lead};
use super::lowered_bounds::may_be_lowered;
use super::nodes::Nodes;
use super::reassignment::AssignmentHistory;
use super::registration::Ending;
use super::verification::Verification;
use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_io::planted::Planted;

mod invariants;

/// The metadata of one partition. Its invariants follow. Release builds check only the first four:
/// - An unverified leader (one that may have lost records in a crash, see `verification.rs`) is alone in the ISR.
/// - `replicas` lists the target replicas first, of which there is at least one, and then the `removing` replicas.
/// - A reassignment is in progress exactly if it adds or removes a replica.
/// - The original replicas stay until the reassignment completes.
/// - No broker has two replicas, and each replica is in at most one of `isr`, `elr` and `last_known`. They list only replicas.
/// - The leader and `successor` are in the ISR. No follower in the ISR is unverified.
/// - A new leader has a new leader epoch.
/// - From cluster level 9, no election lowers `log_start` or the compacted end.
///
/// A metadata record can set any state, even one that breaks the invariants. So a change must keep them only if they held before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The preferred leader comes first. During a reassignment: the target replicas, followed by `removing`.
    pub replicas: Vec<NodeId>,
    /// The target replicas of the reassignment in progress that the partition did not have before it.
    pub adding: Vec<NodeId>,
    /// The replicas that leave when the reassignment in progress completes.
    pub removing: Vec<NodeId>,
    pub history: AssignmentHistory,
    /// The in-sync replicas. Contains no fenced broker, unless that broker has the partition's only replica.
    pub isr: Vec<NodeId>,
    /// Replicas outside the ISR that have all committed records.
    pub elr: Vec<NodeId>,
    /// Replicas that had all committed records, but may have lost some. If no in-sync or eligible replica is left, the controller waits
    /// until all of these have reported their log ends, and elects the one with the longest log.
    pub last_known: Vec<NodeId>,
    /// The replicas that have reported their log ends for an election, while the partition has no leader or an unverified one. Afterwards only
    /// the winner, if its log ends below the log start offset or the compacted end.
    pub candidates: Vec<Candidate>,
    pub verification: Verification,
    /// `None` while no replica can lead.
    pub leader: Option<NodeId>,
    /// The replica to which the leader is asked to transfer leadership.
    pub successor: Option<NodeId>,
    /// Increases whenever the leader is set, even if the same replica stays the leader.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change to this partition. An ISR change must carry the current value to be accepted.
    pub partition_epoch: i32,
    /// The log start offset of a partition with several replicas. It is kept in the metadata so that a leader change does not move it
    /// backwards. See also [`Self::has_log_start`].
    pub log_start: Offset,
    pub bounds: LogBounds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Candidate {
    pub node: NodeId,
    pub end: LogEnd,
}

/// The leader epoch of a log's last batch, and the offset after that batch.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct LogEnd {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

/// How much data a replica may have lost when its broker is fenced, or when the replica reports that it is corrupt or cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Nothing,
    /// The replica may have lost records that were not synced or could not be written. It can still be elected from `Partition::last_known`.
    Something,
    /// The replica has lost its disk, its directory or synced records. It does not even stay in `Partition::last_known`, because as leader it
    /// would truncate replicas that have more records.
    Everything,
}

impl Partition {
    /// Creates a partition whose first replica is the leader. All replicas are in sync, because the log is still empty.
    pub fn new(replicas: Vec<NodeId>) -> Self {
        Self {
            isr: replicas.clone(),
            adding: Vec::new(),
            removing: Vec::new(),
            history: AssignmentHistory::default(),
            elr: Vec::new(),
            last_known: Vec::new(),
            candidates: Vec::new(),
            verification: Verification::default(),
            leader: replicas.first().copied(),
            successor: None,
            replicas,
            leader_epoch: LeaderEpoch::FIRST,
            partition_epoch: 0,
            log_start: Offset::ZERO,
            bounds: LogBounds::default(),
        }
    }

    pub fn is_replicated(&self) -> bool {
        self.replicas.len() > 1
    }

    /// Whether the replica on `node` is in the ISR or the ELR, and so has all committed records.
    pub fn is_eligible(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.elr.contains(&node)
    }

    /// Whether the replica on `node` must leave the ISR, the ELR or `last_known` after `loss`, because being listed there promises records that
    /// it may now lack.
    pub fn counts_on(&self, node: NodeId, loss: Loss) -> bool {
        match loss {
            Loss::Nothing => false,
            Loss::Something => self.is_eligible(node),
            Loss::Everything => self.is_eligible(node) || self.last_known.contains(&node),
        }
    }

    /// The log end that the replica on `node` has reported for the election, if any.
    pub fn reported_log_end(&self, node: NodeId) -> Option<LogEnd> {
        Some(self.candidates.iter().find(|it| it.node == node)?.end)
    }

    /// Whether a replica other than the one on `node` is the leader or could be elected now.
    pub fn can_do_without(&self, node: NodeId, nodes: &Nodes) -> bool {
        self.isr
            .iter()
            .chain(&self.elr)
            .any(|it| *it != node && nodes.serves(*it))
    }

    /// Returns the partition with `change` applied, in the next partition epoch. Clears a successor that is no longer in the ISR.
    #[must_use]
    pub fn changed(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next.successor.take_if(|it| !next.isr.contains(it));
        next.prune_verification();
        next.partition_epoch = self.partition_epoch.saturating_add(1);
        next
    }

    /// Sets the leader and starts a new leader epoch, even if the leader stays the same.
    pub fn set_leader(&mut self, leader: Option<NodeId>) {
        (self.leader, self.successor) = (leader, None);
        self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
        self.candidates.clear();
        if let Some(leader) = leader {
            self.admit(leader);
        }
    }

    /// Elects the unfenced replica with the longest log, whatever records it lacks. `None` if no unfenced broker has a replica.
    pub fn after_unclean_election(&self, nodes: &Nodes) -> Option<Self> {
        let leader = self.longest_log(nodes, |node| nodes.serves(node), |_| false)?;
        Some(
            self.changed(|it| {
                (it.isr, it.elr, it.last_known) = Default::default();
                it.elect_with_remaining_log(leader, nodes);
                it.note_unclean_election(nodes);
            })
            .checked(self, nodes),
        )
    }

    pub(super) fn admit(&mut self, node: NodeId) {
        self.forget(node);
        self.isr.push(node);
        self.sort_isr();
    }

    pub(super) fn sort_isr(&mut self) {
        self.isr
            .sort_by_key(|it| self.replicas.iter().position(|replica| replica == it));
    }

    /// Takes the replica on `node` out of the ISR, and ends its leadership. Depending on `loss`, the replica ends up in the ELR, in `last_known`
    /// or in neither. A partition's only replica stays in the ISR. Call [`Self::elect`] afterwards.
    pub(super) fn drop_out(&mut self, node: NodeId, loss: Loss) {
        let (was_eligible, was_known) = (self.is_eligible(node), self.last_known.contains(&node));
        if self.leader == Some(node) {
            self.leader = None;
        } else if loss == Loss::Nothing && Planted::FencedReplicaCounted.is_here() {
            return;
        }
        if !self.is_replicated() {
            return;
        }
        self.forget(node);
        match loss {
            Loss::Nothing if was_eligible => self.elr.push(node),
            Loss::Nothing | Loss::Something if was_eligible || was_known => {
                self.last_known.push(node)
            }
            _ => {}
        }
    }

    /// Elects a leader for a partition that has none or an unverified one, if that loses no committed record that any replica still has. Among
    /// equally suitable replicas, one that is not being removed wins, and then the one whose broker has the lowest load by `burden`.
    pub(super) fn elect(&mut self, nodes: &Nodes, burden: impl Fn(NodeId) -> usize) {
        if self.leader.is_some() && !self.has_unverified_leader() {
            return;
        }
        let rank = |node: &NodeId| {
            let state = (self.is_unverified(*node), !self.isr.contains(node));
            (state, self.removing.contains(node), burden(*node))
        };
        let best_of = |nodes_in_state: [&[NodeId]; 2]| {
            let all = nodes_in_state.into_iter().flatten().copied();
            all.filter(|node| nodes.serves(*node)).min_by_key(rank)
        };
        let best = best_of([&self.isr, &self.elr]).or_else(|| {
            best_of([&self.replicas, &[]]).filter(|_| Planted::ElectedOutsideIsr.is_here())
        });
        let epoch = self.leader_epoch;
        match best {
            Some(leader) if self.leader == Some(leader) => {}
            Some(leader) => self.replace_leader(leader),
            None => self.elect_last_known(nodes),
        }
        self.compare_logs(self.leader_epoch != epoch, nodes);
    }

    fn elect_last_known(&mut self, nodes: &Nodes) {
        let is_time = self.isr.is_empty()
            && self.elr.is_empty()
            && self
                .last_known
                .iter()
                .all(|it| self.reported_log_end(*it).is_some());
        if is_time && self.needs_witness() {
            let leader = self.last_known[0];
            self.set_verified(leader, false);
            self.set_leader(Some(leader));
        } else if is_time
            && let Some(leader) =
                self.longest_log(nodes, |node| self.last_known.contains(&node), |_| false)
        {
            self.note_last_known_election(nodes);
            self.elect_with_remaining_log(leader, nodes);
        } else if is_time && self.was_never_written(nodes) {
            self.elect_with_remaining_log(self.replicas[0], nodes);
        }
    }

    /// Whether all replicas report an empty log from their original disks. This happens when the brokers exit before creating the partition's
    /// directories, which removes all replicas from the ISR, the ELR and the last-known replicas. An empty log on a new disk proves nothing.
    fn was_never_written(&self, nodes: &Nodes) -> bool {
        self.replicas.iter().all(|&node| {
            self.reported_log_end(node)
                .is_some_and(|it| it.offset == Offset::ZERO)
                && nodes
                    .broker(node)
                    .is_some_and(|it| it.ending != Ending::NewDirectory)
        })
    }

    /// The replica with the longest reported log among those for which `counts` returns true. In a
    /// tie a replica wins for which `is_preferred` returns true, and then the first in the replica list.
    pub(super) fn longest_log(
        &self,
        nodes: &Nodes,
        counts: impl Fn(NodeId) -> bool,
        is_preferred: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let mut compared = self.replicas.clone();
        compared.retain(|node| counts(*node));
        let rank = |node: &NodeId| (self.reported_log_end(*node), is_preferred(*node));
        let longest = compared.iter().copied().rev().max_by_key(rank)?;
        let empty = self.longer_empty_log(longest, &compared, nodes.level());
        Some(empty.unwrap_or(longest))
    }

    fn elect_with_remaining_log(&mut self, leader: NodeId, nodes: &Nodes) {
        let end = self.reported_log_end(leader).unwrap_or(LogEnd {
            epoch: LeaderEpoch::UNKNOWN,
            offset: Offset::ZERO,
        });
        self.set_verified(leader, true);
        self.set_leader(Some(leader));
        self.accept_log(Candidate { node: leader, end }, nodes);
    }

    /// Lets the new leader go on although its log may end below the bounds, because the election
    /// has found no longer log. Its report stays in `candidates`, which tells it to skip forward.
    pub(super) fn accept_log(&mut self, winner: Candidate, nodes: &Nodes) {
        if may_be_lowered(nodes.level()) {
            self.lower_bounds_to(winner.end.offset);
        } else if is_too_short_to_lead(self, winner.end.offset) {
            self.candidates.push(winner);
        }
    }

    /// The partition after `broker` has been fenced or unfenced. `None` if the partition does not change.
    pub(super) fn after_fencing(
        &self,
        broker: NodeId,
        loss: Loss,
        nodes: &Nodes,
        burden: impl Fn(NodeId) -> usize,
    ) -> Option<Self> {
        if !self.replicas.contains(&broker) {
            return None;
        }
        let mut next = self.clone();
        if !nodes.serves(broker) {
            next.drop_out(broker, loss);
            next.note_restart(broker, nodes);
        }
        next.elect(nodes, burden);
        if self.leader.is_some() && next.leader.is_none() {
            next.set_leader(None);
        }
        let next = (next != *self).then(|| self.changed(|state| *state = next))?;
        next.assert_invariants(self, |node| node == broker || nodes.serves(node));
        Some(next)
    }

    /// The partition after the replica on `node` has become corrupt, unwritable or offline. The replica leaves the ISR as in `drop_out`. A new
    /// leader epoch starts, unless the partition has no leader both before and after.
    pub(super) fn after_withdrawal(&self, node: NodeId, loss: Loss, nodes: &Nodes) -> Self {
        self.changed(|it| {
            it.drop_out(node, loss);
            it.elect(nodes, |_| 0);
            if self.leader.is_some() && it.leader_epoch == self.leader_epoch {
                it.set_leader(it.leader);
            }
        })
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.isr.retain(|it| *it != node);
        self.elr.retain(|it| *it != node);
        self.last_known.retain(|it| *it != node);
        self.candidates.retain(|it| it.node != node);
    }
}
