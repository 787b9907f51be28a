use crate::{
    ClusterId, ClusterLevel, Ending, IsrChange, LogEnd, Loss, MetadataImage, MetadataRecord,
    NodeRecord, Partition, PartitionRequest, Registration, RequestedChange, decode_records,
    encode_records, layout_version_of,
};
use corelog_base::model::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition,
};

const ID: TopicPartition = TopicPartition {
    topic: TopicId::ZERO,
    partition: PartitionIndex(0),
};

/// Brokers 1 to 3 and one partition.
struct Cluster(MetadataImage);

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

impl Cluster {
    fn new(replicas: &[i32]) -> Self {
        Self::at_level(ClusterLevel::DiskFaults, replicas)
    }

    fn at_level(level: ClusterLevel, replicas: &[i32]) -> Self {
        let mut cluster = Self(MetadataImage::new(ClusterId::from_bits(1)));
        cluster.apply(NodeRecord::FeatureLevelFinalized(level.number()));
        for node in ids(&[1, 2, 3]) {
            let broker = Registration::example(node, None);
            cluster.apply(NodeRecord::BrokerRegistered(broker));
        }
        cluster.apply(MetadataRecord::TopicCreated {
            topic_id: 0,
            name: "t".into(),
            partitions: vec![(&Partition::new(ids(replicas))).into()],
            settings: Vec::new(),
        });
        cluster
    }

    /// Applies `records`, and checks that a metadata snapshot of the result rebuilds the same image and is allowed at the cluster level.
    fn apply_all(&mut self, records: &[MetadataRecord]) {
        self.0 = self.0.apply(records).unwrap();
        let snapshot = self.0.to_records();
        let layout = layout_version_of(&snapshot);
        assert!(layout <= self.0.level().layout_version());
        let decoded = decode_records(layout, &encode_records(&snapshot)).unwrap();
        assert_eq!(MetadataImage::from_records(&decoded).unwrap(), self.0);
    }

    fn apply(&mut self, record: impl Into<MetadataRecord>) {
        self.apply_all(&[record.into()]);
    }

    fn set(&mut self, state: &Partition) {
        self.apply_all(&Vec::from_iter(MetadataRecord::setting(ID, state)));
    }

    fn state(&self) -> &Partition {
        self.0.partition(ID).unwrap()
    }

    fn broker(&self, node: i32) -> Registration {
        self.0.nodes().broker(NodeId(node)).unwrap().clone()
    }

    fn set_fenced(&mut self, nodes: &[i32], is_fenced: bool) {
        for &node in nodes {
            self.apply(NodeRecord::FencingChanged {
                node: NodeId(node),
                epoch: self.broker(node).epoch,
                is_fenced,
            });
        }
    }

    fn restart(&mut self, node: i32, ending: Ending) {
        let before = self.broker(node);
        self.apply(NodeRecord::BrokerRegistered(Registration {
            epoch: BrokerEpoch(before.epoch.0 + 1),
            ending,
            is_fenced: true,
            ..before
        }));
        self.set_fenced(&[node], false);
    }

    /// Sends a partition request from `node`, and returns whether it is granted.
    fn ask(&mut self, node: i32, change: RequestedChange) -> bool {
        let partition_request = PartitionRequest {
            partition: ID,
            from: NodeId(node),
            broker_epoch: self.broker(node).epoch,
            leader_epoch: self.state().leader_epoch,
            change,
        };
        let granted = partition_request.grant(self.state(), self.0.nodes());
        granted.map(|state| self.set(&state)).is_some()
    }

    fn report(&mut self, node: i32, offset: i64) {
        let (epoch, offset) = (LeaderEpoch::FIRST, Offset(offset));
        assert!(self.ask(
            node,
            RequestedChange::ReportLogEnd(LogEnd { epoch, offset })
        ));
    }

    fn change_isr(&mut self, joining: &[i32], min_in_sync_count: usize) -> bool {
        let with_epoch = |&node| (NodeId(node), self.broker(node).epoch);
        let change = IsrChange {
            partition_epoch: self.state().partition_epoch,
            joining: joining.iter().map(with_epoch).collect(),
            leaving: Vec::new(),
            min_in_sync_count,
        };
        self.ask(
            self.state().leader.unwrap().0,
            RequestedChange::ChangeIsr(change),
        )
    }

    #[track_caller]
    fn expect(&self, leader: i32, awaited: &[i32]) {
        let state = self.state();
        assert_eq!(
            (state.leader, state.awaited_replicas()),
            (Some(NodeId(leader)), ids(awaited))
        );
        assert_eq!(state.has_unverified_leader(), !awaited.is_empty());
    }
}

