use super::*;
use crate::{IsrChange, LogEnd, MetadataRecord, PartitionRequest, RequestedChange, encode_records};
use corelog_base::model::{BrokerEpoch, PartitionIndex, TopicId, TopicPartition};

const ID: TopicPartition = TopicPartition {
    topic: TopicId::ZERO,
    partition: PartitionIndex(0),
};

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn moved(state: &Partition, target: &[i32], min_in_sync_count: usize) -> Partition {
    let next = state.reassigned(&ids(target), min_in_sync_count, &Nodes::example());
    next.expect("the partition changes")
}

fn started(original: &[i32], target: &[i32]) -> Partition {
    moved(&Partition::new(ids(original)), target, 1)
}

fn granted(from: NodeId, state: &Partition, change: RequestedChange) -> Option<Partition> {
    let partition_request = PartitionRequest {
        partition: ID,
        from,
        broker_epoch: BrokerEpoch(1),
        leader_epoch: state.leader_epoch,
        change,
    };
    partition_request.grant(state, &Nodes::example())
}

fn isr_change(state: &Partition, joining: &[i32], leaving: &[i32]) -> RequestedChange {
    let joining = joining.iter().map(|id| (NodeId(*id), BrokerEpoch(1)));
    RequestedChange::ChangeIsr(IsrChange {
        partition_epoch: state.partition_epoch,
        joining: joining.collect(),
        leaving: ids(leaving),
        min_in_sync_count: 1,
    })
}

fn with_isr(state: &Partition, joining: &[i32], leaving: &[i32]) -> Partition {
    let change = isr_change(state, joining, leaving);
    granted(state.leader.unwrap(), state, change).unwrap()
}

fn completed(state: &Partition) -> Option<Partition> {
    let change = RequestedChange::CompleteReassignment {
        partition_epoch: state.partition_epoch,
        min_in_sync_count: 1,
    };
    granted(state.leader?, state, change)
}

#[test]
fn an_old_replica_is_removed_only_when_the_new_one_is_in_sync() {
    let state = started(&[1, 2], &[1, 3]);
    assert_eq!(
        [&state.replicas, &state.adding, &state.removing, &state.isr],
        [&ids(&[1, 3, 2]), &ids(&[3]), &ids(&[2]), &ids(&[1, 2])]
    );
    assert_eq!((state.replication_factor(), completed(&state)), (2, None));
    let done = completed(&with_isr(&state, &[3], &[])).unwrap();
    assert_eq!([&done.replicas, &done.isr], [&ids(&[1, 3]); 2]);
    assert!(!done.is_reassigning() && done.leader_epoch == LeaderEpoch::FIRST);
}

#[test]
fn a_leader_is_removed_only_after_it_has_transferred_leadership() {
    let state = with_isr(&started(&[1], &[2]), &[2], &[]);
    assert!(state.is_target_in_sync(1) && completed(&state).is_none());
    let state = granted(
        NodeId(1),
        &state,
        RequestedChange::TransferLeadership(NodeId(2)),
    )
    .unwrap();
    assert_eq!(completed(&state).unwrap().replicas, ids(&[2]));
}

#[test]
fn a_new_order_and_the_removal_of_an_out_replica_complete_at_once() {
    let reordered = started(&[1, 2, 3], &[3, 2, 1]);
    assert!(!reordered.is_reassigning() && reordered.leader == Some(NodeId(1)));
    assert_eq!(reordered.history, AssignmentHistory::default());
    let lagging = with_isr(&Partition::new(ids(&[1, 2, 3])), &[], &[3]);
    let shrunk = moved(&lagging, &[1, 2], 1);
    assert!(shrunk.replicas == ids(&[1, 2]) && shrunk.has_shrunk());
    assert_eq!(shrunk.reassigned(&ids(&[1, 2]), 1, &Nodes::example()), None);
}

#[test]
fn a_shrink_waits_for_a_kept_replica_that_lags() {
    let lagging = with_isr(&Partition::new(ids(&[1, 2, 3])), &[], &[2]);
    let state = moved(&lagging, &[1, 2], 1);
    assert_eq!((&state.removing, completed(&state)), (&ids(&[3]), None));
    assert!(completed(&with_isr(&state, &[2], &[])).is_some());
}

/// The controller does not know that a leader has lost records until it fences that broker, so it cannot safely remove such a replica itself.
#[test]
fn only_the_leader_removes_a_replica_that_may_have_the_longest_log() {
    let in_sync = Partition::new(ids(&[1, 2, 3]));
    let dropped_out = |loss| {
        in_sync.changed(|state| {
            state.drop_out(NodeId(2), loss);
            state.drop_out(NodeId(3), loss);
        })
    };
    let with_witnesses = with_isr(&in_sync, &[], &[2, 3]);
    assert!(with_witnesses.is_witness(NodeId(3)));
    let (eligible, last_known) = (dropped_out(Loss::Nothing), dropped_out(Loss::Something));
    for before in [&in_sync, &eligible, &last_known, &with_witnesses] {
        for target in [&[1, 2][..], &[1]] {
            let state = moved(before, target, 1);
            assert!(state.removing.contains(&NodeId(3)), "{before:?}");
            assert_eq!(state.reassigned(&ids(target), 1, &Nodes::example()), None);
            assert_eq!(completed(&state).unwrap().replicas, ids(target));
        }
    }
}

