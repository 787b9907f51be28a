//! Tests of offsets that are committed in transactions.

use super::stage::*;
use crate::group::one_group::PENDING_OFFSETS_PER_PARTITION_MAX;
use crate::group::{
    CommitRequest, DeleteOffsetsRequest, Generation, GroupAnswer, GroupError, GroupRequest,
    InstanceId, MemberId, OffsetTransaction, WriteRefused,
};
use corelog_base::model::TransactionOutcome::{Abort, Commit};
use corelog_base::model::{
    PartitionIndex, ProducerEpoch, ProducerId, TopicId, TransactionFlow, TransactionalId,
};

fn by(producer: i64, request: CommitRequest) -> CommitRequest {
    let transaction = OffsetTransaction {
        id: TransactionalId::new("id"),
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        flow: TransactionFlow::Classic,
    };
    CommitRequest {
        transaction: Some(transaction),
        ..request
    }
}

fn pending(stage: &mut Stage, producer: i64, offset: i64) {
    assert_eq!(stage.commit(by(producer, simple_commit(0, offset))), Ok(()));
}

/// Asserts the offset and stability of partition 0, before and after a restart.
#[track_caller]
fn assert_offset(stage: &mut Stage, offset: Option<i64>, is_unstable: bool) {
    for _ in 0..2 {
        assert_eq!(
            (stage.fetch(0), stage.fetched(0).is_unstable),
            (offset, is_unstable)
        );
        stage.restart();
    }
}

#[test]
fn an_offset_is_pending_until_its_marker() {
    let mut stage = Stage::new();
    pending(&mut stage, 1, 5);
    stage.marker(2, Commit);
    assert_offset(&mut stage, None, true);
    assert!(!stage.fetched(1).is_unstable);
    stage.marker(1, Commit);
    assert_offset(&mut stage, Some(5), false);
    pending(&mut stage, 1, 9);
    stage.marker(1, Abort);
    stage.marker(1, Commit);
    assert_offset(&mut stage, Some(5), false);
}

#[test]
fn an_offset_is_unstable_while_it_is_written_and_stable_once_the_write_is_refused() {
    let mut stage = Stage::new();
    stage.ask(GroupRequest::Commit(by(1, simple_commit(0, 5))));
    assert!(stage.fetched(0).is_unstable);
    assert!(stage.refuse_one(WriteRefused::Unavailable));
    assert!(!stage.fetched(0).is_unstable);
    assert_eq!(stage.coordinator.bytes(), 0);
}

/// Runs every sequence of five operations, and compares the fetched offset with a model in which the last record wins among plain records
/// and records of committed transactions.
#[test]
fn the_later_record_wins_wherever_the_markers_are() {
    #[derive(Clone, Copy, PartialEq)]
    enum Record {
        Pending(i64, i64),
        Effective(Option<i64>),
    }
    const STEP_KINDS: i64 = 8;
    for history in 0..STEP_KINDS.pow(5) {
        let (mut stage, mut model) = (Stage::new(), Vec::new());
        for step in 0..5 {
            let kind = history / STEP_KINDS.pow(step) % STEP_KINDS;
            let (producer, offset) = (kind % 2, i64::from(step));
            match kind {
                0 | 1 => {
                    pending(&mut stage, producer, offset);
                    model.push(Record::Pending(producer, offset));
                }
                2..=5 => {
                    let outcome = if kind < 4 { Commit } else { Abort };
                    stage.marker(producer, outcome);
                    model.retain_mut(|record| match *record {
                        Record::Pending(of, offset) if of == producer => {
                            *record = Record::Effective(Some(offset));
                            outcome == Commit
                        }
                        _ => true,
                    });
                }
                6 => {
                    assert_eq!(stage.commit(simple_commit(0, offset)), Ok(()));
                    model.push(Record::Effective(Some(offset)));
                }
                _ => {
                    let partitions = vec![(topic(), vec![PartitionIndex(0)])];
                    stage.call(GroupRequest::DeleteOffsets(DeleteOffsetsRequest {
                        group: group(),
                        partitions,
                    }));
                    model = vec![Record::Effective(None)];
                }
            }
        }
        let last = model.iter().rev().find_map(|record| match record {
            Record::Effective(offset) => Some(*offset),
            Record::Pending(..) => None,
        });
        let is_unstable = model
            .iter()
            .any(|record| matches!(record, Record::Pending(..)));
        assert_offset(&mut stage, last.flatten(), is_unstable);
        stage.marker(0, Abort);
        stage.marker(1, Abort);
        stage.call(GroupRequest::DeleteGroup(group()));
        assert_eq!(stage.coordinator.bytes(), 0, "history {history}");
    }
}

