//! Tests of applying records to the metadata image.

use super::*;
use crate::TopicChange;
use corelog_base::model::{LeaderEpoch, PartitionIndex};

fn partitions(count: usize) -> Vec<PartitionRecord> {
    vec![PartitionRecord::from(&Partition::new(vec![NodeId(1)])); count]
}

fn created(id: u128, name: &str, partition_count: usize) -> MetadataRecord {
    let partitions = partitions(partition_count);
    MetadataRecord::TopicCreated {
        topic_id: id,
        name: name.into(),
        partitions,
        settings: Vec::new(),
    }
}

fn with_topics(records: &[MetadataRecord]) -> MetadataImage {
    MetadataImage::new(ClusterId::from_bits(1))
        .apply(records)
        .unwrap()
}

fn changed(image: &MetadataImage, records: &[MetadataRecord]) -> (MetadataImage, MetadataDelta) {
    let after = image.apply(records).unwrap();
    let delta = after.delta_since(image);
    (after, delta)
}

fn settings(value: &str) -> Vec<(String, String)> {
    vec![("retention.ms".into(), value.into())]
}

#[test]
fn a_topic_is_found_by_name_and_by_id_until_it_is_deleted() {
    let image = with_topics(&[created(7, "b", 2), created(8, "a", 1)]);
    assert_eq!(image.topic("b").unwrap().id, topic_id_from(7));
    assert_eq!(
        image.topic_by_id(topic_id_from(8)).unwrap().name.as_str(),
        "a"
    );
    assert_eq!(
        image
            .topics()
            .map(|topic| topic.name.as_str())
            .collect::<Vec<_>>(),
        ["a", "b"]
    );
    assert_eq!(image.topics_from("aa").count(), 1);
    assert_eq!((image.topic_count(), image.partition_count()), (2, 3));
    let (after, delta) = changed(&image, &[MetadataRecord::TopicDeleted { topic_id: 7 }]);
    assert!(after.topic("b").is_none() && after.topic_by_id(topic_id_from(7)).is_none());
    assert_eq!(delta.topics[0].deleted().unwrap().name.as_str(), "b");
    assert!(image.topic("b").is_some(), "the image before is as it was");
}

#[test]
fn a_new_partition_is_led_by_its_first_replica_at_epoch_0() {
    let image = with_topics(&[created(7, "t", 1)]);
    let id = TopicPartition {
        topic: topic_id_from(7),
        partition: PartitionIndex(0),
    };
    let partition = image.partition(id).unwrap();
    assert_eq!(
        (partition.leader, partition.leader_epoch),
        (Some(NodeId(1)), LeaderEpoch(0))
    );
    assert_eq!(partition.isr, partition.replicas);
    for absent in [-1, 1, i32::MAX] {
        assert!(
            image
                .partition(TopicPartition {
                    partition: PartitionIndex(absent),
                    ..id
                })
                .is_none()
        );
    }
}

#[test]
fn a_delta_lists_the_changes_that_a_shard_must_apply() {
    let image = with_topics(&[created(7, "t", 2)]);
    let more = MetadataRecord::PartitionsAdded {
        topic_id: 7,
        partitions: partitions(2),
    };
    let (after, delta) = changed(&image, &[more, created(8, "u", 1)]);
    let new: Vec<_> = delta
        .topics
        .iter()
        .flat_map(|change| change.new_replicas(NodeId(1)))
        .collect();
    let names: Vec<_> = new
        .iter()
        .map(|(topic, id)| (topic.name.as_str(), id.partition.0))
        .collect();
    assert_eq!(names, [("t", 2), ("t", 3), ("u", 0)]);
    assert!(
        delta
            .topics
            .iter()
            .all(|change| change.reconfigured().is_none() && change.deleted().is_none())
    );

    let settings = MetadataRecord::TopicSettingsReplaced {
        topic_id: 7,
        settings: settings("5"),
    };
    let (_, delta) = changed(&after, &[settings]);
    assert_eq!(
        delta.topics[0]
            .reconfigured()
            .unwrap()
            .overrides
            .get("retention.ms"),
        Some("5")
    );
    assert_eq!(delta.topics[0].new_replicas(NodeId(1)).count(), 0);

    let start = after.delta_since(&with_topics(&[]));
    assert_eq!(
        start
            .topics
            .iter()
            .flat_map(|change| change.new_replicas(NodeId(1)))
            .count(),
        5
    );
}

#[test]
fn a_topic_created_and_deleted_in_one_batch_leaves_no_change() {
    let records = [
        created(7, "t", 2),
        MetadataRecord::TopicDeleted { topic_id: 7 },
    ];
    let (_, delta) = changed(&MetadataImage::new(ClusterId::from_bits(1)), &records);
    assert!(delta.topics.is_empty());
}

#[test]
fn a_topic_recreated_with_the_same_name_is_a_different_topic() {
    let image = with_topics(&[created(7, "t", 2)]);
    let (after, delta) = changed(
        &image,
        &[
            MetadataRecord::TopicDeleted { topic_id: 7 },
            created(8, "t", 1),
        ],
    );
    assert_eq!(after.topic("t").unwrap().id, topic_id_from(8));
    assert_eq!(delta.topics.len(), 2);
}

