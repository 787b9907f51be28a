//! Tests that responses and transaction markers wait until the write to `__transaction_state` is committed.

use super::stage::*;
use crate::WriteOutcome::{Committed, Refused, TimedOut};
use crate::WriteRefused;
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
