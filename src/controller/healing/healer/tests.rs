use super::*;
use corelog_base::config::CORDONED_LOG_DIRS;
use corelog_base::model::BrokerEpoch;
use corelog_metadata::{
    BrokerFault, ClusterId, Ending, LogDirReport, MetadataRecord, NodeRecord, Registration,
    ReportedLogDir,
};

const DELAY_S: u64 = 60;
const PARTITION_BYTES: u64 = 10;

/// A healer, and a simulated cluster that sends it disk reports and starts its moves.
struct World {
    healer: Healer,
    image: MetadataImage,
    config: HealingConfig,
    now: Monotonic,
    /// The bytes in use on each disk of 1,000 bytes. `None`: the brokers do not report.
    used_bytes: Option<u64>,
}

impl World {
    /// Brokers 1 to `broker_count`, and 12 partitions placed round-robin on the first `used_count` brokers.
    fn new(broker_count: i32, used_count: i32, replication_factor: i32) -> Self {
        let partition = |index: i32| {
            let replicas =
                (0..replication_factor).map(|step| NodeId((index + step) % used_count + 1));
            (&Partition::new(replicas.collect())).into()
        };
        let mut world = Self {
            healer: Healer::default(),
            image: MetadataImage::new(ClusterId::from_bits(1)),
            config: HealingConfig {
                is_enabled: true,
                delay: Duration::from_secs(DELAY_S),
                down_brokers_max: 1,
                moves_max: 4,
                disk_usage_max: 0.8,
            },
            now: Monotonic::ZERO,
            used_bytes: Some(0),
        };
        for id in 1..=broker_count {
            world.apply(NodeRecord::BrokerRegistered(Registration::example(
                NodeId(id),
                None,
            )));
        }
        world.apply(MetadataRecord::TopicCreated {
            name: "t".into(),
            topic_id: 1,
            partitions: (0..12).map(partition).collect(),
            settings: Vec::new(),
        });
        world
    }

    fn apply(&mut self, record: impl Into<MetadataRecord>) {
        self.image = self.image.apply(&[record.into()]).unwrap();
    }

    fn set_fenced(&mut self, id: i32, is_fenced: bool) {
        let (node, epoch) = (NodeId(id), BrokerEpoch(1));
        self.apply(NodeRecord::FencingChanged {
            node,
            epoch,
            is_fenced,
        });
    }

    fn set_offline(&mut self, id: i32, indexes: &[i32]) {
        let all = partitions(&self.image).map(|(id, _)| id);
        let offline = all.filter(|id| indexes.contains(&id.partition.0));
        let directory = |(path, is_offline): (&str, _)| ReportedLogDir {
            path: path.into(),
            is_offline,
            is_cordoned_in_file: false,
        };
        self.apply(NodeRecord::LogDirsReported(Box::new(LogDirReport {
            node: NodeId(id),
            directories: [("/a", false), ("/b", true)].map(directory).into(),
            offline_replicas: offline.collect(),
        })));
    }

    fn set(&mut self, id: TopicPartition, partition: &Partition) {
        for record in MetadataRecord::setting(id, partition) {
            self.apply(record);
        }
    }

    fn reassign(&mut self, index: usize, target: &[NodeId]) {
        let (id, before) = partitions(&self.image).nth(index).unwrap();
        let after = before.reassigned(target, 1, self.image.nodes()).unwrap();
        self.set(id, &after);
    }

    /// Advances time by `seconds`, and returns the number of moves that the healer started. No move completes.
    fn pass(&mut self, seconds: u64) -> usize {
        let mut started_count = 0;
        for _ in 0..seconds {
            for planned in self.healer.advance(&self.image, &self.config, self.now) {
                self.reassign(planned.partition.0 as usize, &planned.target.unwrap());
                started_count += 1;
            }
            for node in self.healer.take_questions() {
                let sizes = partitions(&self.image).map(|(id, _)| (id, PARTITION_BYTES));
                let is_sound = self.image.nodes().fault(node).is_none();
                if let Some(used_bytes) = self.used_bytes.filter(|_| is_sound) {
                    let report = DiskReport::new(1000, used_bytes, sizes.collect());
                    self.healer.on_report(node, report, self.now);
                }
            }
            self.now = self.now + Duration::from_secs(1);
        }
        started_count
    }