#[test]
fn a_cancellation_leaves_an_added_witness_to_the_leader() {
    let joined = with_isr(&started(&[1], &[1, 2, 3]), &[2], &[]);
    let cancelled = moved(&with_isr(&joined, &[], &[2]), &[1], 1);
    assert_eq!(cancelled.replicas, ids(&[1, 2]));
    assert_eq!(completed(&cancelled).unwrap().replicas, ids(&[1]));
}

#[test]
fn a_witness_on_an_unregistered_broker_is_removed_at_once() {
    let alone = with_isr(&Partition::new(ids(&[1, 9])), &[], &[9]);
    assert!(alone.is_witness(NodeId(9)));
    assert_eq!(moved(&alone, &[1], 1).replicas, ids(&[1]));
}

#[test]
fn a_dead_replica_can_be_replaced_while_another_is_down() {
    let alone = with_isr(&Partition::new(ids(&[1, 4, 5])), &[], &[4, 5]);
    let state = with_isr(&moved(&alone, &[1, 2, 5], 2), &[2], &[]);
    assert!(state.can_complete_reassignment(2) && !state.can_complete_reassignment(3));
}

#[test]
fn a_cancellation_restores_the_original_order() {
    let state = started(&[1, 2], &[3, 2]);
    assert_eq!(state.original_replicas(), ids(&[1, 2]));
    let cancelled = moved(&state, &[1, 2], 1);
    assert!(!cancelled.is_reassigning() && cancelled.replicas == ids(&[1, 2]));
}

#[test]
fn a_cancellation_keeps_an_added_replica_while_the_isr_needs_it() {
    let state = with_isr(&started(&[1, 2], &[3, 2]), &[3], &[2]);
    let cancelled = moved(&state, &[1, 2], 2);
    assert_eq!(
        (cancelled.adding.len(), &cancelled.removing),
        (0, &ids(&[3]))
    );
    assert!(with_isr(&cancelled, &[2], &[]).can_complete_reassignment(2));

    let state = granted(
        NodeId(1),
        &state,
        RequestedChange::TransferLeadership(NodeId(3)),
    )
    .unwrap();
    assert!(state.can_revert_cleanly() && !with_isr(&state, &[], &[1]).can_revert_cleanly());
}

#[test]
fn a_new_target_drops_the_replicas_that_have_not_caught_up() {
    let state = moved(&started(&[1], &[2]), &[3], 1);
    assert_eq!(
        [&state.replicas, &state.adding],
        [&ids(&[3, 1]), &ids(&[3])]
    );
}

#[test]
fn a_change_of_the_target_voids_a_pending_isr_change() {
    let state = started(&[1, 2], &[1, 3]);
    let pending = isr_change(&state, &[3], &[]);
    assert_eq!(
        granted(NodeId(1), &moved(&state, &[1, 2], 1), pending),
        None
    );
}

#[test]
fn a_replica_that_returns_has_a_new_assignment_epoch_and_a_new_leader_epoch() {
    let first = started(&[1, 2], &[1, 2, 3]);
    let second = moved(&moved(&first, &[1, 2], 1), &[1, 2, 3], 1);
    assert!(second.assignment_epoch(NodeId(3)) > first.assignment_epoch(NodeId(3)));
    assert!(second.leader_epoch > first.leader_epoch);
}

#[test]
fn a_fenced_single_replica_stays_the_only_one_that_can_lead() {
    let mut fenced = Partition::new(ids(&[4]));
    fenced.leader = None;
    let state = moved(&fenced, &[1], 1);
    assert!(state.isr.is_empty() && state.last_known == ids(&[4]) && !state.has_log_start());
    let empty = LogEnd {
        epoch: LeaderEpoch::UNKNOWN,
        offset: Offset::ZERO,
    };
    let state = granted(NodeId(1), &state, RequestedChange::ReportLogEnd(empty)).unwrap();
    assert_eq!(state.leader, None);
    assert_eq!(
        granted(NodeId(1), &state, RequestedChange::ElectUnclean),
        None
    );

    let cancelled = moved(&state, &[4], 1);
    assert!(
        cancelled.isr == ids(&[4]) && cancelled.last_known.is_empty() && cancelled.has_log_start()
    );
}

/// Existing data directories hold these bytes, so the encoding must not change.
#[test]
fn the_archived_layout_is_pinned() {
    let mut shrunk = started(&[1, 2, 3], &[1, 2]);
    shrunk.complete_reassignment(&Nodes::example());
    let state = moved(&shrunk, &[1, 3], 1);
    let bytes = encode_records(&Vec::from_iter(MetadataRecord::setting(ID, &state)));
    assert_eq!((bytes.len(), crc32fast::hash(&bytes)), (264, 379_328_585));
}