/// All brokers were killed, and broker 1 has returned.
fn after_kill_of_all(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::new(replicas);
    cluster.set_fenced(&[1, 2, 3], true);
    cluster.restart(1, Ending::Killed);
    cluster
}

#[test]
fn after_a_kill_of_all_the_longer_of_two_logs_leads_in_a_new_epoch() {
    for (ending, offset, winner) in [
        (Ending::Killed, 21, 2),
        (Ending::Killed, 2, 1),
        (Ending::Killed, 1, 1),
        (Ending::PowerLost, 21, 2),
    ] {
        let mut cluster = after_kill_of_all(&[1, 2, 3]);
        cluster.report(1, 2);
        cluster.restart(2, ending);
        cluster.expect(1, &[2, 3]);
        let epoch = cluster.state().leader_epoch;
        cluster.report(2, offset);
        cluster.expect(winner, &[]);
        assert!(cluster.state().leader_epoch > epoch);
        assert_eq!(cluster.state().isr, ids(&[winner]));
        assert_eq!(cluster.state().unclean_election_epoch(), None);
    }
}

#[test]
fn a_replica_that_kept_running_or_stopped_cleanly_leads_at_once() {
    let mut cluster = after_kill_of_all(&[1, 2, 3]);
    cluster.set_fenced(&[2], false);
    cluster.expect(2, &[]);

    let mut cluster = after_kill_of_all(&[1, 2, 3]);
    cluster.restart(3, Ending::Clean);
    cluster.expect(3, &[]);
}

#[test]
fn only_joining_the_isr_verifies_a_follower() {
    for has_joined in [false, true] {
        let mut cluster = Cluster::new(&[2, 1]);
        cluster.restart(1, Ending::Killed);
        if has_joined {
            assert!(cluster.change_isr(&[1], 2));
        }
        cluster.restart(1, Ending::Clean);
        cluster.set_fenced(&[2], true);
        cluster.expect(1, if has_joined { &[] } else { &[2] });
    }
}

#[test]
fn nothing_waits_without_a_second_log_or_below_the_level() {
    after_kill_of_all(&[1]).expect(1, &[]);

    let mut cluster = after_kill_of_all(&[1, 2]);
    cluster.expect(1, &[2]);
    let epoch = cluster.state().leader_epoch;
    cluster.restart(2, Ending::NewDirectory);
    cluster.expect(1, &[]);
    assert!(cluster.state().leader_epoch > epoch);

    let mut cluster = Cluster::at_level(ClusterLevel::Security, &[1, 2, 3]);
    cluster.set_fenced(&[2, 3], true);
    assert!(cluster.change_isr(&[], 1));
    cluster.restart(1, Ending::Killed);
    cluster.expect(1, &[]);
}

#[test]
fn no_election_waits_for_a_fenced_replica_that_has_lost_its_log() {
    let mut cluster = after_kill_of_all(&[1, 2]);
    cluster.expect(1, &[2]);
    let epoch = cluster.state().leader_epoch;
    assert!(cluster.ask(2, RequestedChange::Withdraw(Loss::Everything)));
    cluster.expect(1, &[]);
    assert!(cluster.state().leader_epoch > epoch);

    let mut cluster = Cluster::new(&[1, 2]);
    cluster.set_fenced(&[1, 2], true);
    cluster.restart(1, Ending::PowerLost);
    assert!(cluster.ask(2, RequestedChange::Withdraw(Loss::Something)));
    cluster.report(1, 5);
    assert_eq!(cluster.state().leader, None);
    assert!(cluster.ask(2, RequestedChange::Withdraw(Loss::Everything)));
    cluster.expect(1, &[]);
}

#[test]
fn the_last_in_sync_replica_waits_for_the_replica_that_left_last() {
    for ending in [Ending::Killed, Ending::PowerLost] {
        for (offset, winner) in [(21, 3), (2, 1)] {
            let mut cluster = Cluster::new(&[2, 3, 1]);
            for node in [2, 3] {
                cluster.set_fenced(&[node], true);
                assert!(cluster.change_isr(&[], 1));
            }
            cluster.restart(1, ending);
            // Report the log end twice: a last-known replica becomes leader only with its first report, and the new epoch needs another.
            cluster.report(1, 2);
            cluster.report(1, 2);
            cluster.restart(2, Ending::Clean);
            cluster.report(2, 10);
            cluster.expect(1, &[3]);
            cluster.restart(3, Ending::Killed);
            cluster.report(3, offset);
            cluster.expect(winner, &[]);
        }
    }
}

