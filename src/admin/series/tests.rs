//! Tests of the series, from samples to the text of the page.

use std::io::ErrorKind;
use std::net::TcpListener;

use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;
use uuid::Uuid;

use super::*;
use corelog_base::config::HostPort;
use corelog_base::metrics::{GroupOffset, GroupSample, LeaderSample, ReplicaSample, Traffic};
use corelog_base::model::{NodeId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_metadata::{
    ClusterId, MetadataImage, MetadataRecord, NodeRecord, Nodes, Partition, Registration,
};

/// Topics `a`, `b` and `c` have the ids 1 to 3. Partition 0 of each is on broker 1, and partition 1 on broker 2.
fn image() -> MetadataImage {
    let partitions = [1, 2].map(|node| Partition::new(vec![NodeId(node)]));
    let creation = |(topic_id, name): (u128, &str)| MetadataRecord::TopicCreated {
        topic_id,
        name: name.into(),
        partitions: partitions.iter().map(Into::into).collect(),
        settings: Vec::new(),
    };
    let records = [(3, "c"), (1, "a"), (2, "b")].map(creation);
    let empty = MetadataImage::new(ClusterId::from_bits(7));
    empty.apply(&records).unwrap()
}

fn id(topic: u128, index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(Uuid::from_u128(topic)),
        partition: PartitionIndex(index),
    }
}

/// The sample of a shard with one replica of 100 bytes. The replica is the leader if it has a high watermark.
fn hosting(partition: TopicPartition, high_watermark: Option<i64>) -> ShardSample {
    let traffic = Traffic {
        bytes_in: 100,
        records_in: 10,
        bytes_out: 30,
    };
    let leader = high_watermark.map(|offset| LeaderSample {
        log_start: Offset(2),
        high_watermark: Some(Offset(offset)),
        is_under_replicated: true,
        is_under_min_isr: false,
    });
    ShardSample {
        traffic: vec![(partition.topic, traffic)],
        replicas: vec![ReplicaSample {
            partition,
            size_bytes: 100,
            leader,
        }],
        ..ShardSample::default()
    }
}

fn coordinating(group: &str, commits: &[(TopicPartition, i64)]) -> ShardSample {
    let offsets = commits.iter().map(|&(id, offset)| {
        let committed = GroupOffset {
            offset: Offset(offset),
            finished_count: 0,
        };
        (id, committed)
    });
    ShardSample {
        groups: vec![GroupSample {
            id: group.into(),
            member_count: 2,
            is_share_group: false,
            subscribed: Vec::new(),
            blocking_members: Vec::new(),
            offsets: offsets.collect(),
        }],
        ..ShardSample::default()
    }
}

fn no_timestamps() -> Timestamps {
    Timestamps::new(&BrokerConfig::default())
}

/// The lines of the page, without comments.
fn page(samples: Vec<ShardSample>, series_max: usize) -> Vec<String> {
    let samples: Vec<_> = samples.into_iter().map(Arc::new).collect();
    let (image, families) = (image(), Families::default());
    families.set(
        TopicSeries::new(&image, &samples, true, series_max),
        GroupSelection::new(&image, &samples, &GroupActivity::default(), series_max)
            .into_series(&log_bounds::local(&samples), &no_timestamps()),
    );
    let viewer = Viewer::anonymous(BrokerConfig::default().authorizer);
    let mut registry = Registry::default();
    registry.register_collector(Box::new(families.visible_to(&viewer)));
    let mut page = String::new();
    prometheus_text::encode(&mut page, &registry).unwrap();
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

fn lines<'a>(page: &'a [String], prefix: &str) -> Vec<&'a str> {
    let lines = page.iter();
    lines.filter_map(|line| line.strip_prefix(prefix)).collect()
}

