//! Tests of the shard tables, on random clusters.
//!
//! Owns: a cluster's image for tests, and measures of how even its shards are.
//! Must never know: the controller.
//! Runs on: the test's thread.
//! After a crash: nothing is stored.

pub(crate) mod cluster;

use rand::RngExt;

use self::cluster::{Cluster, SHARD_COUNTS, for_random_clusters};
use super::*;
use crate::record::{RECORD_LAYOUT_VERSION, decode_records, encode_records};
use crate::{MetadataRecord, NodeRecord, Partition};
use corelog_base::model::internal_topic::OFFSETS_TOPIC;

#[test]
fn new_topics_are_even_for_any_numbers_of_brokers_and_shards() {
    for_random_clusters(|cluster, _, case| cluster.assert_gaps([1, 1, 1], [2, 2, 2], case));
}

#[test]
fn a_restart_with_any_shard_count_makes_a_broker_even() {
    for_random_clusters(|cluster, rng, case| {
        let topic_id = cluster.image.topic("t1").unwrap().id.0.as_u128();
        cluster.apply(&[MetadataRecord::TopicDeleted { topic_id }]);
        let shard_count = SHARD_COUNTS[rng.random_range(0..SHARD_COUNTS.len())];
        for node in cluster.nodes() {
            cluster.start(node.0, shard_count);
        }
        cluster.assert_gaps([1, 1, 1], [1, 1, 2], case);
    });
}

#[test]
fn topics_of_one_partition_use_every_shard() {
    let mut cluster = Cluster::new(9, &[30]);
    for number in 0..30 {
        if number == 11 {
            cluster.create(OFFSETS_TOPIC, 50, 1);
        }
        cluster.create(&format!("t{number}"), 1, 1);
    }
    assert_eq!(cluster.gaps(1), [0, 1, 1]);
}

#[test]
fn followers_have_their_leaders_shard_number_also_after_restarts() {
    for (broker_count, percent_min) in [(3, 95), (4, 80), (6, 75)] {
        let mut cluster = Cluster::new(9, &vec![15; broker_count]);
        cluster.create("keyed", 100, 3);
        cluster.create(OFFSETS_TOPIC, 50, 3);
        (0..20).for_each(|number| cluster.create(&format!("t{number}"), 1 + number % 4, 3));
        let mut percents = vec![cluster.aligned_percent()];
        for shard_count in [15, 30, 7] {
            (0..broker_count).for_each(|node| cluster.start(node as i32, shard_count));
            percents.push(cluster.aligned_percent());
        }
        let is_aligned = percents.iter().all(|percent| *percent >= percent_min);
        assert!(is_aligned, "{broker_count} brokers: {percents:?}");
    }
}

#[test]
fn a_replica_that_returns_to_a_running_broker_gets_its_former_shard() {
    let mut cluster = Cluster::new(9, &[4, 4]);
    cluster.create("t", 8, 1);
    let earlier = cluster.replicas();
    cluster.reassign((earlier.keys()).map(|(node, id)| (*id, vec![NodeId(1 - node.0)])));
    cluster.create("u", 3, 1);
    cluster.reassign((earlier.keys()).map(|(node, id)| (*id, vec![*node])));
    let is_back = |(&(node, id), shard)| cluster.owner(node, id) == shard;
    assert!(
        earlier
            .iter()
            .map(|(key, shard)| (key, *shard))
            .all(is_back)
    );
}

#[test]
fn an_upgrade_moves_no_replica_of_a_running_broker_and_evens_it_at_its_next_start() {
    let mut cluster = Cluster::new(8, &[15, 15, 6]);
    cluster.create("old", 90, 3);
    cluster.start(0, 15);
    let earlier = cluster.replicas();
    for ((node, id), shard) in &earlier {
        let shard_count = cluster.image.nodes().broker(*node).unwrap().shard_count;
        assert_eq!(*shard, placement::owner_of(*id, shard_count));
    }
    assert!(crate::layout_version_of(&cluster.image.to_records()) <= 8);
    cluster.apply(&[NodeRecord::FeatureLevelFinalized(9).into()]);
    assert_eq!(cluster.replicas(), earlier);
    assert!(cluster.gaps(1)[0] > 1);
    (0..3).for_each(|node| cluster.start(node, 15));
    assert_eq!(cluster.gaps(1), [0, 0, 0]);
}

#[test]
fn a_snapshot_and_a_report_keep_the_shards() {
    for_random_clusters(|cluster, _, case| {
        cluster.start(9, 5);
        let moved = cluster.replicas().into_keys().step_by(5);
        cluster.reassign(moved.map(|(node, id)| (id, vec![NodeId(9), node])));
        let topic_id = cluster.image.topic("t0").unwrap().id.0.as_u128();
        cluster.apply(&[MetadataRecord::TopicDeleted { topic_id }]);
        let bytes = encode_records(&cluster.image.to_records());
        let records = decode_records(RECORD_LAYOUT_VERSION, &bytes).unwrap();
        assert!(
            MetadataImage::from_records(&records).unwrap() == cluster.image,
            "{case}"
        );
        let report = ShardReport::of(&cluster.image, NodeId(0)).unwrap();
        assert_eq!(ShardReport::decode(&report.encode()), Some(report));
    });
}

#[test]
fn a_malformed_report_is_refused() {
    for text in ["", "0", "2\nt", "2\nt 0", "2\nt 0:2", "2\nt x:1"] {
        assert_eq!(ShardReport::decode(text), None, "{text:?}");
    }
}

/// The nodes of a cluster must derive the same tables, whatever their releases. If this test fails, tie the new rule to a new cluster level.
#[test]
fn the_rules_of_level_9_are_pinned() {
    let mut cluster = Cluster::new(9, &[7, 7, 7, 4]);
    for number in 0..12u8 {
        let list = |index: i32| {
            [0, 1, 2].map(|step| NodeId((index + step * i32::from(1 + number % 2 * 2)) % 4))
        };
        let partitions = (0..1 + i32::from(number).pow(2) % 31).map(list);
        let partitions = partitions.map(|replicas| (&Partition::new(replicas.into())).into());
        let name = if number == 5 {
            OFFSETS_TOPIC.into()
        } else {
            format!("t{number}")
        };
        cluster.apply(&[MetadataRecord::TopicCreated {
            topic_id: number.into(),
            name,
            partitions: partitions.collect(),
            settings: Vec::new(),
        }]);
        if number > 7 {
            cluster.start(i32::from(number % 3), 15);
        }
    }
    let records: Vec<_> = cluster.image.shard_tables().to_records().collect();
    assert_eq!(crc32fast::hash(&encode_records(&records)), 2_022_203_060);
}