    /// Completes the moves whose targets are all running.
    fn complete_moves(&mut self) {
        let image = self.image.clone();
        for (id, partition) in
            partitions(&image).filter(|(_, partition)| partition.is_reassigning())
        {
            let target = partition.target_replicas();
            if target.iter().all(|node| image.nodes().serves(*node)) {
                self.set(id, &Partition::new(target.to_vec()));
            }
        }
    }

    /// Runs 20 one-second rounds in which moves start and complete. Returns the number of moves started.
    fn heal(&mut self) -> usize {
        let round = |_| {
            self.complete_moves();
            self.pass(1)
        };
        (0..20).map(round).sum()
    }

    fn replica_count(&self, id: i32) -> usize {
        let held = partitions(&self.image)
            .filter(|(_, partition)| partition.replicas.contains(&NodeId(id)));
        held.count()
    }

    fn state(&self) -> HealingState {
        self.healer.state()
    }
}

#[test]
fn the_replicas_of_a_lost_broker_are_replaced_after_the_delay_a_few_at_a_time() {
    let mut world = World::new(4, 4, 3);
    world.set_fenced(1, true);
    assert_eq!(
        (world.pass(DELAY_S), world.state()),
        (0, HealingState::Waiting(NodeId(1)))
    );
    assert_eq!(
        (world.pass(30), world.state()),
        (4, HealingState::Repairing(NodeId(1)))
    );
    assert_eq!((world.heal(), world.state()), (5, HealingState::Idle));
    assert_eq!(
        [1, 2, 3, 4].map(|id| world.replica_count(id)),
        [0, 12, 12, 12]
    );
}

#[test]
fn nothing_moves_while_self_healing_is_off() {
    let mut world = World::new(4, 4, 3);
    world.set_fenced(1, true);
    world.config.is_enabled = false;
    assert_eq!(
        (world.pass(2 * DELAY_S), world.state()),
        (0, HealingState::Off)
    );
    world.config.is_enabled = true;
    assert_eq!(world.pass(5), 4, "the time while it was off counts");
}

#[test]
fn a_broker_that_returns_or_registers_again_restarts_the_delay() {
    let mut world = World::new(4, 4, 3);
    for is_fenced in [true, false, true] {
        world.set_fenced(1, is_fenced);
        assert_eq!(world.pass(DELAY_S - 1), 0);
    }
    world.apply(NodeRecord::BrokerRegistered(Registration {
        epoch: BrokerEpoch(2),
        is_fenced: true,
        ..Registration::example(NodeId(1), None)
    }));
    assert_eq!(world.pass(DELAY_S - 1), 0);
}

#[test]
fn healing_stops_while_too_many_brokers_are_down() {
    let mut world = World::new(5, 5, 3);
    world.set_fenced(1, true);
    world.set_fenced(2, true);
    assert_eq!(world.pass(2 * DELAY_S), 0);
    assert_eq!(
        world.state(),
        HealingState::Stopped(Stop::TooManyBrokersDown(2))
    );
    world.set_fenced(2, false);
    assert_eq!(world.pass(5), 4);
}

#[test]
fn healing_stops_before_a_disk_fills_and_counts_the_moves_in_progress() {
    let mut world = World::new(4, 3, 3);
    world.set_fenced(1, true);
    world.used_bytes = Some(800 - 2 * PARTITION_BYTES);
    assert_eq!(world.pass(2 * DELAY_S), 2);
    world.used_bytes = Some(800);
    world.pass(2);
    assert_eq!(
        (world.heal(), world.state()),
        (0, HealingState::Stopped(Stop::DiskFull))
    );
    world.used_bytes = Some(0);
    assert_eq!((world.heal(), world.replica_count(1)), (10, 0));
}

