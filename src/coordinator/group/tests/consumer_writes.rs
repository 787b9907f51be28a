//! Tests of a consumer group's writes to `__consumer_offsets`: responses wait for the write, and a refused write rolls the group back.

use super::consumer_stage::{Consumer, response_in};
use super::stage::{Stage, group, seconds};
use crate::group::{GroupAnswer, GroupError, GroupRequest, WriteRefused};

#[test]
fn responses_wait_for_earlier_changes_and_later_changes_share_a_write() {
    let mut stage = Stage::new();
    let [a] = stage.converge([Consumer::new("a")]);
    let joins = ["b", "c", "d"].map(|id| stage.ask(Consumer::new(id).heartbeat()));
    let (heartbeat, describe) = (
        stage.ask(a.heartbeat()),
        stage.ask(GroupRequest::ConsumerDescribe(group())),
    );
    assert!(stage.answers.is_empty() && stage.writes.len() == 1);
    stage.commit_one_write();
    assert_eq!(Vec::from_iter(stage.answers.keys().copied()), [joins[0]]);
    stage.commit_one_write();
    assert!(
        stage.writes.is_empty()
            && stage.take(heartbeat).is_some()
            && stage.take(describe).is_some()
    );
}

#[test]
fn a_refused_write_rolls_back_its_changes_and_those_after_it() {
    let mut stage = Stage::new();
    let [a, b] = stage.converge([Consumer::new("a"), Consumer::new("b")]);
    let (before, bytes) = (stage.described(), stage.coordinator.bytes());
    let tokens =
        [a.at_epoch(-1), Consumer::new("c"), b].map(|consumer| stage.ask(consumer.heartbeat()));
    stage.refuse_one(WriteRefused::Unavailable);
    for token in tokens {
        assert_eq!(
            response_in(stage.take(token)),
            Err(GroupError::CoordinatorNotAvailable)
        );
    }
    assert!(stage.writes.is_empty());
    assert_eq!(
        (stage.described(), stage.coordinator.bytes()),
        (before, bytes)
    );
    stage.advance(seconds(45));
    assert!(
        stage.member_ids().is_empty(),
        "the restored member has a session again"
    );
}

#[test]
fn a_refused_first_join_leaves_no_group() {
    let mut stage = Stage::new();
    let tokens = ["a", "b"].map(|id| stage.ask(Consumer::new(id).heartbeat()));
    stage.refuse_one(WriteRefused::TooLarge);
    let errors = tokens.map(|token| response_in(stage.take(token)).unwrap_err());
    assert_eq!(
        errors,
        [
            GroupError::GroupTooLarge,
            GroupError::CoordinatorNotAvailable
        ]
    );
    assert_eq!(
        (stage.coordinator.group_count(), stage.coordinator.bytes()),
        (0, 0)
    );
    assert_eq!(stage.coordinator.next_deadline(), None);
}

#[test]
fn heartbeats_fail_after_a_timeout_but_keep_their_sessions() {
    let mut stage = Stage::new();
    let [a] = stage.converge([Consumer::new("a")]);
    let join = stage.ask(Consumer::new("b").heartbeat());
    stage.time_out_one();
    stage.advance(seconds(40));
    let heartbeat = stage.ask(a.heartbeat());
    for token in [join, heartbeat] {
        assert_eq!(
            response_in(stage.take(token)),
            Err(GroupError::CoordinatorNotAvailable)
        );
    }
    stage.advance(seconds(40));
    stage.commit_all_writes();
    assert_eq!(stage.member_ids(), ["a"]);
}

#[test]
fn a_group_is_not_deleted_before_its_last_leave_is_replicated() {
    let mut stage = Stage::new();
    let [a] = stage.converge([Consumer::new("a")]);
    stage.ask(a.at_epoch(-1).heartbeat());
    let answer = stage.call(GroupRequest::DeleteGroup(group()));
    assert_eq!(
        answer,
        GroupAnswer::DeleteGroup(Err(GroupError::CoordinatorLoading))
    );
}

#[test]
fn a_log_that_has_lost_any_one_record_still_converges() {
    for lost in 0.. {
        let mut stage = Stage::new();
        stage.converge([Consumer::new("a"), Consumer::new("b")]);
        if lost == stage.log.len() {
            break;
        }
        stage.log.remove(lost);
        stage.restart();
        stage.commit_all_writes();
        stage.advance(seconds(45));
        assert_eq!(stage.converge([Consumer::new("c")])[0].owned().len(), 4);
    }
}