#[test]
fn records_that_do_not_fit_are_refused_and_change_nothing() {
    let image = with_topics(&[
        created(7, "t", 1),
        MetadataRecord::ProducerIdsAllocated {
            next_producer_id: 10,
        },
    ]);
    let refused = [
        created(8, "t", 1),
        created(7, "u", 1),
        created(8, "u", 0),
        created(8, "u/../v", 1),
        MetadataRecord::TopicDeleted { topic_id: 8 },
        MetadataRecord::PartitionsAdded {
            topic_id: 8,
            partitions: partitions(1),
        },
        MetadataRecord::ProducerIdsAllocated {
            next_producer_id: 9,
        },
        MetadataRecord::ClusterFormed { cluster_id: 1 },
    ];
    let before = image.clone();
    for record in refused {
        assert!(
            image.apply(&[created(9, "w", 1), record.clone()]).is_err(),
            "{record:?}"
        );
    }
    assert_eq!(image, before);
}

#[test]
fn a_snapshots_records_build_the_same_image() {
    let image = with_topics(&[
        created(7, "t", 3),
        created(8, "u", 1),
        MetadataRecord::TopicSettingsReplaced {
            topic_id: 7,
            settings: settings("5"),
        },
        MetadataRecord::BrokerSettingsReplaced {
            node_id: Some(1),
            settings: settings("6"),
        },
        MetadataRecord::BrokerSettingsReplaced {
            node_id: None,
            settings: settings("7"),
        },
        MetadataRecord::ProducerIdsAllocated {
            next_producer_id: 2000,
        },
    ]);
    assert_eq!(
        MetadataImage::from_records(&image.to_records()),
        Ok(image.clone())
    );
    assert_eq!(image.broker_settings(None).get("retention.ms"), Some("7"));
    assert_eq!(
        MetadataImage::from_records(&image.to_records()[1..]),
        Err(ApplyError::NotFormed)
    );
}

#[test]
fn a_delta_says_which_partitions_changed_and_how() {
    let image = with_topics(&[created(7, "t", 3), created(8, "u", 1)]);
    let moved = Partition {
        leader_epoch: LeaderEpoch(1),
        ..Partition::new(vec![NodeId(2), NodeId(1)])
    };
    let record = |index| MetadataRecord::PartitionChanged {
        topic_id: 7,
        index,
        partition: Box::new((&moved).into()),
    };
    let (_, delta) = changed(&image, &[record(1)]);
    let changes: Vec<_> = delta
        .topics
        .iter()
        .flat_map(TopicChange::changed_partitions)
        .collect();
    let [change] = &changes[..] else {
        panic!("{changes:?}")
    };
    assert_eq!(change.id.partition, PartitionIndex(1));
    assert_eq!(
        (change.before.leader, change.after),
        (Some(NodeId(1)), &moved)
    );
    assert!(image.apply(&[record(3)]).is_err());
}

/// Broker 1 is fenced for its hung disk. It led partition 0 alone, and partition 1 with broker 2.
fn with_hung_broker() -> MetadataImage {
    let (node, epoch) = (NodeId(1), corelog_base::model::BrokerEpoch(1));
    let broker = |id| {
        crate::NodeRecord::BrokerRegistered(crate::Registration::example(NodeId(id), None)).into()
    };
    let partitions = [vec![node], vec![node, NodeId(2)]].map(Partition::new);
    let fault = Some(crate::BrokerFault::DiskHangs);
    let records = [
        broker(1),
        broker(2),
        MetadataRecord::TopicCreated {
            topic_id: 1,
            name: "t".into(),
            partitions: partitions.iter().map(PartitionRecord::from).collect(),
            settings: Vec::new(),
        },
        crate::NodeRecord::FaultChanged { node, fault }.into(),
        crate::NodeRecord::FencingChanged {
            node,
            epoch,
            is_fenced: true,
        }
        .into(),
    ];
    MetadataImage::new(ClusterId::from_bits(1))
        .apply(&records)
        .unwrap()
}

#[test]
fn a_broker_with_a_hung_disk_leads_its_single_replicas_until_it_falls_silent_or_restarts() {
    let leaders = |image: &MetadataImage| {
        [0, 1].map(|index| image.topic("t").unwrap().partitions[index].leader)
    };
    let (node, hung) = (NodeId(1), with_hung_broker());
    assert_eq!(leaders(&hung), [Some(node), Some(NodeId(2))]);
    assert_eq!(
        MetadataImage::from_records(&hung.to_records()).unwrap(),
        hung
    );
    let restarted = crate::Registration {
        is_fenced: true,
        ..crate::Registration::example(node, None)
    };
    for record in [
        crate::NodeRecord::FaultChanged { node, fault: None },
        crate::NodeRecord::BrokerRegistered(restarted),
    ] {
        let after = hung.apply(&[record.into()]).unwrap();
        assert_eq!(leaders(&after), [None, Some(NodeId(2))]);
    }
}

#[test]
fn a_single_replica_on_a_hung_disk_stops_leading_when_it_gains_a_follower() {
    let hung = with_hung_broker();
    let before = &hung.topic("t").unwrap().partitions[0];
    let after = before
        .reassigned(&[1, 2].map(NodeId), 1, hung.nodes())
        .unwrap();
    assert_eq!((after.leader, &after.elr[..]), (None, &[NodeId(1)][..]));
    assert!(after.isr.is_empty() && after.leader_epoch > before.leader_epoch);
}

#[test]
#[should_panic(expected = "counts are current")]
fn only_existing_replicas_are_counted() {
    let mut image = MetadataImage::new(ClusterId::from_bits(1));
    Arc::make_mut(&mut image.replica_counts).count(&[NodeId(1)], 1);
    image.assert_invariants();
}
