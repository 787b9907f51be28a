//! Checks the invariants that [`Partition`] lists.

use super::Partition;
use crate::Nodes;
use corelog_base::model::NodeId;

impl Partition {
    /// Checks `self`, the partition's state after a change from `before`, and returns it. Panics if the change has broken an invariant.
    #[must_use]
    pub fn checked(self, before: &Self, nodes: &Nodes) -> Self {
        self.assert_invariants(before, |node| nodes.serves(node));
        self
    }

    pub(super) fn assert_invariants(&self, before: &Self, was_unfenced: impl Fn(NodeId) -> bool) {
        let mut broken = self.broken_data_rule();
        if cfg!(debug_assertions) {
            broken = broken
                .or(self.broken_state_rule())
                .or(self.broken_epoch_rule(before));
        }
        let Some(rule) = broken else {
            return;
        };
        let was_valid = before.broken_data_rule().is_none()
            && before.broken_state_rule().is_none()
            && (!before.is_replicated() || before.isr.iter().copied().all(was_unfenced));
        assert!(!was_valid, "{rule}: {before:?} became {self:?}");
    }

    fn broken_data_rule(&self) -> Option<&'static str> {
        let is_replica = |node| self.replicas.contains(node);
        if self.has_unverified_leader() && self.isr.len() != 1 {
            Some("an unverified leader is alone in the ISR")
        } else if !self.replicas.ends_with(&self.removing) || self.target_replicas().is_empty() {
            Some("the removing replicas follow the target replicas")
        } else if self.is_reassigning() == (self.adding.is_empty() && self.removing.is_empty()) {
            Some("a reassignment in progress adds or removes a replica")
        } else if !self.original_replicas().iter().all(is_replica) {
            Some("the original replicas stay until the reassignment completes")
        } else {
            None
        }
    }

    fn broken_state_rule(&self) -> Option<&'static str> {
        let listed = [&self.isr[..], &self.elr, &self.last_known].concat();
        let mut leaders = self.leader.iter().chain(&self.successor);
        let mut followers = self.isr.iter().filter(|node| Some(**node) != self.leader);
        if has_duplicate(&self.replicas) || has_duplicate(&listed) {
            Some("a broker has one replica, in one state")
        } else if !listed.iter().all(|node| self.replicas.contains(node)) {
            Some("only a replica can be elected")
        } else if !leaders.all(|node| self.isr.contains(node)) {
            Some("the leader and its successor are in the ISR")
        } else if followers.any(|node| self.is_unverified(*node)) {
            Some("an in-sync follower is verified")
        } else {
            None
        }
    }

    fn broken_epoch_rule(&self, before: &Self) -> Option<&'static str> {
        let is_new = self.leader.is_some() && self.leader != before.leader;
        (self.leader_epoch.0 < before.leader_epoch.0.saturating_add(is_new.into()))
            .then_some("a new leader has a new leader epoch")
    }
}

