//! The state of a partition that matters only if the partition has several replicas.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::hosted::local_starts::LocalStarts;
use corelog_base::model::losses::ReplicaLosses;
use corelog_base::model::{BrokerEpoch, LeaderEpoch, NodeId, Offset};
use corelog_metadata::{LogEnd, Partition};

/// Identifies a leader's process by node id and broker epoch. The leader epoch is left out, because the high watermark of one process does
/// not fall when it continues in a new leader epoch.
pub type LeaderProcess = (NodeId, Option<BrokerEpoch>);

/// What the leader of `epoch` has reported to this follower about its log.
pub struct LeaderDamage {
    pub epoch: LeaderEpoch,
    pub losses: ReplicaLosses,
}

#[derive(Default)]
pub struct Replication {
    is_replicated: Cell<bool>,
    allows_leader_acks: Cell<bool>,
    allows_unclean_election: Cell<bool>,
    wanted_start: Cell<Offset>,
    compacted_end: Cell<Offset>,
    last_subscribed_epoch: Cell<Option<LeaderEpoch>>,
    leader_epoch_end: Cell<Option<LogEnd>>,
    last_heard: Cell<Option<(LeaderProcess, Offset)>>,
    leader_damage: RefCell<Option<Rc<LeaderDamage>>>,
    local_starts: LocalStarts,
}

impl Replication {
    pub fn is_replicated(&self) -> bool {
        self.is_replicated.get()
    }

    /// Whether `acks=1` may be acknowledged before the high watermark passes the batch. False while
    /// a partition with replication factor 1 moves to another broker, because such a partition must
    /// never lose an acknowledged record to a failover.
    pub fn allows_leader_acks(&self) -> bool {
        self.allows_leader_acks.get()
    }

    pub fn follow_metadata(&self, state: &Partition) {
        self.is_replicated.set(state.is_replicated());
        let has_no_follower = !state.is_replicated() && state.isr.len() == 1;
        self.allows_leader_acks.set(
            has_no_follower || state.replication_factor() > 1 || state.target_replicas().len() > 1,
        );
    }

    /// `unclean.leader.election.enable`
    pub fn allows_unclean_election(&self) -> bool {
        self.allows_unclean_election.get()
    }

    pub fn set_allows_unclean_election(&self, allows: bool) {
        self.allows_unclean_election.set(allows);
    }

    /// The log start offset that the leader requests from the controller. It only increases while the replica keeps its role.
    pub fn wanted_start(&self) -> Offset {
        self.wanted_start.get()
    }

    pub fn want_start(&self, start: Offset) {
        self.wanted_start.update(|before| before.max(start));
    }

    /// This replica's log is compacted up to here. Zero until the cleaner has read its checkpoint.
    pub fn compacted_end(&self) -> Offset {
        self.compacted_end.get()
    }

    pub fn set_compacted_end(&self, end: Offset) {
        self.compacted_end.set(end);
    }

    pub fn leader_damage(&self) -> Option<Rc<LeaderDamage>> {
        self.leader_damage.borrow().clone()
    }

    pub fn set_leader_damage(&self, damage: LeaderDamage) {
        self.leader_damage.replace(Some(Rc::new(damage)));
    }

    /// The leader epoch in which this replica last subscribed to a leader's batches. `None` if it has not done so since the log was opened.
    pub fn last_subscribed_epoch(&self) -> Option<LeaderEpoch> {
        self.last_subscribed_epoch.get()
    }

    pub fn on_subscribed(&self, epoch: LeaderEpoch) {
        self.last_subscribed_epoch.set(Some(epoch));
        self.leader_epoch_end.take();
    }

    /// Where an epoch of this log ends in the leader's log. Valid until the role ends or the log grows.
    pub fn leader_epoch_end(&self) -> Option<LogEnd> {
        self.leader_epoch_end.get()
    }

    pub fn set_leader_epoch_end(&self, end: LogEnd) {
        self.leader_epoch_end.set(Some(end));
    }

    /// The high watermark that `leader` last sent. `None` if another leader has sent one since.
    pub fn high_watermark_of(&self, leader: LeaderProcess) -> Option<Offset> {
        let (sender, high_watermark) = self.last_heard.get()?;
        (sender == leader).then_some(high_watermark)
    }

    pub fn on_high_watermark(&self, leader: LeaderProcess, high_watermark: Offset) {
        self.last_heard.set(Some((leader, high_watermark)));
    }

    pub fn local_starts(&self) -> &LocalStarts {
        &self.local_starts
    }

    pub fn on_role_ended(&self) {
        self.local_starts.clear();
        self.wanted_start.take();
        self.leader_epoch_end.take();
    }
}
