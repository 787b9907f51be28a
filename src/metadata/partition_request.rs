//! The partition changes that a replica requests from the controller (like Kafka's AlterPartition), and the rules for granting them. The
//! replica learns the result from the next metadata image.

use super::log_bounds::is_too_short_to_lead;
use super::nodes::Nodes;
use super::partition::{Candidate, LogEnd, Loss, Partition};
use corelog_base::model::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRequest {
    pub partition: TopicPartition,
    /// The requesting broker. The next two fields are its broker epoch and the leader epoch that it knows. A request with a stale epoch is ignored.
    pub from: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: LeaderEpoch,
    /// The requested change.
    pub change: RequestedChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedChange {
    /// From the leader: shrink or expand the ISR.
    ChangeIsr(IsrChange),
    /// From the leader: raise the log start offset. Records below it are deleted.
    RaiseStart(Offset),
    /// From the leader, which has stopped accepting batches: transfer leadership to this replica. A new leader epoch starts in any case, with
    /// the same leader if that replica has left the ISR.
    TransferLeadership(NodeId),
    /// From the leader: cancel the leadership transfer that an election has requested, because the successor's disk is full. The leader and its
    /// epoch stay the same.
    DeclineSuccessor,
    /// From the leader: the target replicas are in sync, so remove the others.
    CompleteReassignment {
        partition_epoch: i32,
        /// `min.insync.replicas` for the target replicas.
        min_in_sync_count: usize,
    },
    /// From any replica, while the partition has no leader or one that may have lost records in a crash: the replica's log end, for the election.
    /// From a leader whose log ends below the log start offset or the compacted end: start that election.
    ReportLogEnd(LogEnd),
    /// From any replica of a leaderless partition: run an unclean election, as `unclean.leader.election.enable` allows. From a leader that is
    /// read-only because it may have lost records in a crash: stop waiting for a second replica to compare logs with.
    ElectUnclean,
    /// From a replica that is corrupt or cannot be written: remove it from the ISR. The `Loss` decides whether it can still be elected. Starts
    /// a new leader epoch, so that the leader forgets what the replica has acknowledged.
    Withdraw(Loss),
    /// From a replica that has lost its log. The replica leaves the ISR, the ELR and the last-known replicas, even if no other replica can lead.
    Forfeit,
    /// From the leader: every replica has compacted its log up to this offset.
    RaiseCompactedEnd(Offset),
}

/// A change to the ISR. Granting it always increases the partition epoch, even if the ISR stays the same. From the new partition epoch, the
/// leader learns that its request is no longer pending and cannot be applied later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub partition_epoch: i32,
    /// The replicas to add, each with the broker epoch in which it caught up (KIP-903).
    pub joining: Vec<(NodeId, BrokerEpoch)>,
    pub leaving: Vec<NodeId>,
    /// `min.insync.replicas`. If the ISR has at least this many replicas after the change, the ELR and the last-known ELR are emptied.
    pub min_in_sync_count: usize,
}

impl PartitionRequest {
    /// Returns the partition with the request applied. `None` if the request is stale or not allowed.
    pub fn grant(&self, before: &Partition, nodes: &Nodes) -> Option<Partition> {
        let nodes = nodes.for_partition(self.partition);
        Some(self.apply(before, &nodes)?.checked(before, &nodes))
    }