fn has_duplicate(nodes: &[NodeId]) -> bool {
    (1..nodes.len()).any(|index| nodes[..index].contains(&nodes[index]))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::partition::Loss;
    use crate::{ClusterLevel, IsrChange, LogEnd, NodeRecord, PartitionRequest, RequestedChange};
    use corelog_base::model::{BrokerEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

    fn assert_rejected(rule: &str, change: fn(&mut Partition)) {
        let before = Partition::new(vec![NodeId(1), NodeId(2)]);
        let check = || before.changed(change).checked(&before, &Nodes::example());
        let panic = std::panic::catch_unwind(check).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains(rule));
    }

    #[test]
    fn a_change_that_breaks_an_invariant_is_rejected() {
        assert_rejected("is alone", |state| state.set_verified(NodeId(1), false));
        assert_rejected("follow the target", |state| state.removing.push(NodeId(1)));
        assert_rejected("adds or removes", |state| state.adding.push(NodeId(2)));
        assert_rejected("in one state", |state| state.elr.push(NodeId(2)));
        assert_rejected("only a replica", |state| state.elr.push(NodeId(3)));
        assert_rejected("are in the ISR", |state| state.isr.clear());
        assert_rejected("is verified", |state| state.set_verified(NodeId(2), false));
        assert_rejected("new leader epoch", |state| state.leader = Some(NodeId(2)));
    }

    /// Sets one field of `state` to a random value, as a metadata record could.
    fn overwrite(state: &mut Partition, random: &mut StdRng) {
        let list: Vec<_> = (0..random.random_range(0..4))
            .map(|_| NodeId(random.random_range(1..=4)))
            .collect();
        match random.random_range(0..8) {
            0 => state.replicas = list,
            1 => state.isr = list,
            2 => state.elr = list,
            3 => state.last_known = list,
            4 => state.adding = list,
            5 => state.removing = list,
            6 => state.leader = list.first().copied(),
            _ => list
                .iter()
                .for_each(|node| state.set_verified(*node, false)),
        }
    }

    fn change(state: &Partition, nodes: &mut Nodes, random: &mut StdRng) -> Option<Partition> {
        let (node, epoch) = (NodeId(random.random_range(1..=3)), BrokerEpoch(1));
        let loss = [Loss::Nothing, Loss::Something, Loss::Everything][random.random_range(0..3)];
        let (partition_epoch, min_in_sync_count) =
            (state.partition_epoch, random.random_range(1..3));
        let mut others: Vec<_> = (1..=3)
            .map(NodeId)
            .filter(|other| *other != node && random.random())
            .collect();
        let change = match random.random_range(0..10) {
            0 | 1 => {
                let is_fenced = nodes.serves(node);
                nodes
                    .apply(&NodeRecord::FencingChanged {
                        node,
                        epoch,
                        is_fenced,
                    })
                    .unwrap();
                return state.after_fencing(node, loss, nodes, |_| 0);
            }
            2 => {
                others.push(node);
                return state.reassigned(&others, min_in_sync_count, nodes);
            }
            3 => {
                let (leaving, joining): (Vec<_>, Vec<_>) =
                    others.iter().partition(|other| state.isr.contains(other));
                let joining = joining.into_iter().map(|other| (other, epoch)).collect();
                RequestedChange::ChangeIsr(IsrChange {
                    partition_epoch,
                    joining,
                    leaving,
                    min_in_sync_count,
                })
            }
            4 => RequestedChange::CompleteReassignment {
                partition_epoch,
                min_in_sync_count,
            },
            5 => RequestedChange::ReportLogEnd(LogEnd {
                epoch: state.leader_epoch,
                offset: Offset(random.random_range(0..2)),
            }),
            6 => RequestedChange::TransferLeadership(others.pop()?),
            7 => RequestedChange::ElectUnclean,
            8 => RequestedChange::Withdraw(loss),
            _ => RequestedChange::Forfeit,
        };
        let partition_request = PartitionRequest {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(0),
            },
            from: node,
            broker_epoch: epoch,
            leader_epoch: state.leader_epoch,
            change,
        };
        partition_request.grant(state, nodes)
    }

    #[test]
    fn no_state_from_a_record_makes_a_later_change_panic() {
        let mut random = StdRng::seed_from_u64(corelog_io::random::test_seed());
        for _ in 0..5_000 {
            let mut nodes = Nodes::example();
            nodes
                .apply(&NodeRecord::FeatureLevelFinalized(
                    ClusterLevel::NEWEST.number(),
                ))
                .unwrap();
            let mut state = Partition::new((1..=random.random_range(1..=3)).map(NodeId).collect());
            for _ in 0..30 {
                while random.random_ratio(1, 5) {
                    overwrite(&mut state, &mut random);
                }
                state = change(&state, &mut nodes, &mut random).unwrap_or(state);
            }
        }
    }
}
