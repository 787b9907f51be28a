//! What the cluster agreed on about one partition, and who may lead it.
//!
//! ```text
//!            fenced, or lagging           its log may have lost something
//!   in sync --------------------> eligible -------------------------------> last known
//!      ^                             |                                          |
//!      |          caught up          v   the leader has enough copies in sync   |
//!      '--------------------------- out <---------------------------------------'
//! ```
//!
//! The high watermark waits for every copy that is not out, and only the leader puts one out. So the first two kinds have all that was
//! confirmed, the third had it, and no rule here depends on a setting (KIP-966). A copy that has lost its log puts itself out.

use super::nodes::Nodes;
use super::registration::Ending;
use crate::io::planted::Planted;
use crate::model::{LeaderEpoch, NodeId, Offset};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The preferred leader first.
    pub replicas: Vec<NodeId>,
    /// None of them is fenced, but for the only copy of a partition.
    pub isr: Vec<NodeId>,
    /// Replicas outside the ISR that have all that was confirmed.
    pub elr: Vec<NodeId>,
    /// Where nobody else is left, the one of these with the greatest log leads, once all have told theirs.
    pub last_known: Vec<NodeId>,
    /// While nobody leads: the copies that have told how far their logs reach.
    pub candidates: Vec<Candidate>,
    /// `None` while nobody can lead.
    pub leader: Option<NodeId>,
    /// To whom the leader is asked to hand over.
    pub successor: Option<NodeId>,
    /// Rises with every new leader.
    pub leader_epoch: LeaderEpoch,
    /// Rises with every change of this partition; what an ISR change must carry to be accepted.
    pub partition_epoch: i32,
    /// Of a partition with several copies; kept here, it does not go back with a new leader.
    pub log_start: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Candidate {
    pub node: NodeId,
    pub end: LogEnd,
}

/// The epoch of a log's last batch, and the offset after it.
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

/// What a copy that drops out may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Nothing,
    /// What was not synced, or could not be written. It stays last known.
    Something,
    /// Its disk or its directory, or records that were synced. It is out: were it to lead, it would cut copies that have more.
    Everything,
}

impl Partition {
    /// A new partition: all its replicas are in sync, for there is nothing to have missed, and the first one leads.
    pub fn new(replicas: Vec<NodeId>) -> Self {
        Self {
            isr: replicas.clone(),
            elr: Vec::new(),
            last_known: Vec::new(),
            candidates: Vec::new(),
            leader: replicas.first().copied(),
            successor: None,
            replicas,
            leader_epoch: LeaderEpoch::FIRST,
            partition_epoch: 0,
            log_start: Offset::ZERO,
        }
    }

    pub fn is_replicated(&self) -> bool {
        self.replicas.len() > 1
    }

    /// Whether that copy has all that was confirmed.
    pub fn is_electable(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.elr.contains(&node)
    }

    /// Whether that copy has a better standing than it deserves after `loss`.
    pub fn counts_on(&self, node: NodeId, loss: Loss) -> bool {
        match loss {
            Loss::Nothing => false,
            Loss::Something => self.is_electable(node),
            Loss::Everything => self.is_electable(node) || self.last_known.contains(&node),
        }
    }

    pub fn told_end(&self, node: NodeId) -> Option<LogEnd> {
        Some(self.candidates.iter().find(|it| it.node == node)?.end)
    }

    /// Whether another copy than that of `node` leads, or could now.
    pub fn can_do_without(&self, node: NodeId, nodes: &Nodes) -> bool {
        self.isr
            .iter()
            .chain(&self.elr)
            .any(|it| *it != node && nodes.serves(*it))
    }

    /// The partition after `change`, in the epochs that follow from it.
    #[must_use]
    pub fn changed(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next.successor.take_if(|it| !next.isr.contains(it));
        next.partition_epoch = self.partition_epoch.saturating_add(1);
        next
    }

    /// Begins a new leader epoch, also where the leader stays.
    pub fn set_leader(&mut self, leader: Option<NodeId>) {
        (self.leader, self.successor) = (leader, None);
        self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
        self.candidates.clear();
        if let Some(leader) = leader {
            self.admit(leader);
        }
    }

