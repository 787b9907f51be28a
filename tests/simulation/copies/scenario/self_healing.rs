//! A broker is lost while self-healing is on, and returns later. The rules of `disks` and `move_rules` apply to the controller's moves too.

use corelog_base::model::NodeId;
use corelog_io::planted::Planted;
use corelog_metadata::Partition;
use rand::RngExt;

use super::{HARMLESS_FAULT_KIND_COUNT, Scenario};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::admin::insist_on_config;

/// Half of the seeds that reassign partitions, if no fault is planted.
pub fn is_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 3 == 1
}

impl Scenario {
    pub(super) fn lose_broker_with_self_healing(&mut self) -> Option<()> {
        self.settle_stalls()?;
        self.configure("self.healing.delay.ms", "1000")?;
        // Earlier faults can amount to a crash loop, and self-healing stops while two brokers are down or faulty.
        let load = self.load.clone();
        self.stage
            .expect("no broker counts as faulty", RECOVERS_WITHIN_MS, |_| {
                let image = load.image();
                let mut brokers = image.nodes().brokers();
                brokers.all(|broker| image.nodes().fault(broker.node).is_none())
            })?;
        self.configure("self.healing.moves.max", "2")?;
        // A replica that restarts while its only peer is lost is not copied before this wait ends. No disk loses records here.
        self.configure("unclean.recovery.timeout.ms", "3000")?;
        self.configure("self.healing.enable", "true")?;
        let brokers = self.stage.first_broker..self.stage.machines.len();
        let lost = self.stage.rng.random_range(brokers.clone());
        self.stage
            .world
            .trace_line(format_args!("node {lost} is lost"));
        self.stage.kill(lost);
        if self.stage.rng.random_bool(0.5) {
            // The active controller, a source or a target restarts during the repair.
            self.stage.pause(4_000)?;
            let other = self.stage.rng.random_range(0..self.stage.machines.len());
            if other != lost {
                self.stage.kill(other);
                self.stage.start(other);
            }
        }
        let is_healed = |partition: &Partition| {
            !partition.replicas.contains(&NodeId(lost as i32))
                || partition.replication_factor() == brokers.len()
                || partition.replication_factor() == 1
        };
        self.stage.expect(
            "the lost broker's replicas are replaced",
            RECOVERS_WITHIN_MS,
            |stage| {
                let others = (0..stage.machines.len()).filter(|at| *at != lost);
                others.for_each(|at| stage.start(at));
                load.image()
                    .topics()
                    .flat_map(|topic| &topic.partitions)
                    .all(is_healed)
            },
        )?;
        // The broker returns as a new broker, and a fault hits the moves towards it.
        self.stage.start(lost);
        // The moves start after the delay, the next check and a disk report.
        self.stage.run_for(2_500)?;
        self.stage.pause(1_500)?;
        self.inject_fault_among(HARMLESS_FAULT_KIND_COUNT)?;
        self.stage.pause(2_500)?;
        self.heal()?;
        self.configure("self.healing.enable", "false")?;
        self.configure("unclean.recovery.timeout.ms", "300000")?;
        self.settle()
    }

    fn configure(&mut self, name: &'static str, value: &'static str) -> Option<()> {
        let request =
            self.spawn(move |load| async move { insist_on_config(&load, None, name, value).await });
        self.finish("a config is set", vec![request])
    }
}
