//! Tests of the state that a coordinator restores from the log, and of how it handles damaged records.

use super::stage::*;
use crate::group::{
    BadRecord, Coordinator, Generation, GroupAnswer, GroupError, GroupRequest, GroupState, Replayed,
};

#[test]
fn a_stable_group_continues_after_a_restart() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    assert_eq!(stage.commit(member_commit(&joined, 0, 9)), Ok(()));
    stage.restart();
    assert_eq!(stage.state(), GroupState::Stable);
    assert_eq!(stage.heartbeat(&joined.member, joined.generation), Ok(()));
    let token = stage.ask(sync(&joined, &[]));
    assert_eq!(&stage.synced(token).assignment[..], b"all");
    assert_eq!(stage.commit(member_commit(&joined, 0, 10)), Ok(()));
    assert_eq!(stage.fetch(0), Some(10));
}

#[test]
fn members_that_stay_silent_after_a_restart_time_out() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    stage.restart();
    stage.advance(seconds(9));
    assert_eq!(stage.state(), GroupState::Stable);
    stage.advance(seconds(1));
    assert_eq!(stage.state(), GroupState::Empty);
    assert_eq!(
        stage.heartbeat(&joined.member, joined.generation),
        Err(GroupError::UnknownMember)
    );
    stage.restart();
    assert_eq!(stage.state(), GroupState::Empty);
    let token = stage.ask(join(&[]));
    assert_eq!(stage.joined(token).generation, Generation(3));
}

#[test]
fn an_interrupted_rebalance_restarts_from_the_last_committed_generation() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    let token = stage.ask(rejoin(&joined.member));
    let next = stage.joined(token);
    let token = stage.ask(sync(&next, &[(&next.member, b"lost")]));
    stage.restart();
    assert_eq!(stage.take(token), None);
    assert_eq!(
        stage.heartbeat(&next.member, next.generation),
        Err(GroupError::IllegalGeneration)
    );
    assert_eq!(stage.heartbeat(&joined.member, joined.generation), Ok(()));
}

#[test]
fn a_bad_record_changes_nothing_and_an_unknown_record_type_is_reported() {
    let mut coordinator = Coordinator::<u32>::new(Default::default());
    assert!(matches!(
        coordinator.replay(None, b"\0\x01\0\x01g", Some(b""), |_| None),
        Err(BadRecord::Truncated { .. })
    ));
    let key = b"\0\x01\0\x01g\0\x01t\0\0\0\0";
    assert!(
        coordinator
            .replay(None, key, Some(b"\0\x03\0\0"), |_| None)
            .is_err()
    );
    assert_eq!(
        coordinator.replay(None, key, Some(b"\0\x63\0\0"), |_| None),
        Err(BadRecord::ValueVersion(0x63))
    );
    assert_eq!(coordinator.group_count(), 0);
    assert_eq!(
        coordinator.replay(None, b"\0\x05whatever", Some(b"x"), |_| None),
        Ok(Replayed::OtherKind(5))
    );
    assert_eq!(
        coordinator.replay(None, key, None, |_| None),
        Ok(Replayed::Applied)
    );
    assert_eq!(coordinator.group_count(), 0);
}

#[test]
fn pending_requests_get_not_coordinator_when_the_coordinator_stops() {
    let mut stage = Stage::new();
    let joined = stage.stable();
    let joining = stage.ask(join(&[]));
    let committing = stage.ask(GroupRequest::Commit(member_commit(&joined, 0, 1)));
    stage.stop();
    assert_eq!(stage.join_error(joining), GroupError::NotCoordinator);
    assert_eq!(
        stage.take(committing),
        Some(GroupAnswer::Commit(vec![Err(GroupError::NotCoordinator)]))
    );
}
