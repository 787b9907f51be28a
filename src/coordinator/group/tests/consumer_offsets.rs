//! The offsets of a consumer group: commits and fetches by member epoch, deletion and expiry.

use super::consumer_stage::{Consumer, names};
use super::stage::{Stage, group, seconds, simple_commit, topic};
use crate::group::{
    CommitRequest, DeleteOffsetsRequest, FetchOffsetsRequest, FetchPartitions, Generation,
    GroupAnswer, GroupError, GroupRequest, GroupRules, OffsetTransaction,
};
use corelog_base::model::{
    PartitionIndex, ProducerEpoch, ProducerId, TransactionFlow, TransactionalId,
};

fn commit_of(consumer: &Consumer, partition: i32) -> CommitRequest {
    CommitRequest {
        generation: Generation(consumer.epoch()),
        member: consumer.request.member.clone(),
        supports_member_epoch: true,
        ..simple_commit(partition, 7)
    }
}

fn in_transaction(request: CommitRequest) -> CommitRequest {
    let transaction = Some(OffsetTransaction {
        id: TransactionalId::new("id"),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        flow: TransactionFlow::V2,
    });
    CommitRequest {
        transaction,
        ..request
    }
}

#[test]
fn an_older_epoch_commits_only_for_partitions_that_the_member_has_held_since() {
    let mut stage = Stage::new();
    let [a, b] = stage.converge([Consumer::new("a"), Consumer::new("b")]);
    let (kept, moved) = (a.indexes()[0], b.indexes()[0]);
    stage.restart();
    for (consumer, partition, passes) in [
        (a.clone(), moved, true),
        (a.at_epoch(2), kept, true),
        (a.at_epoch(2), moved, false),
        (b.at_epoch(2), moved, false),
        (a.at_epoch(4), kept, false),
    ] {
        let request = commit_of(&consumer, partition);
        let expected = |error| passes.then_some(()).ok_or(error);
        assert_eq!(
            stage.commit(request.clone()),
            expected(GroupError::StaleMemberEpoch)
        );
        assert_eq!(
            stage.commit(in_transaction(request)),
            expected(GroupError::IllegalGeneration)
        );
    }
}

#[test]
fn only_members_with_version_9_and_transactions_commit_to_a_group_with_members() {
    let mut stage = Stage::new();
    let stranger = commit_of(&Consumer::new("x").at_epoch(2), 0);
    assert_eq!(
        stage.commit(stranger.clone()),
        Err(GroupError::GroupNotFound)
    );
    let [a] = stage.converge([Consumer::new("a")]);
    let old = CommitRequest {
        supports_member_epoch: false,
        ..commit_of(&a, 0)
    };
    assert_eq!(stage.commit(old), Err(GroupError::CommitVersionTooOld));
    assert_eq!(stage.commit(stranger), Err(GroupError::UnknownMember));
    assert_eq!(
        stage.commit(simple_commit(0, 1)),
        Err(GroupError::UnknownMember)
    );
    assert_eq!(stage.commit(in_transaction(simple_commit(0, 1))), Ok(()));
    stage.send(&a.at_epoch(-1)).unwrap();
    assert_eq!(stage.commit(simple_commit(0, 1)), Ok(()));
}

#[test]
fn a_member_fetches_offsets_only_with_its_exact_epoch() {
    let mut stage = Stage::new();
    let [a] = stage.converge([Consumer::new("a")]);
    for (consumer, expected) in [
        (a.at_epoch(1), Err(GroupError::StaleMemberEpoch)),
        (Consumer::new("x"), Err(GroupError::UnknownMember)),
        (a, Ok(Vec::new())),
    ] {
        let request = FetchOffsetsRequest {
            group: group(),
            partitions: FetchPartitions::All,
            member: Some((consumer.request.member, consumer.request.epoch)),
        };
        assert_eq!(
            stage.call(GroupRequest::FetchOffsets(request)),
            GroupAnswer::FetchOffsets(expected)
        );
    }
}

#[test]
fn only_unsubscribed_offsets_and_empty_groups_are_deleted() {
    let mut stage = Stage::new();
    let [mut a] = stage.converge([Consumer::new("a")]);
    stage.commit(commit_of(&a, 0)).unwrap();
    let partitions = vec![(topic(), vec![PartitionIndex(0)])];
    let delete = GroupRequest::DeleteOffsets(DeleteOffsetsRequest {
        group: group(),
        partitions,
    });
    let answer = |result| GroupAnswer::DeleteOffsets(Ok(vec![result]));
    assert_eq!(
        stage.call(delete.clone()),
        answer(Err(GroupError::SubscribedToTopic))
    );
    a.request.topics = Some(names(&["u"]));
    stage.beat(&mut a);
    assert_eq!((stage.call(delete), stage.fetch(0)), (answer(Ok(())), None));

    let delete = || GroupRequest::DeleteGroup(group());
    assert_eq!(
        stage.call(delete()),
        GroupAnswer::DeleteGroup(Err(GroupError::NonEmptyGroup))
    );
    stage.send(&a.at_epoch(-1)).unwrap();
    assert_eq!(stage.call(delete()), GroupAnswer::DeleteGroup(Ok(())));
    assert_eq!(
        (stage.coordinator.group_count(), stage.coordinator.bytes()),
        (0, 0)
    );
    stage.restart();
    assert_eq!(
        (stage.coordinator.group_count(), stage.coordinator.bytes()),
        (0, 0)
    );
}

#[test]
fn offsets_expire_a_retention_time_after_the_last_member_has_left() {
    let mut stage = Stage::with(GroupRules {
        offsets_retention: seconds(30),
        offsets_retention_check_interval: seconds(1),
        ..GroupRules::default()
    });
    let [a] = stage.converge([Consumer::new("a")]);
    stage.commit(commit_of(&a, 0)).unwrap();
    stage.advance(seconds(40));
    stage.send(&a.at_epoch(-1)).unwrap();
    stage.restart();
    stage.advance(seconds(29));
    assert_eq!(stage.fetch(0), Some(7));
    stage.advance(seconds(2));
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 0));
}
