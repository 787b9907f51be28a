use super::*;
use crate::{ClusterId, NodeRecord, Partition, Registration};
use corelog_base::model::PartitionIndex;

const LEADER: NodeId = NodeId(1);
const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(7));

fn id(index: i32) -> TopicPartition {
    TopicPartition {
        topic: TOPIC,
        partition: PartitionIndex(index),
    }
}

fn tiering(is_enabled: bool) -> MetadataRecord {
    MetadataRecord::TopicSettingsReplaced {
        topic_id: 7,
        settings: vec![("remote.storage.enable".into(), is_enabled.to_string())],
    }
}

fn tiered_image() -> MetadataImage {
    let broker = Registration::example(LEADER, None);
    let created = MetadataRecord::TopicCreated {
        topic_id: 7,
        name: "t".into(),
        partitions: vec![(&Partition::new(vec![LEADER])).into(); 3],
        settings: Vec::new(),
    };
    let registered = NodeRecord::BrokerRegistered(broker).into();
    let empty = MetadataImage::new(ClusterId::from_bits(1));
    empty.apply(&[registered, created, tiering(true)]).unwrap()
}

fn commit_from(from: NodeId, broker_epoch: u64, epoch: i32, sequence: u64) -> RemoteRequest {
    RemoteRequest::Commit {
        partition: id(0),
        from,
        broker_epoch: BrokerEpoch(broker_epoch),
        pointer: RemotePointer {
            manifest: ManifestId {
                sequence,
                epoch: LeaderEpoch(epoch),
                nonce: 9,
            },
            start: Offset::ZERO,
            end: Offset(10),
            last_epoch: LeaderEpoch::FIRST,
            size_bytes: 100,
            segment_count: 1,
            max_timestamp: TimestampMs(5),
        },
    }
}

fn commit(sequence: u64) -> RemoteRequest {
    commit_from(LEADER, 1, LeaderEpoch::FIRST.0, sequence)
}

fn granted(image: &MetadataImage, request: &RemoteRequest) -> Option<MetadataImage> {
    let next = image.apply(&[request.grant(image)?.into()]).unwrap();
    assert_eq!(
        MetadataImage::from_records(&next.to_records()),
        Ok(next.clone())
    );
    Some(next)
}

fn switched_off(image: &MetadataImage) -> MetadataImage {
    let discarded = RemoteRecord::on_switching_off(image, image.topic("t").unwrap());
    image.apply(&[tiering(false), discarded.into()]).unwrap()
}

fn finish(below_sequence: u64) -> RemoteRequest {
    RemoteRequest::FinishDeletion {
        topic: TOPIC,
        below_sequence,
    }
}

#[test]
fn only_the_current_leader_commits_and_only_on_top_of_the_last_commit() {
    let image = tiered_image();
    let first_epoch = LeaderEpoch::FIRST.0;
    for stale in [
        commit(2),
        commit_from(NodeId(2), 1, first_epoch, 1),
        commit_from(LEADER, 2, first_epoch, 1),
        commit_from(LEADER, 1, first_epoch + 1, 1),
    ] {
        assert_eq!(stale.grant(&image), None, "{stale:?}");
    }
    let next = granted(&image, &commit(1)).unwrap();
    assert_eq!(next.remote_changes_since(&image), [id(0)]);
    assert!(next.delta_since(&image).topics.is_empty());
    assert_eq!(commit(1).grant(&next), None);
    assert!(granted(&next, &commit(2)).is_some());
}

#[test]
fn a_commit_from_before_switching_off_is_refused_after_switching_on_again() {
    let committed = granted(&tiered_image(), &commit(1)).unwrap();
    let off = switched_off(&committed);
    assert_eq!(off.remote_changes_since(&committed), [id(0)]);
    assert!(off.remote_deletions().eq([(TOPIC, 3)]));
    assert_eq!(commit(3).grant(&off), None);

    let on = off.apply(&[tiering(true)]).unwrap();
    let on = granted(&on, &finish(3)).unwrap();
    assert_eq!(on.remote_deletions().count(), 0);
    assert_eq!((commit(1).grant(&on), commit(2).grant(&on)), (None, None));
    assert!(granted(&on, &commit(3)).is_some());
}

#[test]
fn a_deleted_topic_is_remembered_until_all_of_its_objects_are_gone() {
    let off = switched_off(&tiered_image());
    let discarded = RemoteRecord::before_deletion(&off, off.topic("t").unwrap()).unwrap();
    let deletion = MetadataRecord::TopicDeleted { topic_id: 7 };
    let deleted = off.apply(&[discarded.into(), deletion]).unwrap();
    assert_eq!(
        MetadataImage::from_records(&deleted.to_records()),
        Ok(deleted.clone())
    );
    assert_eq!(finish(2).grant(&deleted), None);
    let finished = granted(&deleted, &finish(u64::MAX)).unwrap();
    assert_eq!(finished.remote(), &RemoteTable::default());
}

/// `controller/feed.rs` applies `TopicDeleted` to hide a topic from the shards, so that record alone must not delete objects in the remote store.
#[test]
fn removing_a_topic_from_an_image_discards_no_objects() {
    let committed = granted(&tiered_image(), &commit(1)).unwrap();
    let hidden = committed.apply(&[MetadataRecord::TopicDeleted { topic_id: 7 }]);
    assert_eq!(hidden.unwrap().remote(), &RemoteTable::default());
}