    fn apply(&self, before: &Partition, nodes: &Nodes) -> Option<Partition> {
        let from = self.from;
        let broker = nodes
            .broker(from)
            .filter(|it| it.epoch == self.broker_epoch && before.replicas.contains(&from))?;
        if broker.is_fenced {
            // A fenced broker may only report records that its log recovery found to be lost. That report is valid in any leader epoch.
            let RequestedChange::Withdraw(loss) = self.change else {
                return None;
            };
            return before.counts_on(from, loss).then(|| {
                before.changed(|state| {
                    state.drop_out(from, loss);
                    // Elect now, because an election may have been waiting for this replica. If only the replica is offline and its broker is not
                    // really fenced, no unfencing will trigger the election later.
                    state.elect(nodes, |_| 0);
                })
            });
        }
        if self.leader_epoch != before.leader_epoch {
            return None;
        }
        let (is_vacant, is_waiting) = (before.leader.is_none(), before.has_unverified_leader());
        let leads = before.leader == Some(from) && !is_waiting;
        Some(match self.change {
            RequestedChange::ChangeIsr(ref change)
                if leads && change.partition_epoch == before.partition_epoch =>
            {
                before.changed(|it| change.apply(it, nodes))
            }
            RequestedChange::RaiseStart(to) if leads => before.with_log_start(to)?,
            RequestedChange::RaiseCompactedEnd(to) if leads => before.with_compacted_end(to)?,
            RequestedChange::TransferLeadership(to) if leads => before
                .changed(|it| it.set_leader(Some(if it.isr.contains(&to) { to } else { from }))),
            RequestedChange::DeclineSuccessor if leads && before.successor.is_some() => {
                before.changed(|it| it.successor = None)
            }
            RequestedChange::CompleteReassignment {
                partition_epoch,
                min_in_sync_count,
            } if leads
                && partition_epoch == before.partition_epoch
                && before.can_complete_reassignment(min_in_sync_count) =>
            {
                before.changed(|it| it.complete_reassignment(nodes))
            }
            RequestedChange::ReportLogEnd(end) if is_vacant || is_waiting => before.changed(|it| {
                it.candidates.retain(|it| it.node != from);
                it.candidates.push(Candidate { node: from, end });
                it.elect(nodes, |_| 0);
            }),
            RequestedChange::ReportLogEnd(end)
                if leads && is_too_short_to_lead(before, end.offset) =>
            {
                before.after_withdrawal(from, Loss::Something, nodes)
            }
            RequestedChange::ElectUnclean if is_vacant => {
                // Electing a newly added replica that has copied nothing would discard all records of the partition. Only an operator may do that.
                let is_new_and_empty = |node| {
                    !before.original_replicas().contains(&node)
                        && before
                            .reported_log_end(node)
                            .is_none_or(|end| end.offset == Offset::ZERO)
                };
                let after = before.after_unclean_election(nodes);
                after.filter(|after| !after.leader.is_some_and(is_new_and_empty))?
            }
            RequestedChange::ElectUnclean if before.leader == Some(from) => {
                before.after_ending_wait(nodes)?
            }
            RequestedChange::Withdraw(loss) if before.can_do_without(from, nodes) => {
                before.after_withdrawal(from, loss, nodes)
            }
            RequestedChange::Forfeit if before.counts_on(from, Loss::Everything) => {
                before.after_withdrawal(from, Loss::Everything, nodes)
            }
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
            if partition.replicas.contains(&node) && nodes.serving_epoch(node) == Some(epoch) {
                partition.admit(node);
                partition.set_verified(node, true);
            }
        }
        if partition.isr.len() >= self.min_in_sync_count {
            partition.release_replicas_outside_isr(nodes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn partition_request(
        from: i32,
        state: &Partition,
        change: RequestedChange,
    ) -> PartitionRequest {
        PartitionRequest {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(0),
            },
            from: NodeId(from),
            broker_epoch: BrokerEpoch(1),
            leader_epoch: state.leader_epoch,
            change,
        }
    }

    fn after(from: i32, state: &Partition, change: RequestedChange) -> Option<Partition> {
        partition_request(from, state, change).grant(state, &Nodes::example())
    }

    fn change(
        state: &Partition,
        joining: &[(NodeId, BrokerEpoch)],
        leaving: &[NodeId],
    ) -> RequestedChange {
        RequestedChange::ChangeIsr(IsrChange {
            partition_epoch: state.partition_epoch,
            joining: joining.to_vec(),
            leaving: leaving.to_vec(),
            min_in_sync_count: 2,
        })
    }

    #[test]
    fn only_the_leader_changes_the_isr_and_only_with_current_epochs() {
        let state = Partition::new(ALL.into());
        let sound = partition_request(1, &state, change(&state, &[], &ALL[2..]));
        let next = sound.grant(&state, &Nodes::example()).unwrap();
        assert_eq!((&next.isr[..], next.elr.len()), (&ALL[..2], 0));
        assert_eq!(sound.grant(&next, &Nodes::example()), None);
        for void in [
            PartitionRequest {
                from: ALL[1],
                ..sound.clone()
            },
            PartitionRequest {
                broker_epoch: BrokerEpoch(0),
                ..sound.clone()
            },
            PartitionRequest {
                leader_epoch: LeaderEpoch(7),
                ..sound
            },
        ] {
            assert_eq!(void.grant(&state, &Nodes::example()), None);
        }
    }

    #[test]
    fn replicas_stay_eligible_until_enough_join_the_isr_with_current_broker_epochs() {
        let whole = Partition::new(ALL.into());
        let alone = after(1, &whole, change(&whole, &[], &ALL[1..])).unwrap();
        let joined_in = |broker_epoch_number| {
            after(
                1,
                &alone,
                change(&alone, &[(ALL[1], BrokerEpoch(broker_epoch_number))], &[]),
            )
            .unwrap()
        };
        assert_eq!(joined_in(0).elr, ALL[1..]);
        assert_eq!(joined_in(1).elr, []);
    }

    #[test]
    fn after_a_full_power_loss_the_longest_log_leads_once_all_log_ends_are_reported() {
        let mut state = Partition::new(ALL.into());
        ALL.into_iter()
            .for_each(|it| state.drop_out(it, Loss::Something));
        for (node, epoch, offset) in [(1, 1, 90), (2, 2, 50), (3, 2, 40)] {
            assert_eq!(state.leader, None);
            state = after(
                node,
                &state,
                RequestedChange::ReportLogEnd(LogEnd {
                    epoch: LeaderEpoch(epoch),
                    offset: Offset(offset),
                }),
            )
            .unwrap();
        }
        assert_eq!((state.leader, state.isr), (Some(ALL[1]), vec![ALL[1]]));
    }

    #[test]
    fn a_damaged_leader_steps_down_unless_no_other_replica_can_lead() {
        let state = after(
            1,
            &Partition::new(ALL[..2].into()),
            RequestedChange::Withdraw(Loss::Everything),
        )
        .unwrap();
        assert_eq!(
            (state.leader, state.counts_on(ALL[0], Loss::Everything)),
            (Some(ALL[1]), false)
        );
        assert_eq!(
            after(2, &state, RequestedChange::Withdraw(Loss::Everything)),
            None
        );
    }

    #[test]
    fn a_replica_that_lost_its_log_leaves_the_isr_and_does_not_block_an_election() {
        let mut state = Partition::new(ALL.into());
        state.isr.truncate(1);
        let vacant = after(1, &state, RequestedChange::Forfeit).unwrap();
        assert!(vacant.leader.is_none() && vacant.leader_epoch > state.leader_epoch);
        assert_eq!(after(1, &vacant, RequestedChange::Forfeit), None);

        let state = Partition {
            last_known: ALL[1..].into(),
            ..vacant
        };
        let end = LogEnd {
            epoch: LeaderEpoch::FIRST,
            offset: Offset(5),
        };
        let state = after(2, &state, RequestedChange::ReportLogEnd(end)).unwrap();
        assert_eq!(state.leader, None);
        assert_eq!(
            after(3, &state, RequestedChange::Forfeit).unwrap().leader,
            Some(ALL[1])
        );
    }

    #[test]
    fn without_candidates_a_replica_leads_only_if_all_are_empty_on_their_old_disks() {
        let mut out = Partition::new(ALL.into());
        ALL.into_iter()
            .for_each(|it| out.drop_out(it, Loss::Everything));
        let leader_after = |offsets: &[i64], nodes: &Nodes| {
            let stand = |state: Partition, (node, &offset)| {
                let end = LogEnd {
                    epoch: LeaderEpoch::UNKNOWN,
                    offset: Offset(offset),
                };
                partition_request(node, &state, RequestedChange::ReportLogEnd(end))
                    .grant(&state, nodes)
                    .unwrap()
            };
            (1..).zip(offsets).fold(out.clone(), stand).leader
        };
        let mut nodes = Nodes::example();
        assert_eq!(leader_after(&[0, 0, 0], &nodes), Some(ALL[0]));
        assert_eq!(leader_after(&[0, 0], &nodes), None);
        assert_eq!(leader_after(&[0, 0, 1], &nodes), None);
        nodes.set_ending(ALL[2], crate::Ending::NewDirectory);
        assert_eq!(leader_after(&[0, 0, 0], &nodes), None);
    }

    #[test]
    fn after_all_in_sync_disks_are_lost_an_unclean_election_picks_the_longest_log() {
        let mut state = Partition::new(ALL.into());
        state.isr.truncate(1);
        state.drop_out(ALL[0], Loss::Everything);
        for (node, offset) in [(1, 0), (2, 50), (3, 40)] {
            let end = LogEnd {
                epoch: LeaderEpoch::FIRST,
                offset: Offset(offset),
            };
            state = after(node, &state, RequestedChange::ReportLogEnd(end)).unwrap();
            assert_eq!(state.leader, None);
        }
        assert_eq!(
            after(3, &state, RequestedChange::ElectUnclean)
                .unwrap()
                .leader,
            Some(ALL[1])
        );
    }
}