#[test]
fn an_unverified_leader_changes_neither_the_isr_nor_the_replicas() {
    let mut cluster = after_kill_of_all(&[1, 2]);
    assert!(!cluster.change_isr(&[], 1));
    let shrunk = cluster.state().reassigned(&ids(&[1]), 1, cluster.0.nodes());
    cluster.set(&shrunk.unwrap());
    cluster.expect(1, &[2]);
    assert!(cluster.state().is_reassigning());
}

#[test]
fn ending_the_wait_elects_the_longest_running_log_and_is_remembered_until_all_are_in_sync() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.set_fenced(&[2], true);
    assert!(cluster.change_isr(&[], 2));
    cluster.set_fenced(&[3, 1], true);
    for (node, offset) in [(1, 2), (2, 10)] {
        cluster.restart(node, Ending::Killed);
        cluster.report(node, offset);
    }
    cluster.expect(1, &[3]);
    assert!(
        !cluster.ask(2, RequestedChange::ElectUnclean),
        "only the leader times the wait"
    );
    assert!(cluster.ask(1, RequestedChange::ElectUnclean));
    cluster.expect(2, &[]);
    let epoch = cluster.state().leader_epoch;
    assert!(cluster.change_isr(&[1], 2));
    assert_eq!(cluster.state().unclean_election_epoch(), Some(epoch));
    cluster.restart(3, Ending::Killed);
    assert!(cluster.change_isr(&[3], 2));
    assert_eq!(cluster.state().verification, Default::default());
}

#[test]
fn a_leader_below_the_log_start_or_the_compacted_end_is_elected_again_with_lower_bounds() {
    for raise in [
        RequestedChange::RaiseStart,
        RequestedChange::RaiseCompactedEnd,
    ] {
        let mut cluster = Cluster::new(&[1, 2]);
        assert!(cluster.ask(1, raise(Offset(5))));
        cluster.set_fenced(&[1, 2], true);
        cluster.restart(1, Ending::Killed);
        cluster.restart(2, Ending::NewDirectory);
        cluster.expect(1, &[]);
        cluster.report(1, 2);
        assert_eq!(cluster.state().leader, None);
        cluster.report(1, 2);
        cluster.expect(1, &[]);
        let state = cluster.state();
        assert_eq!(state.log_start.max(state.bounds.compacted_end()), Offset(2));
    }
}

#[test]
fn only_a_leader_below_the_log_start_yields_and_an_eligible_replica_keeps_that_offset() {
    // A lower level cannot store the deleted end that `RaiseStart` records.
    for level in ClusterLevel::all().filter(|level| *level >= ClusterLevel::DiskFaults) {
        let mut cluster = Cluster::at_level(level, &[1, 2]);
        assert!(cluster.ask(1, RequestedChange::RaiseStart(Offset(5))));
        for (node, offset) in [(1, Offset(5)), (2, Offset(2))] {
            let epoch = LeaderEpoch::FIRST;
            assert!(!cluster.ask(
                node,
                RequestedChange::ReportLogEnd(LogEnd { epoch, offset })
            ));
        }
        cluster.set_fenced(&[2], true);
        cluster.report(1, 2);
        cluster.report(1, 2);
        assert_eq!(cluster.state().leader, None);
        cluster.set_fenced(&[2], false);
        cluster.expect(2, &[]);
        assert_eq!(cluster.state().log_start, Offset(5));
    }
}

#[test]
fn an_empty_log_without_an_epoch_beats_only_a_log_that_ends_below_the_log_start() {
    for ending in [Ending::Killed, Ending::PowerLost] {
        for (other_end, winner) in [(2, 2), (5, 1), (7, 1)] {
            let mut cluster = Cluster::new(&[1, 2]);
            assert!(cluster.ask(1, RequestedChange::RaiseStart(Offset(5))));
            cluster.set_fenced(&[1, 2], true);
            cluster.restart(1, ending);
            cluster.restart(2, ending);
            cluster.report(1, other_end);
            let (epoch, offset) = (LeaderEpoch::UNKNOWN, Offset(5));
            assert!(cluster.ask(2, RequestedChange::ReportLogEnd(LogEnd { epoch, offset })));
            cluster.expect(winner, &[]);
            assert_eq!(cluster.state().log_start, Offset(5));
        }
    }
}
