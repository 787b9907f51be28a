//! Tests of committing and aborting transactions, in the classic protocol and under `transaction.version` 2 (KIP-890).

use super::stage::*;
use crate::transaction::TransactionAnswer::Done;
use crate::transaction::TransactionError::*;
use crate::transaction::TransactionState::*;
use crate::transaction::{PreparedTransaction, TransactionAnswer};
use corelog_base::model::TransactionFlow::{Classic, V2};
use corelog_base::model::TransactionOutcome::{Abort, Commit};

#[test]
fn a_partition_is_verified_only_while_it_is_in_the_open_transaction() {
    let (mut stage, first) = Stage::ongoing(Classic);
    assert_eq!(stage.ask(verify(first, 0)), Ok(Done));
    assert_eq!(stage.ask(verify(first, 1)), Err(NotInTransaction));
    assert_eq!(stage.ask(verify(producer(0, 1), 0)), Err(Fenced));
    assert_eq!(stage.ask(verify(producer(9, 0), 0)), Err(WrongProducerId));
    stage.ask(end(first, Commit, Classic)).unwrap();
    assert_eq!(stage.ask(verify(first, 0)), Err(NotInTransaction));
}

#[test]
fn a_classic_end_keeps_the_epoch_and_may_be_repeated_with_the_same_outcome() {
    for (outcome, other) in [(Commit, Abort), (Abort, Commit)] {
        let (mut stage, first) = Stage::ongoing(Classic);
        assert_eq!(stage.ask(end(first, outcome, Classic)), granted(0, 0));
        assert_eq!(stage.ask(end(first, outcome, Classic)), granted(0, 0));
        assert_eq!(stage.ask(end(first, other, Classic)), Err(InvalidState));
        assert_eq!(stage.complete().producer, first);
        assert_eq!(stage.ask(end(first, outcome, Classic)), granted(0, 0));
        assert_eq!(stage.ask(end(first, other, Classic)), Err(InvalidState));
        assert_eq!(stage.state(), Complete(outcome));
    }
    let (mut stage, first) = Stage::at_epoch(0, &[]);
    assert_eq!(stage.ask(end(first, Abort, Classic)), Err(InvalidState));
}

#[test]
fn a_v2_end_bumps_the_epoch_so_a_delayed_duplicate_cannot_end_the_next_transaction() {
    let (mut stage, first) = Stage::ongoing(V2);
    assert_eq!(stage.ask(end(first, Commit, V2)), granted(0, 1));
    assert_eq!(stage.ask(end(first, Commit, V2)), granted(0, 1));
    assert_eq!(stage.complete().producer, producer(0, 1));
    stage.reload();
    assert_eq!(stage.ask(end(first, Commit, V2)), granted(0, 1));
    assert_eq!(stage.ask(end(first, Abort, V2)), Err(InvalidState));
    assert_eq!(stage.ask(add(first, 0, V2)), Err(Fenced));
    assert_eq!(stage.ask(add(producer(0, 1), 0, V2)), Ok(Done));
    assert_eq!(stage.ask(end(first, Commit, V2)), Err(Fenced));
    assert_eq!(stage.state(), Ongoing);
}

#[test]
fn without_a_transaction_a_v2_abort_bumps_the_epoch_and_a_commit_is_invalid() {
    let (mut stage, first) = Stage::at_epoch(0, &[]);
    assert_eq!(stage.ask(end(first, Commit, V2)), Err(InvalidState));
    assert_eq!(stage.ask(end(first, Abort, V2)), granted(0, 1));
    assert_eq!(stage.ask(end(first, Abort, V2)), granted(0, 1));
    assert_eq!(stage.ask(add(first, 0, V2)), Err(Fenced));
    assert!(stage.prepared.is_empty());
}

#[test]
fn an_acknowledged_end_gets_its_markers_from_the_next_coordinator() {
    for (flow, marker_epoch) in [(Classic, 0), (V2, 1)] {
        let (mut stage, first) = Stage::ongoing(flow);
        stage.ask(add(first, 1, flow)).unwrap();
        stage.ask(end(first, Commit, flow)).unwrap();
        stage.reload();
        let expected = PreparedTransaction {
            id: id(),
            producer: producer(0, marker_epoch),
            outcome: Commit,
            flow,
            partitions: vec![partition(0), partition(1)],
        };
        assert_eq!(stage.complete(), expected);
        stage.reload();
        assert!(stage.prepared.is_empty());
    }
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_shares_a_record_with_the_completion() {
    let (mut stage, first) = Stage::ongoing(V2);
    stage.ask(end(first, Commit, V2)).unwrap();
    let tokens = [1, 2].map(|index| stage.send(add(producer(0, 1), index, V2)));
    stage.pass_ms(500);
    stage.commit_all();
    assert!(stage.answers.is_empty());
    let record_count = stage.log.len();
    stage.complete();
    assert!(tokens.iter().all(|token| stage.answers[token] == Ok(Done)));
    assert_eq!(stage.log.len(), record_count + 1);
}

#[test]
fn a_request_waits_for_markers_at_most_a_second() {
    let (mut stage, first) = Stage::ongoing(Classic);
    stage.ask(end(first, Commit, Classic)).unwrap();
    let token = stage.send(add(first, 0, Classic));
    (0..4).for_each(|_| stage.pass_ms(250));
    assert_eq!(stage.answers[&token], Err(Concurrent));
    stage.complete();
    assert_eq!(stage.state(), Complete(Commit));
}

#[test]
fn a_v2_end_at_the_last_epoch_continues_with_a_new_producer_id() {
    let (mut stage, last) = Stage::at_epoch(i16::MAX - 1, &[]);
    stage.ask(add(last, 0, V2)).unwrap();
    let token = stage.send_as_it_is(end(last, Commit, V2));
    assert_eq!(
        stage.answers[&token],
        Ok(TransactionAnswer::NeedsProducerId)
    );
    assert_eq!(stage.ask(end(last, Commit, V2)), granted(1, 0));
    stage.reload();
    assert_eq!(stage.ask(end(last, Commit, V2)), granted(1, 0));
    let next = stage.send(add(producer(1, 0), 0, V2));
    assert_eq!(stage.complete().producer, producer(0, i16::MAX));
    assert_eq!(stage.answers[&next], Ok(Done));
}

#[test]
fn a_later_coordinator_repeats_the_refusal_of_a_commit_and_the_producer_continues() {
    for flow in [Classic, V2] {
        let (mut stage, first) = Stage::ongoing(flow);
        stage.coordinator.refuse_commit(&id());
        assert_eq!(stage.ask(end(first, Commit, flow)), Err(NotInTransaction));
        stage.reload();
        assert_eq!(stage.ask(end(first, Commit, flow)), Err(NotInTransaction));
        assert_eq!(stage.complete().outcome, Abort);
        stage.reload();
        assert_eq!(stage.ask(end(first, Commit, flow)), Err(NotInTransaction));
        let Ok(TransactionAnswer::Producer(next)) = stage.ask(end(first, Abort, flow)) else {
            panic!("the producer's own abort succeeds");
        };
        stage.ask(add(next, 0, flow)).unwrap();
        stage.ask(end(next, Commit, flow)).unwrap();
        assert_eq!(stage.complete().outcome, Commit);
    }
}
