//! Tests that committed offsets belong to a topic id, although their record keys hold only the topic name.

use super::stage::*;
use crate::group::{CommitRequest, GroupId, GroupRequest, WriteRefused};
use corelog_base::model::{TopicId, TopicName};

const OLD: TopicId = TopicId(uuid::Uuid::from_u128(1));
const NEW: TopicId = TopicId(uuid::Uuid::from_u128(2));

fn commit_for(topic_id: TopicId, partition: i32, offset: i64) -> CommitRequest {
    let mut request = simple_commit(partition, offset);
    request.offsets[0].topic_id = topic_id;
    request
}

/// Commits offsets for partitions 0 and 1 of a topic, and then recreates the topic with a new id.
fn recreated() -> Stage {
    let mut stage = Stage::new();
    for partition in [0, 1] {
        assert_eq!(stage.commit(commit_for(OLD, partition, 7)), Ok(()));
    }
    stage.topic_id = Some(NEW);
    stage
}

#[test]
fn deleting_a_topic_deletes_only_its_own_offsets() {
    let mut stage = Stage::new();
    assert_eq!(stage.commit(commit_for(OLD, 0, 1)), Ok(()));
    let mut request = simple_commit(0, 5);
    request.offsets[0].topic = TopicName::new("u").unwrap();
    request.group = GroupId::new("h");
    assert_eq!(stage.commit(request), Ok(()));
    stage.topic_id = None;
    stage.forget_deleted_topics();
    assert_eq!(stage.writes.len(), 1);
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 1));
    stage.restart();
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 1));
}

#[test]
fn a_deletion_that_is_applied_late_keeps_the_new_topics_offsets() {
    for retention_ms in [None, Some(3_600_000)] {
        let mut stage = recreated();
        let request = CommitRequest {
            retention_ms,
            ..commit_for(NEW, 0, 42)
        };
        assert_eq!(stage.commit(request), Ok(()));
        stage.restart();
        stage.forget_deleted_topics();
        assert_eq!((stage.fetch(0), stage.fetch(1)), (Some(42), None));
    }
}

#[test]
fn no_tombstone_follows_a_commit_in_flight_for_the_new_topic() {
    let mut stage = recreated();
    stage.ask(GroupRequest::Commit(commit_for(NEW, 0, 42)));
    stage.forget_deleted_topics();
    assert_eq!((stage.fetch(0), stage.fetch(1)), (Some(42), None));
    stage.restart();
    assert_eq!((stage.fetch(0), stage.fetch(1)), (Some(42), None));
}

#[test]
fn a_commit_in_flight_for_the_deleted_topic_is_deleted_too() {
    let mut stage = recreated();
    stage.ask(GroupRequest::Commit(commit_for(OLD, 2, 8)));
    stage.forget_deleted_topics();
    assert_eq!((stage.fetch(2), stage.coordinator.group_count()), (None, 0));
}

#[test]
fn refused_tombstones_are_written_by_the_next_retention_check() {
    let mut stage = recreated();
    stage.forget_deleted_topics();
    assert!(stage.refuse_one(WriteRefused::Unavailable));
    assert_eq!(stage.fetch(0), Some(7));
    stage.advance(stage.rules.offsets_retention_check_interval);
    assert_eq!((stage.fetch(0), stage.coordinator.group_count()), (None, 0));
}