#[test]
fn a_commit_that_names_a_member_must_come_from_the_current_generation() {
    let mut stage = Stage::new();
    let unknown_group = CommitRequest {
        generation: Generation(1),
        ..simple_commit(0, 5)
    };
    assert_eq!(
        stage.commit(by(1, unknown_group)),
        Err(GroupError::IllegalGeneration)
    );
    let token = stage.ask(GroupRequest::Join(join_static("one")));
    let joined = stage.joined(token);
    // The member has not sent SyncGroup yet, so a plain commit would be rejected.
    let current = || member_commit(&joined, 0, 5);
    let old = CommitRequest {
        generation: Generation(joined.generation.0 - 1),
        ..current()
    };
    let stranger = CommitRequest {
        member: MemberId::new("stranger"),
        ..current()
    };
    let replaced = CommitRequest {
        instance: Some(InstanceId::new("one")),
        ..stranger.clone()
    };
    for (request, expected) in [
        (current(), Ok(())),
        (simple_commit(0, 5), Ok(())),
        (old, Err(GroupError::IllegalGeneration)),
        (stranger, Err(GroupError::UnknownMember)),
        (replaced, Err(GroupError::FencedInstance)),
    ] {
        assert_eq!(stage.commit(by(1, request)), expected);
    }
}

#[test]
fn a_partition_with_a_pending_offset_does_not_expire() {
    let mut stage = Stage::new();
    for partition in [0, 1] {
        assert_eq!(stage.commit(simple_commit(partition, 3)), Ok(()));
    }
    pending(&mut stage, 1, 5);
    stage.advance(2 * stage.rules.offsets_retention);
    assert_eq!((stage.fetch(0), stage.fetch(1)), (Some(3), None));
    stage.marker(1, Abort);
    stage.advance(stage.rules.offsets_retention_check_interval);
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 0));
}

#[test]
fn deleting_a_group_deletes_its_pending_offsets() {
    let mut stage = Stage::new();
    pending(&mut stage, 1, 5);
    assert_eq!(
        stage.call(GroupRequest::DeleteGroup(group())),
        GroupAnswer::DeleteGroup(Ok(()))
    );
    stage.marker(1, Commit);
    assert_eq!(stage.coordinator.bytes(), 0);
    assert_offset(&mut stage, None, false);
}

#[test]
fn deleting_a_topic_deletes_its_pending_offsets_but_not_those_of_its_successor() {
    let successor = TopicId(uuid::Uuid::from_u128(2));
    let mut stage = Stage::new();
    assert_eq!(stage.commit(simple_commit(0, 3)), Ok(()));
    assert_eq!(stage.commit(by(1, simple_commit(1, 4))), Ok(()));
    stage.topic_id = Some(successor);
    let mut request = simple_commit(0, 5);
    request.offsets[0].topic_id = successor;
    assert_eq!(stage.commit(by(1, request)), Ok(()));
    stage.forget_deleted_topics();
    stage.marker(1, Commit);
    assert_eq!(stage.fetch(1), None);
    assert_offset(&mut stage, Some(5), false);
}

#[test]
fn full_memory_accepts_one_pending_offset_for_each_known_partition() {
    let mut stage = Stage::new();
    assert_eq!(stage.commit(simple_commit(0, 3)), Ok(()));
    stage.coordinator.set_bytes_max(0);
    pending(&mut stage, 1, 5);
    for partition in [0, 1] {
        assert_eq!(
            stage.commit(by(2, simple_commit(partition, 6))),
            Err(GroupError::CommitTooLarge)
        );
    }
}

#[test]
fn the_pending_offsets_of_a_partition_are_limited() {
    let mut stage = Stage::new();
    for producer in 0..PENDING_OFFSETS_PER_PARTITION_MAX {
        pending(&mut stage, producer as i64, 5);
    }
    assert_eq!(
        stage.commit(by(-2, simple_commit(0, 6))),
        Err(GroupError::CommitTooLarge)
    );
    stage.marker(0, Abort);
    pending(&mut stage, -2, 6);
}
