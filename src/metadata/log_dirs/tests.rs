use super::*;
use crate::{
    ClusterId, IsrChange, LogEnd, PartitionRequest, Registration, RequestedChange, decode_records,
    encode_records, layout_version_of,
};
use corelog_base::model::{BrokerEpoch, LeaderEpoch, Offset, PartitionIndex, TopicId};

const FIRST: TopicPartition = partition(0);
const SECOND: TopicPartition = partition(1);

const fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(index),
    }
}

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// The directories `/a` and `/b`, each with whether it is offline and whether the properties file cordons it.
fn report(node: i32, states: [(bool, bool); 2], offline: &[TopicPartition]) -> LogDirReport {
    let directory = |(path, (is_offline, is_cordoned_in_file)): (&str, _)| ReportedLogDir {
        path: path.into(),
        is_offline,
        is_cordoned_in_file,
    };
    let directories = ["/a", "/b"].into_iter().zip(states).map(directory);
    LogDirReport {
        node: NodeId(node),
        directories: directories.collect(),
        offline_replicas: offline.into(),
    }
}

/// Brokers 1 to 3, and two partitions with the same replicas.
struct Cluster(MetadataImage);

impl Cluster {
    fn new(replicas: &[i32]) -> Self {
        let mut cluster = Self(MetadataImage::new(ClusterId::from_bits(1)));
        for node in ids(&[1, 2, 3]) {
            let broker = Registration::example(node, None);
            cluster.apply([NodeRecord::BrokerRegistered(broker).into()]);
        }
        cluster.apply([MetadataRecord::TopicCreated {
            topic_id: 0,
            name: "t".into(),
            partitions: vec![(&Partition::new(ids(replicas))).into(); 2],
            settings: Vec::new(),
        }]);
        cluster
    }

    /// Applies `records`, and checks that a metadata snapshot of the resulting image rebuilds the same image.
    fn apply(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        self.0 = self.0.apply(&Vec::from_iter(records)).unwrap();
        let snapshot = self.0.to_records();
        let decoded = decode_records(layout_version_of(&snapshot), &encode_records(&snapshot));
        assert_eq!(
            MetadataImage::from_records(&decoded.unwrap()).unwrap(),
            self.0
        );
    }

    fn report(&mut self, report: &LogDirReport) {
        self.apply([report.grant(self.0.nodes()).unwrap()]);
        assert!(!report.is_due(self.0.nodes()));
    }

    fn set_offline(&mut self, node: i32, offline: &[TopicPartition]) {
        let states = [(false, false), (!offline.is_empty(), false)];
        self.report(&report(node, states, offline));
    }

    fn set_fenced(&mut self, node: i32, is_fenced: bool) {
        let (node, epoch) = (NodeId(node), BrokerEpoch(1));
        let record = NodeRecord::FencingChanged {
            node,
            epoch,
            is_fenced,
        };
        self.apply([record.into()]);
    }

    fn ask(&mut self, from: i32, change: RequestedChange) {
        let partition_request = PartitionRequest {
            partition: FIRST,
            from: NodeId(from),
            broker_epoch: BrokerEpoch(1),
            leader_epoch: self.state().leader_epoch,
            change,
        };
        let after = partition_request
            .grant(self.state(), self.0.nodes())
            .unwrap();
        self.apply(MetadataRecord::setting(FIRST, &after));
    }

    fn change_isr(&mut self, joining: &[i32], leaving: &[i32]) {
        let joining = ids(joining).into_iter().map(|node| (node, BrokerEpoch(1)));
        let change = IsrChange {
            partition_epoch: self.state().partition_epoch,
            joining: joining.collect(),
            leaving: ids(leaving),
            min_in_sync_count: 1,
        };
        self.ask(self.leader().unwrap(), RequestedChange::ChangeIsr(change));
    }

    fn stand(&mut self, from: i32, offset: i64) {
        let (epoch, offset) = (LeaderEpoch::FIRST, Offset(offset));
        self.ask(
            from,
            RequestedChange::ReportLogEnd(LogEnd { epoch, offset }),
        );
    }

    fn cordon(&mut self, value: Option<&str>) {
        let settings = value.map(|value| (CORDONED_LOG_DIRS.into(), value.into()));
        self.apply([MetadataRecord::BrokerSettingsReplaced {
            node_id: Some(1),
            settings: Vec::from_iter(settings),
        }]);
    }

    fn state(&self) -> &Partition {
        self.0.partition(FIRST).unwrap()
    }