#[test]
fn nothing_moves_without_disk_reports() {
    let mut world = World::new(4, 4, 3);
    world.set_fenced(1, true);
    world.used_bytes = None;
    assert_eq!(world.pass(2 * DELAY_S), 0);
    assert_eq!(
        world.state(),
        HealingState::Stopped(Stop::NoDiskReport(NodeId(2)))
    );
}

#[test]
fn a_draining_broker_is_no_target() {
    let mut world = World::new(4, 3, 3);
    world.apply(MetadataRecord::BrokerSettingsReplaced {
        node_id: Some(4),
        settings: vec![(CORDONED_LOG_DIRS.into(), "*".into())],
    });
    assert_eq!(
        (world.pass(2 * DELAY_S), world.state()),
        (0, HealingState::Idle)
    );
    world.set_fenced(1, true);
    assert_eq!(world.pass(2 * DELAY_S), 0);
    assert_eq!(world.state(), HealingState::Stopped(Stop::TooFewBrokers));
}

#[test]
fn a_partition_without_a_leader_cannot_be_healed() {
    let mut world = World::new(3, 3, 1);
    world.set_fenced(1, true);
    assert_eq!(
        (world.pass(2 * DELAY_S), world.state()),
        (0, HealingState::Stopped(Stop::NoLeader))
    );
}

#[test]
fn partitions_with_a_read_only_leader_do_not_hold_up_other_repairs() {
    let mut world = World::new(4, 4, 2);
    world.config.moves_max = 3;
    world.set_fenced(1, true);
    assert_eq!(world.pass(2 * DELAY_S), 3);
    world.set_fenced(2, true);
    world.apply(NodeRecord::BrokerRegistered(Registration {
        ending: Ending::Killed,
        served_epoch: BrokerEpoch(0),
        is_fenced: true,
        ..Registration::example(NodeId(2), None)
    }));
    world.set_fenced(2, false);
    world.pass(2 * DELAY_S);
    let with_lost =
        || partitions(&world.image).filter(|(_, state)| state.replicas.contains(&NodeId(1)));
    let writable = with_lost().filter(|(_, state)| !state.has_unverified_leader());
    let are_moving = Vec::from_iter(writable.map(|(_, state)| state.is_reassigning()));
    assert_eq!((with_lost().count(), are_moving), (6, vec![true; 3]));
}

#[test]
fn the_replicas_of_an_unregistered_broker_are_replaced() {
    let mut world = World::new(4, 4, 3);
    world.apply(NodeRecord::NodeRemoved(NodeId(1)));
    assert_eq!(
        (world.pass(DELAY_S), world.heal(), world.replica_count(1)),
        (0, 9, 0)
    );
}

#[test]
fn a_move_to_a_lost_broker_gets_another_target() {
    let mut world = World::new(4, 3, 2);
    world.reassign(0, &[NodeId(1), NodeId(4)]);
    world.set_fenced(4, true);
    world.pass(DELAY_S);
    assert_eq!(
        (world.heal(), world.replica_count(4), world.state()),
        (1, 0, HealingState::Idle)
    );
}

#[test]
fn the_next_controller_counts_the_repairs_in_progress() {
    let mut world = World::new(4, 4, 3);
    world.set_fenced(1, true);
    assert_eq!(world.pass(2 * DELAY_S), 4);
    world.healer = Healer::default();
    assert_eq!((world.pass(2 * DELAY_S), world.heal()), (0, 5));
}

#[test]
fn a_new_broker_gets_its_share_once_and_after_the_operators_moves() {
    let mut world = World::new(4, 3, 3);
    assert_eq!(world.pass(DELAY_S), 0);
    world.reassign(0, &[1, 2, 4].map(NodeId));
    assert_eq!(world.pass(DELAY_S), 0);
    world.complete_moves();
    assert_eq!(
        (world.pass(5), world.state()),
        (4, HealingState::Spreading(NodeId(4)))
    );
    assert_eq!((world.heal(), world.state()), (4, HealingState::Idle));
    assert_eq!([1, 2, 3, 4].map(|id| world.replica_count(id)), [9; 4]);
    // An operator takes the replicas away again.
    for (id, _) in partitions(&world.image.clone()) {
        world.set(id, &Partition::new([1, 2, 3].map(NodeId).to_vec()));
    }
    assert_eq!(world.pass(2 * DELAY_S), 0);
}