    /// The greatest log of the brokers that serve becomes the truth, whatever it lacks. `None`: no such broker has a copy.
    pub fn after_unclean_election(&self, nodes: &Nodes) -> Option<Self> {
        let leader = self.greatest(|it| nodes.serves(it))?;
        Some(self.changed(|it| {
            (it.isr, it.elr, it.last_known) = Default::default();
            it.lead_with_what_is_left(leader);
        }))
    }

    pub(super) fn admit(&mut self, node: NodeId) {
        self.forget(node);
        self.isr.push(node);
        self.isr
            .sort_by_key(|it| self.replicas.iter().position(|replica| replica == it));
    }

    /// The copy of `node` takes no part for now. [`Self::elect`] is to follow.
    pub(super) fn drop_out(&mut self, node: NodeId, loss: Loss) {
        let (was_electable, was_known) = (self.is_electable(node), self.last_known.contains(&node));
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
            Loss::Nothing if was_electable => self.elr.push(node),
            Loss::Nothing | Loss::Something if was_electable || was_known => {
                self.last_known.push(node)
            }
            _ => {}
        }
    }

    /// Gives a partition without a leader one, if that loses nothing which any copy still has; of equals the one with the least `burden`.
    pub(super) fn elect(&mut self, nodes: &Nodes, burden: impl Fn(NodeId) -> usize) {
        if self.leader.is_some() {
            return;
        }
        let best_of = |copies: &[NodeId]| {
            copies
                .iter()
                .copied()
                .filter(|it| nodes.serves(*it))
                .min_by_key(|it| burden(*it))
        };
        let electable = best_of(&self.isr).or_else(|| best_of(&self.elr));
        if let Some(leader) = electable
            .or_else(|| best_of(&self.replicas).filter(|_| Planted::ElectedOutsideIsr.is_here()))
        {
            return self.set_leader(Some(leader));
        }
        let is_time = self.isr.is_empty()
            && self.elr.is_empty()
            && self
                .last_known
                .iter()
                .all(|it| self.told_end(*it).is_some());
        if is_time && let Some(leader) = self.greatest(|it| self.last_known.contains(&it)) {
            self.lead_with_what_is_left(leader);
        } else if is_time && self.was_never_written(nodes) {
            self.lead_with_what_is_left(self.replicas[0]);
        }
    }

    /// Its brokers ended before they had made its directories, and so all are out. A broker with another disk cannot tell.
    fn was_never_written(&self, nodes: &Nodes) -> bool {
        self.replicas.iter().all(|&node| {
            self.told_end(node)
                .is_some_and(|it| it.offset == Offset::ZERO)
                && nodes
                    .broker(node)
                    .is_some_and(|it| it.ending != Ending::NewDirectory)
        })
    }

    /// By what they have told; of equals the first.
    fn greatest(&self, counts: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let copies = self.replicas.iter().copied().filter(|it| counts(*it));
        copies.rev().max_by_key(|it| self.told_end(*it))
    }

    fn lead_with_what_is_left(&mut self, leader: NodeId) {
        self.log_start = self
            .told_end(leader)
            .map_or(Offset::ZERO, |it| it.offset.min(self.log_start));
        self.set_leader(Some(leader));
    }

    /// The partition once `broker` has begun or ceased to serve; `None` if that changes nothing.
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
        }
        next.elect(nodes, burden);
        if self.leader.is_some() && next.leader.is_none() {
            next.set_leader(None);
        }
        (next != *self).then(|| self.changed(|it| *it = next))
    }

    /// The partition without the copy of `node`; in a new epoch, unless nobody leads before or after.
    pub(super) fn after_withdrawal(&self, node: NodeId, loss: Loss, nodes: &Nodes) -> Self {
        self.changed(|it| {
            it.drop_out(node, loss);
            it.elect(nodes, |_| 0);
            if self.leader.is_some() && it.leader_epoch == self.leader_epoch {
                it.set_leader(it.leader);
            }
        })
    }

    fn forget(&mut self, node: NodeId) {
        self.isr.retain(|it| *it != node);
        self.elr.retain(|it| *it != node);
        self.last_known.retain(|it| *it != node);
        self.candidates.retain(|it| it.node != node);
    }
}