    fn leader(&self) -> Option<i32> {
        self.state().leader.map(|node| node.0)
    }
}

#[test]
fn an_offline_replica_leaves_the_isr_and_its_brokers_other_partitions_do_not_change() {
    for (offline, leader) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        let before = cluster.state().clone();
        cluster.set_offline(offline, &[FIRST, partition(7)]);
        assert_eq!(cluster.state().isr, ids(&[leader, 3]));
        assert_eq!(cluster.state().last_known, ids(&[offline]));
        assert_eq!(cluster.leader(), Some(leader));
        assert!(cluster.state().leader_epoch > before.leader_epoch);
        assert_eq!(cluster.0.partition(SECOND), Some(&before));
    }
}

#[test]
fn an_offline_replica_joins_the_isr_only_after_it_is_back() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.set_offline(2, &[FIRST]);
    cluster.change_isr(&[2], &[]);
    assert_eq!(cluster.state().isr, ids(&[1]));
    cluster.set_offline(2, &[]);
    cluster.change_isr(&[2], &[]);
    assert_eq!(cluster.state().isr, ids(&[1, 2]));
}

#[test]
fn an_only_replica_does_not_lead_while_it_is_offline_even_after_a_restart() {
    let mut cluster = Cluster::new(&[1]);
    cluster.set_offline(1, &[FIRST]);
    assert_eq!(cluster.leader(), None);
    let restarted = Registration {
        is_fenced: true,
        ..Registration::example(NodeId(1), None)
    };
    cluster.apply([NodeRecord::BrokerRegistered(restarted).into()]);
    cluster.set_fenced(1, false);
    assert_eq!(cluster.leader(), None);
    assert!(cluster.0.partition(SECOND).unwrap().leader.is_some());
    cluster.set_offline(1, &[]);
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn an_eligible_replica_that_is_offline_is_not_elected_when_its_broker_returns() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.set_fenced(1, true);
    cluster.set_fenced(2, true);
    cluster.set_offline(1, &[FIRST]);
    cluster.set_fenced(1, false);
    assert_eq!(cluster.leader(), None);
    cluster.set_fenced(2, false);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn the_last_in_sync_replica_is_awaited_and_leads_again_when_it_is_back() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.change_isr(&[], &[2]);
    cluster.set_offline(1, &[FIRST]);
    cluster.stand(2, 5);
    assert_eq!(cluster.leader(), None);
    cluster.set_offline(1, &[]);
    cluster.stand(1, 9);
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn an_unclean_election_passes_over_an_offline_replica_with_the_longest_log() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.change_isr(&[], &[2, 3]);
    cluster.set_offline(1, &[FIRST]);
    cluster.stand(2, 9);
    cluster.stand(3, 5);
    cluster.set_offline(2, &[FIRST]);
    cluster.ask(3, RequestedChange::ElectUnclean);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_broker_is_draining_if_all_its_online_directories_are_cordoned() {
    let (open, cordoned, offline) = ((false, false), (false, true), (true, false));
    for (states, dynamic, is_draining) in [
        ([open, open], None, false),
        ([open, open], Some("/a"), false),
        ([open, open], Some("/b/, /a"), true),
        ([open, open], Some("*"), true),
        ([open, open], Some("/removed"), false),
        ([open, offline], Some("/a"), true),
        ([open, offline], Some("/b"), false),
        ([offline, offline], None, false),
        ([cordoned, open], None, false),
        ([cordoned, cordoned], None, true),
        ([cordoned, cordoned], Some(""), false),
        ([cordoned, open], Some("/b"), false),
    ] {
        let mut cluster = Cluster::new(&[1]);
        cluster.report(&report(1, states, &[]));
        cluster.cordon(dynamic);
        let found = cluster.0.is_draining(NodeId(1));
        assert_eq!(found, is_draining, "{states:?} {dynamic:?}");
    }
}

#[test]
fn a_report_ends_with_an_empty_report_or_with_its_broker() {
    let mut cluster = Cluster::new(&[3]);
    assert!(!LogDirReport::empty(NodeId(1)).is_due(cluster.0.nodes()));
    cluster.set_offline(1, &[]);
    cluster.set_offline(2, &[]);
    cluster.report(&LogDirReport::empty(NodeId(1)));
    cluster.apply([NodeRecord::NodeRemoved(NodeId(2)).into()]);
    assert_eq!(cluster.0.nodes().log_dir_reports().count(), 0);
    assert!(!report(2, Default::default(), &[]).is_due(cluster.0.nodes()));
}
