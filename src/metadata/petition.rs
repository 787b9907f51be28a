//! What a copy asks of the controller about its partition, and what comes of it. The answer is the next image.

use super::nodes::Nodes;
use super::partition::{LogEnd, Loss, Partition};
use crate::model::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Petition {
    pub partition: TopicPartition,
    /// Who asks, in which life, and under which leader. In any other it is void.
    pub from: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: LeaderEpoch,
    pub wish: Wish,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wish {
    /// Of the leader.
    ChangeIsr(IsrChange),
    /// Of the leader: records below are deleted.
    RaiseStart(Offset),
    /// Of the leader, which takes no more batches. Its epoch ends even if the successor has dropped out.
    HandOver(NodeId),
    /// Of a last known copy, while nobody leads.
    Stand(LogEnd),
    /// Of any copy while nobody leads, by `unclean.leader.election.enable`.
    TakeOver(LogEnd),
    /// Of a copy that is damaged or cannot be written. It begins a new epoch, so that the leader forgets what the copy has acknowledged.
    Withdraw,
}

/// It always ends the partition epoch that it names, and so its leader learns when it can no longer happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub partition_epoch: i32,
    /// Each with the life in which it has caught up (KIP-903).
    pub joining: Vec<(NodeId, BrokerEpoch)>,
    pub leaving: Vec<NodeId>,
    /// With so many in sync afterwards, all other copies are out.
    pub min_in_sync_count: usize,
}

impl Petition {
    /// What the partition becomes; `None` if the petition is void.
    pub fn grant(&self, before: &Partition, nodes: &Nodes) -> Option<Partition> {
        let from = self.from;
        let broker = nodes
            .broker(from)
            .filter(|it| it.epoch == self.broker_epoch && before.replicas.contains(&from))?;
        if broker.is_fenced {
            // What its recovery has found holds under any leader.
            let withdraws = self.wish == Wish::Withdraw && before.elr.contains(&from);
            return withdraws.then(|| before.changed(|it| it.drop_out(from, Loss::Something)));
        }
        if self.leader_epoch != before.leader_epoch {
            return None;
        }
        let (leads, is_vacant) = (before.leader == Some(from), before.leader.is_none());
        Some(match self.wish {
            Wish::ChangeIsr(ref change)
                if leads && change.partition_epoch == before.partition_epoch =>
            {
                before.changed(|it| change.apply(it, nodes))
            }
            Wish::RaiseStart(to) if leads && to > before.log_start => {
                before.changed(|it| it.log_start = to)
            }
            Wish::HandOver(to) if leads => before
                .changed(|it| it.set_leader(Some(if it.isr.contains(&to) { to } else { from }))),
            Wish::Stand(end) if is_vacant => {
                let at = before.last_known.iter().position(|it| it.node == from)?;
                before.changed(|it| {
                    it.last_known[at].end = Some(end);
                    it.elect(nodes, |_| 0);
                })
            }
            Wish::TakeOver(end) if is_vacant => {
                before.changed(|it| it.set_unclean_leader(from, end.offset))
            }
            Wish::Withdraw if before.can_do_without(from, nodes) => before.changed(|it| {
                it.drop_out(from, Loss::Something);
                match it.leader {
                    None => it.elect(nodes, |_| 0),
                    leader => it.set_leader(leader),
                }
            }),
            _ => return None,
        })
    }
}

impl IsrChange {
    fn apply(&self, partition: &mut Partition, nodes: &Nodes) {
        for &node in &self.leaving {
            partition.drop_out(node, Loss::Nothing);
        }
        for &(node, epoch) in &self.joining {
            if nodes.serving_epoch(node) == Some(epoch) {
                partition.admit(node);
            }
        }
        if partition.isr.len() >= self.min_in_sync_count {
            (partition.elr, partition.last_known) = Default::default();
        }
    }
}
