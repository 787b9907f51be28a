//! Tests of writes that time out or are refused. The state in memory must match the log, so that the next coordinator returns the same
//! results.

use super::stage::*;
use crate::group::{
    DeleteOffsetsRequest, GroupAnswer, GroupError, GroupRequest, GroupState, ListRequest, MemberId,
    WriteRefused,
};
use corelog_base::model::PartitionIndex;

const NOT_AVAILABLE: GroupError = GroupError::CoordinatorNotAvailable;

fn with_offset() -> Stage {
    let mut stage = Stage::new();
    assert_eq!(stage.commit(simple_commit(0, 1000)), Ok(()));
    stage
}

fn members(stage: &mut Stage) -> Vec<MemberId> {
    match stage.call(GroupRequest::Describe(group())) {
        GroupAnswer::Describe(Ok(described)) => {
            let members = described.members.into_iter();
            members.map(|member| member.member).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_timed_out_change_of_offsets_takes_effect_when_it_is_committed() {
    let delete_offset = GroupRequest::DeleteOffsets(DeleteOffsetsRequest {
        group: group(),
        partitions: vec![(topic(), vec![PartitionIndex(0)])],
    });
    for (request, after) in [
        (GroupRequest::Commit(simple_commit(0, 7)), Some(7)),
        (delete_offset, None),
        (GroupRequest::DeleteGroup(group()), None),
    ] {
        let mut stage = with_offset();
        let token = stage.ask(request.clone());
        assert!(stage.time_out_one());
        assert_eq!(stage.take(token), Some(request.refused(NOT_AVAILABLE)));
        assert_eq!(stage.peek(0), Some(1000));
        assert_eq!(stage.fetch(0), after);
        stage.restart();
        assert_eq!(stage.fetch(0), after);
    }
}

#[test]
fn a_timed_out_expiry_takes_effect_when_it_is_committed() {
    let mut stage = with_offset();
    stage.advance(stage.rules.offsets_retention + seconds(601));
    assert!(stage.time_out_one());
    assert_eq!(stage.peek(0), Some(1000));
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 0));
}

#[test]
fn a_group_is_listed_and_described_until_its_deletion_is_committed() {
    let mut stage = with_offset();
    stage.ask(GroupRequest::DeleteGroup(group()));
    assert!(stage.time_out_one());
    assert_eq!(stage.state_without_writing(), GroupState::Empty);
    let token = stage.ask(GroupRequest::List(ListRequest { states: None }));
    assert!(matches!(stage.take(token), Some(GroupAnswer::List(groups)) if groups.len() == 1));
    assert_eq!(stage.state(), GroupState::Dead);
}

#[test]
fn a_client_that_timed_out_is_not_answered_again_at_a_stop() {
    let mut stage = with_offset();
    let token = stage.ask(GroupRequest::Commit(simple_commit(0, 7)));
    assert!(stage.time_out_one());
    assert!(stage.take(token).is_some());
    stage.stop();
    assert_eq!(stage.take(token), None);
}

#[test]
fn a_timed_out_assignment_starts_a_rebalance_that_its_commit_does_not_end() {
    let mut stage = Stage::new();
    let token = stage.ask(join(&[]));
    let joined = stage.joined(token);
    let token = stage.ask(sync(&joined, &[(&joined.member, b"all")]));
    assert!(stage.time_out_one());
    assert_eq!(stage.sync_error(token), NOT_AVAILABLE);
    assert_eq!(stage.state(), GroupState::PreparingRebalance);
    let before = members(&mut stage);
    stage.restart();
    assert_eq!(members(&mut stage), before);
}

fn stable_static(stage: &mut Stage) -> MemberId {
    let token = stage.ask(GroupRequest::Join(join_static("i")));
    let joined = stage.joined(token);
    stage.call(sync(&joined, &[]));
    joined.member
}

#[test]
fn a_static_member_keeps_the_new_id_whose_record_timed_out() {
    let mut stage = Stage::new();
    let old = stable_static(&mut stage);
    let token = stage.ask(GroupRequest::Join(join_static("i")));
    assert!(stage.time_out_one());
    assert_eq!(stage.join_error(token), NOT_AVAILABLE);
    let before = members(&mut stage);
    assert_ne!(before, [old]);
    stage.restart();
    assert_eq!(members(&mut stage), before);
}

#[test]
fn the_log_catches_up_after_two_refused_ids_of_a_static_member() {
    let mut stage = Stage::new();
    stable_static(&mut stage);
    for _ in 0..2 {
        stage.ask(GroupRequest::Join(join_static("i")));
    }
    while stage.refuse_one(WriteRefused::Unavailable) {}
    stage.advance(seconds(1));
    let before = members(&mut stage);
    stage.restart();
    assert_eq!(members(&mut stage), before);
}

#[test]
fn a_member_that_left_is_not_revived_after_the_log_refused_the_empty_group() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    stage.ask(leave(&[&joined.member]));
    for _ in 0..3 {
        assert!(stage.refuse_one(WriteRefused::Unavailable));
        stage.advance(seconds(1));
    }
    stage.commit_all_writes();
    stage.restart();
    assert_eq!(stage.state(), GroupState::Empty);
}

#[test]
fn refused_metadata_is_not_written_after_the_groups_tombstone() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    stage.ask(leave(&[&joined.member]));
    assert!(stage.refuse_one(WriteRefused::Unavailable));
    stage.ask(GroupRequest::DeleteGroup(group()));
    stage.advance(seconds(2));
    stage.commit_all_writes();
    stage.advance(seconds(2));
    stage.commit_all_writes();
    stage.restart();
    assert_eq!(stage.coordinator.group_count(), 0);
}
