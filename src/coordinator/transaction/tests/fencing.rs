//! InitProducerId, timeouts and expiry.

use super::stage::*;
use crate::transaction::TransactionError::*;
use crate::transaction::TransactionRequest;
use crate::transaction::TransactionState::*;
use corelog_base::model::TransactionFlow::{Classic, V2};
use corelog_base::model::TransactionOutcome::{Abort, Commit};

const PAST_TIMEOUT_MS: u64 = TIMEOUT_MS as u64 + 1;

#[test]
fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_producer() {
    for flow in [Classic, V2] {
        let (mut stage, old) = Stage::ongoing(flow);
        let token = stage.send(init(None));
        assert_eq!(stage.ask(end(old, Abort, flow)), Err(Fenced));
        let aborted = stage.complete();
        assert_eq!((aborted.producer, aborted.outcome), (producer(0, 1), Abort));
        assert_eq!(stage.answers[&token], granted(0, 2));
        assert_eq!(stage.ask(add(old, 0, flow)), Err(Fenced));
        assert_eq!(stage.ask(end(old, Commit, flow)), Err(Fenced));
    }
}

#[test]
fn the_init_of_a_fenced_producer_leaves_the_transaction_of_its_successor_open() {
    for flow in [Classic, V2] {
        let (mut stage, old) = Stage::at_epoch(0, &[]);
        assert_eq!(stage.ask(init(None)), granted(0, 1));
        assert_eq!(stage.ask(init(Some(old))), Err(Fenced));
        stage.ask(add(producer(0, 1), 0, flow)).unwrap();
        assert_eq!(stage.ask(init(Some(old))), Err(Fenced));
        assert_eq!(stage.state(), Ongoing);
        stage.ask(end(producer(0, 1), Commit, flow)).unwrap();
        assert_eq!(stage.complete().outcome, Commit);
    }
}

#[test]
fn a_repeated_epoch_bump_has_the_same_answer_even_from_the_next_coordinator() {
    for (epoch, expected) in [(5, granted(0, 6)), (i16::MAX - 1, granted(1, 0))] {
        let (mut stage, present) = Stage::at_epoch(epoch, &[]);
        assert_eq!(stage.ask(init(Some(present))), expected);
        stage.reload();
        assert_eq!(stage.ask(init(Some(present))), expected);
    }
}

#[test]
fn a_transaction_is_aborted_after_its_timeout_which_a_reload_does_not_restart() {
    let (mut stage, first) = Stage::ongoing(Classic);
    stage.pass_ms(PAST_TIMEOUT_MS - 10_000);
    assert_eq!(stage.state(), Ongoing);
    stage.reload();
    stage.pass_ms(10_000);
    let aborted = stage.complete();
    assert_eq!((aborted.producer, aborted.outcome), (producer(0, 1), Abort));
    assert_eq!(stage.ask(end(first, Commit, Classic)), Err(Fenced));
    assert_eq!(stage.ask(init(Some(first))), granted(0, 2));
}

#[test]
fn after_a_timeout_a_v2_producer_cannot_commit_but_may_abort_and_continue() {
    for (epoch, next) in [(0, granted(0, 1)), (i16::MAX - 1, granted(2, 0))] {
        let (mut stage, first) = Stage::at_epoch(epoch, &[]);
        stage.ask(add(first, 0, V2)).unwrap();
        stage.pass_ms(PAST_TIMEOUT_MS);
        stage.complete();
        assert_eq!(stage.ask(end(first, Commit, V2)), Err(Fenced));
        assert_eq!(stage.ask(end(first, Abort, V2)), next);
        assert_eq!(stage.ask(end(first, Abort, V2)), next);
    }
}

#[test]
fn an_idle_id_expires_and_one_with_an_open_transaction_does_not() {
    let settings = [
        ("transactional.id.expiration.ms", "1000"),
        (
            "transaction.remove.expired.transaction.cleanup.interval.ms",
            "100",
        ),
    ];
    let (mut stage, first) = Stage::at_epoch(0, &settings);
    stage.ask(add(first, 0, Classic)).unwrap();
    stage.pass_ms(2_000);
    stage.ask(end(first, Commit, Classic)).unwrap();
    stage.pass_ms(2_000);
    stage.complete();
    stage.pass_ms(900);
    assert_eq!(stage.coordinator.id_count(), 1);
    stage.pass_ms(100);
    assert_eq!(stage.ask(TransactionRequest::Describe(id())), Err(NotFound));
    assert_eq!(stage.coordinator.bytes(), 0);
    stage.reload();
    assert_eq!(stage.ask(add(first, 0, Classic)), Err(WrongProducerId));
    assert_eq!(stage.ask(init(Some(first))), granted(2, 0));
}