#[test]
fn a_topic_is_summed_over_the_shards_and_a_deleted_topic_is_absent() {
    let samples = vec![
        hosting(id(1, 0), Some(10)),
        hosting(id(1, 1), None),
        hosting(id(9, 0), Some(10)),
    ];
    assert_eq!(
        lines(&page(samples, 100), "corelog_topic_"),
        [
            r#"bytes_in_total{topic="a"} 200"#,
            r#"records_in_total{topic="a"} 20"#,
            r#"bytes_out_total{topic="a"} 60"#,
            r#"size_bytes{topic="a"} 100"#,
            r#"disk_bytes{topic="a"} 200"#,
            r#"partitions{topic="a"} 1"#,
            r#"under_replicated_partitions{topic="a"} 1"#,
            r#"under_min_isr_partitions{topic="a"} 0"#,
        ]
    );
}

#[test]
fn the_limit_keeps_the_first_topics_of_the_cluster_even_if_they_are_hosted_elsewhere() {
    let page = page(vec![hosting(id(3, 0), None), hosting(id(2, 0), None)], 26);
    assert_eq!(
        lines(&page, "corelog_topic_partitions"),
        [r#"{topic="b"} 0"#]
    );
    assert_eq!(
        lines(&page, "corelog_series_omitted"),
        [r#"{kind="topic"} 8"#, r#"{kind="group"} 0"#]
    );
}

#[test]
fn a_lag_with_an_unknown_end_offset_is_absent() {
    let commits = [
        (id(1, 0), 4),
        (id(1, 1), i64::MAX),
        (id(2, 0), 4),
        (id(2, 1), 4),
        (id(3, 0), -1),
        (id(9, 0), 4),
    ];
    let mut samples = vec![coordinating("g", &commits)];
    samples.extend([id(1, 0), id(1, 1), id(2, 0), id(3, 0)].map(|id| hosting(id, Some(10))));
    assert_eq!(
        lines(&page(samples, 100), "corelog_consumer_group_"),
        [
            r#"members{group="g"} 2"#,
            r#"lag_records{group="g",topic="a"} 6"#,
            "lags_unknown 1",
        ]
    );
}

#[test]
fn partitions_without_a_commit_count_and_those_that_a_share_group_never_fetched_are_unknown() {
    let subscribing = |group: &str, is_share_group| {
        let mut sample = coordinating(group, &[]);
        sample.groups[0].subscribed = vec![TopicName::new("a").unwrap()];
        sample.groups[0].is_share_group = is_share_group;
        sample
    };
    let mut samples = vec![
        coordinating("done", &[(id(1, 0), 10), (id(1, 1), 10)]),
        coordinating("partly", &[(id(1, 0), 10)]),
        subscribing("shared", true),
        subscribing("stuck", false),
    ];
    samples.extend([id(1, 0), id(1, 1)].map(|id| hosting(id, Some(10))));
    assert_eq!(
        lines(&page(samples, 100), "corelog_consumer_group_lag"),
        [
            r#"_records{group="done",topic="a"} 0"#,
            r#"_records{group="partly",topic="a"} 8"#,
            r#"_records{group="stuck",topic="a"} 16"#,
            r#"_seconds{group="done",topic="a"} 0"#,
            "s_unknown 1",
        ]
    );
}

#[test]
fn a_partition_that_is_added_to_a_share_groups_topic_counts_from_its_log_start() {
    let mut samples = vec![coordinating("shared", &[(id(1, 0), 7)])];
    samples[0].groups[0].is_share_group = true;
    samples.extend([id(1, 0), id(1, 1)].map(|id| hosting(id, Some(10))));
    assert_eq!(
        lines(&page(samples, 100), "corelog_consumer_group_lag_records"),
        [r#"{group="shared",topic="a"} 11"#]
    );
}

#[test]
fn a_group_that_does_not_fit_is_omitted_whole_and_hides_no_other() {
    let samples = vec![
        coordinating("z", &[]),
        coordinating("y", &[]),
        coordinating("x", &[(id(1, 0), 0), (id(2, 0), 0)]),
        coordinating("w", &[(id(1, 0), 0)]),
    ];
    let page = page(samples, 3);
    assert_eq!(
        lines(&page, "corelog_consumer_group_members"),
        [r#"{group="w"} 2"#, r#"{group="y"} 2"#]
    );
    assert_eq!(
        lines(&page, r#"corelog_series_omitted{kind="group"} "#),
        ["7"]
    );
}

#[test]
fn live_groups_come_before_stopped_ones_and_abandoned_groups_come_last() {
    let group = |name: &str, member_count: usize, offset: i64| {
        let mut sample = coordinating(name, &[(id(1, 0), offset)]);
        sample.groups[0].member_count = member_count;
        Arc::new(sample)
    };
    let before = [
        group("abandoned", 0, 1),
        group("stopped", 1, 1),
        group("unjoined", 0, 1),
    ];
    let now = [
        group("abandoned", 0, 1),
        group("stopped", 0, 1),
        group("unjoined", 0, 2),
        group("with-members", 1, 1),
    ];
    let mut activity = GroupActivity::default();
    activity.observe(&before);
    activity.observe(&now);
    let series = GroupSelection::new(&image(), &now, &activity, 6)
        .into_series(&log_bounds::local(&now), &no_timestamps());
    let labels = series.groups.iter().map(|group| group.label.as_str());
    assert_eq!(
        Vec::from_iter(labels),
        ["with-members", "unjoined", "stopped"]
    );
    assert_eq!(series.omitted_count, 6);
    activity.observe(&[]);
    assert_eq!(activity.last_active("stopped"), None);
}

#[test]
fn a_member_that_holds_up_a_rebalance_is_named_and_displaces_no_group() {
    let mut blocked = coordinating("a", &[]);
    blocked.groups[0].blocking_members = vec!["m1".into(), "m2".into()];
    let page = page(vec![blocked, coordinating("b", &[])], 3);
    assert_eq!(lines(&page, "corelog_consumer_group_members").len(), 2);
    assert_eq!(
        lines(&page, "corelog_consumer_group_rebalance_blocker"),
        [r#"{group="a",member="m1"} 1"#]
    );
}

#[test]
fn group_ids_are_escaped_and_long_ids_are_shortened_to_distinct_labels() {
    let long = "é".repeat(16_000);
    let ids = ["a\"b\\c\nd", &format!("{long}1"), &format!("{long}2")];
    let page = page(ids.map(|id| coordinating(id, &[])).into(), 100);
    let members = lines(&page, "corelog_consumer_group_members");
    assert_eq!(members.len(), 3);
    assert_eq!(members[0], r#"{group="a\"b\\c\nd"} 2"#);
    assert_ne!(members[1], members[2]);
    assert!(members.iter().all(|line| line.len() < 300));
}

#[test]
fn a_silent_leader_yields_no_offsets_and_this_broker_is_never_asked() {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let nodes = Nodes::example();
    let mut records = Vec::new();
    for (member, listener) in nodes.members().zip(&listeners) {
        let address = HostPort {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
        };
        let broker = Registration {
            listeners: vec![("PLAINTEXT".into(), address)],
            ..Registration::example(member.node, None)
        };
        records.push(MetadataRecord::Node(
            NodeRecord::MemberSet(member.clone()).into(),
        ));
        records.push(MetadataRecord::Node(
            NodeRecord::BrokerRegistered(broker).into(),
        ));
    }
    let image = Arc::new(image().apply(&records).unwrap());
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let ends = runtime.enable_time().build().unwrap().block_on(async {
        let deadline = Instant::now() + Duration::from_millis(20);
        let wanted = [id(1, 0), id(1, 1)].into();
        let mut leaders = Leaders::new(&BrokerConfig::default());
        log_bounds::remote(&mut leaders, &image, NodeId(1), wanted, deadline).await
    });
    assert!(ends.is_empty());
    let [own, silent] = listeners;
    silent.accept().unwrap();
    own.set_nonblocking(true).unwrap();
    assert_eq!(own.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}
