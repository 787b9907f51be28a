//! Tests that responses and transaction markers wait until the write to `__transaction_state` is committed.

use super::stage::*;
use crate::WriteOutcome::{Committed, Refused, TimedOut};
use crate::WriteRefused;
use crate::transaction::Producer;
use crate::transaction::TransactionError::Unavailable;
use corelog_base::model::TransactionFlow::Classic;
use corelog_base::model::TransactionOutcome::{Abort, Commit};

#[test]
fn no_answer_and_no_marker_precedes_the_commit_of_the_outcome() {
    let (mut stage, first) = Stage::ongoing(Classic);
    stage.send(add(first, 1, Classic));
    stage.append();
    let ends = [Commit, Commit, Abort].map(|outcome| stage.send(end(first, outcome, Classic)));
    stage.append();
    stage.report(Committed);
    assert!(!ends.iter().any(|token| stage.answers.contains_key(token)));
    assert!(stage.prepared.is_empty());
    stage.report(Committed);
    assert_eq!(
        ends.map(|token| stage.answers[&token].is_ok()),
        [true, true, false]
    );
    assert_eq!(stage.prepared.len(), 1);
}

#[test]
fn a_refused_outcome_is_written_again_without_a_retry_of_the_client() {
    let (mut stage, first) = Stage::ongoing(Classic);
    let token = stage.send(end(first, Commit, Classic));
    stage.append();
    stage.report(Refused(WriteRefused::Unavailable));
    assert_eq!(stage.answers[&token], Err(Unavailable));
    assert!(stage.prepared.is_empty());
    stage.pass_ms(250);
    assert_eq!(stage.complete().outcome, Commit);
}

#[test]
fn a_write_that_has_timed_out_fails_requests_until_it_is_committed() {
    let (mut stage, first) = Stage::ongoing(Classic);
    stage.send(end(first, Commit, Classic));
    stage.append();
    stage.report(TimedOut(WriteRefused::Unavailable));
    let retry = stage.send(end(first, Abort, Classic));
    assert_eq!(stage.answers[&retry], Err(Unavailable));
    assert_eq!(stage.complete().outcome, Commit);
    assert_eq!(stage.ask(end(first, Commit, Classic)), granted(0, 0));
}

/// A stage whose previous transaction had partitions 0 to 3, and whose ongoing one has added partition 0.
fn in_second_transaction() -> (Stage, Producer) {
    let (mut stage, producer) = Stage::ongoing(Classic);
    for index in 1..4 {
        stage.ask(add(producer, index, Classic)).unwrap();
    }
    stage.ask(end(producer, Commit, Classic)).unwrap();
    stage.complete();
    stage.send(add(producer, 0, Classic));
    (stage, producer)
}

#[test]
fn the_previous_transactions_partitions_need_no_write_and_get_no_marker_unless_they_are_added() {
    let (mut stage, producer) = in_second_transaction();
    stage.append();
    let early = stage.send(add(producer, 1, Classic));
    assert!(
        !stage.answers.contains_key(&early),
        "the record is not committed yet"
    );
    stage.report(Committed);
    let late = stage.send(add(producer, 2, Classic));
    assert!(stage.answers[&early].is_ok() && stage.answers[&late].is_ok());
    assert!(!stage.coordinator.has_writes());
    assert!(stage.ask(verify(producer, 3)).is_err());
    let unexpected = stage.send(add(producer, 7, Classic));
    assert!(!stage.answers.contains_key(&unexpected));
    stage.ask(end(producer, Commit, Classic)).unwrap();
    assert_eq!(stage.complete().partitions, [0, 1, 2, 7].map(partition));
}

#[test]
fn the_next_coordinator_knows_a_partition_that_was_added_without_a_write() {
    let (mut stage, producer) = in_second_transaction();
    stage.ask(add(producer, 7, Classic)).unwrap();
    stage.ask(add(producer, 2, Classic)).unwrap();
    stage.reload();
    stage.ask(end(producer, Commit, Classic)).unwrap();
    assert_eq!(stage.complete().partitions, [0, 1, 2, 3, 7].map(partition));
}

#[test]
fn no_partition_is_expected_after_init_producer_id() {
    let (mut stage, first) = Stage::ongoing(Classic);
    stage.ask(end(first, Commit, Classic)).unwrap();
    stage.complete();
    assert_eq!(stage.ask(init(None)), granted(0, 1));
    stage.ask(add(producer(0, 1), 5, Classic)).unwrap();
    stage.reload();
    stage.ask(end(producer(0, 1), Commit, Classic)).unwrap();
    assert_eq!(stage.complete().partitions, [partition(5)]);
}