#[test]
fn an_unfenced_broker_with_an_offline_disk_is_replaced_and_is_no_target() {
    let mut world = World::new(5, 4, 3);
    for node in [1, 5].map(NodeId) {
        let fault = Some(BrokerFault::DiskOffline);
        world.apply(NodeRecord::FaultChanged { node, fault });
    }
    // An offline broker gives up its leaderships.
    let image = world.image.clone();
    for (id, before) in partitions(&image).filter(|(_, state)| state.leader == Some(NodeId(1))) {
        let successor = before.replicas[1];
        world.set(
            id,
            &before.changed(|state| state.set_leader(Some(successor))),
        );
    }
    assert_eq!((world.pass(DELAY_S), world.heal()), (0, 9));
    assert_eq!([1, 5].map(|id| world.replica_count(id)), [0, 0]);
}

#[test]
fn moves_from_a_faulty_leader_do_not_use_up_the_limit_of_other_repairs() {
    let mut world = World::new(4, 4, 3);
    let (node, fault) = (NodeId(1), Some(BrokerFault::DiskOffline));
    world.apply(NodeRecord::FaultChanged { node, fault });
    for index in [0, 4, 8] {
        world.reassign(index, &[2, 3, 4].map(NodeId));
    }
    assert_eq!(world.pass(DELAY_S + 10), world.config.moves_max);
}

#[test]
fn the_registrations_of_a_broker_in_a_crash_loop_do_not_restart_the_delay() {
    let mut world = World::new(4, 4, 3);
    let (node, fault) = (NodeId(1), Some(BrokerFault::CrashLoop));
    world.apply(NodeRecord::FaultChanged { node, fault });
    for epoch in 2..DELAY_S {
        world.apply(NodeRecord::BrokerRegistered(Registration {
            epoch: BrokerEpoch(epoch),
            is_fenced: epoch % 2 == 0,
            ..Registration::example(node, None)
        }));
        world.pass(2);
        world.complete_moves();
    }
    assert_eq!(world.replica_count(1), 0);
}

#[test]
fn only_the_offline_replicas_of_a_broker_are_replaced_each_after_its_own_delay() {
    let mut world = World::new(4, 4, 3);
    // Let the delay for new brokers pass first. Otherwise broker 1 would count as new after the repair, and get replicas again.
    assert_eq!(world.pass(2 * DELAY_S), 0);
    world.set_offline(1, &[0, 2]);
    assert_eq!(world.pass(DELAY_S), 0);
    assert_eq!(world.state(), HealingState::Waiting(NodeId(1)));
    world.set_offline(1, &[0, 2, 3]);
    assert_eq!((world.heal(), world.replica_count(1)), (2, 7));
    assert_eq!(
        (world.pass(DELAY_S) + world.heal(), world.replica_count(1)),
        (1, 6)
    );
    for (id, partition) in partitions(&world.image) {
        assert_eq!(partition.replicas.len(), 3);
        assert!(
            !(partition.replicas.iter())
                .any(|node| world.image.nodes().is_replica_offline(*node, id))
        );
    }
}

#[test]
fn an_offline_replica_that_returns_in_time_or_has_no_other_broker_stays() {
    let mut world = World::new(3, 3, 3);
    world.set_offline(1, &[0]);
    world.pass(DELAY_S - 1);
    world.set_offline(1, &[]);
    assert_eq!(
        (world.pass(DELAY_S), world.state()),
        (0, HealingState::Idle)
    );
    world.set_offline(1, &[0]);
    assert_eq!(world.pass(2 * DELAY_S), 0);
    assert_eq!(world.state(), HealingState::Stopped(Stop::TooFewBrokers));
}
