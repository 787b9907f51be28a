//! One seed of `--cluster`: a cluster, and the faults that hit its controllers.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_controller::ClusterView;
use corelog_io::planted::Planted;
use corelog_io::simulation::{DiskCopy, DiskFaults, NetworkFaults, Running};
use rand::RngExt;
use rand::seq::SliceRandom;

use super::client::{ClusterClients, Replacement};
use super::creation;
use super::health_audit::HealthAudit;
use super::security;
use super::stage::{RECOVERS_WITHIN_MS, Stage};
use super::upgrade::Upgrade;
use crate::scenario::Report;

pub(super) const CLOCK_DRIFT_PPM_MAX: i64 = 100_000;

struct Scenario {
    stage: Stage,
    clients: Rc<ClusterClients>,
    voter_change: Option<Running<()>>,
    /// The disk that was last removed, and the index of its machine.
    old_disk: Option<(usize, DiskCopy)>,
    /// Until then, a disk operation that began on a slow disk may still be in flight.
    may_stall_until: Duration,
}

pub fn run(seed: u64, keeps_trace: bool, planted: Option<Planted>) -> Report {
    let mut stage = Stage::new(seed, keeps_trace, planted, 2);
    let upgrade = Upgrade::prepare(seed, &mut stage);
    let clients = ClusterClients::new(
        stage.machines[stage.first_broker..]
            .iter()
            .map(|it| it.broker.address())
            .collect(),
    );
    let audited = clients.clone();
    stage.health_audit = HealthAudit::of(move |world, image| audited.check_disks(world, image));
    let mut scenario = Scenario {
        stage,
        clients,
        voter_change: None,
        old_disk: None,
        may_stall_until: Duration::ZERO,
    };
    let mut played = scenario.play(upgrade);
    if seed.is_multiple_of(3) {
        played = played.and_then(|()| security::check(&mut scenario.stage));
        played = played.and_then(|()| super::quotas::check(&mut scenario.stage));
    }
    scenario
        .stage
        .report(played, &scenario.clients.counts.borrow())
}

/// A step returns `None` if the simulation has failed.
impl Scenario {
    fn play(&mut self, mut upgrade: Option<Upgrade>) -> Option<()> {
        let clients = [0, 1, 2].map(|number| self.spawn(move |it| it.run(number)));
        let mut order: Vec<_> = (0..self.stage.machines.len()).collect();
        order.shuffle(&mut self.stage.rng);
        for at in order {
            self.stage.start(at);
            self.stage.pause(600)?;
        }
        for _ in 0..self.stage.rng.random_range(8..30) {
            self.inject_fault()?;
            if let Some(upgrade) = &mut upgrade {
                upgrade.advance(&mut self.stage);
                if self.stage.rng.random_bool(0.05) {
                    self.settle()?;
                    upgrade.change_healthy_cluster(&mut self.stage)?;
                    self.settle()?;
                }
            }
            self.stage.pause(3_000)?;
            for at in 0..self.stage.machines.len() {
                if self.stage.rng.random_bool(0.5) {
                    self.stage.start(at);
                }
            }
        }
        self.settle()?;
        if let Some(upgrade) = upgrade {
            upgrade.finish(&mut self.stage)?;
        }
        self.clients.end();
        self.stage
            .expect("clients have their answers", 60_000, |_| {
                clients.iter().all(Running::is_finished)
            })?;
        let stalled = self.may_stall_until.saturating_sub(self.stage.world.now());
        self.stage.run_for(1_000.max(stalled.as_millis() as u64))?;
        let image = self.settle()?.image.as_ref().clone();
        let inspection = self.spawn(|it| it.inspect(image));
        self.stage
            .expect("the inspection ends", 60_000, |_| inspection.is_finished())
    }

    fn inject_fault(&mut self) -> Option<()> {
        let aims_at_leader = self.stage.rng.random_bool(0.4);
        let leader = self
            .stage
            .views()
            .find_map(|it| it.leader)
            .filter(|_| aims_at_leader);
        let any = self.stage.rng.random_range(0..self.stage.machines.len());
        let at = leader.map_or(any, |it| it.0 as usize);
        let host = self.stage.machines[at].host;
        match self.stage.rng.random_range(0..27) {
            0..2 => self.stage.kill(at),
            2 => {
                self.stage.kill(at);
                self.stage.start(at);
            }
            3 => self.stage.lose_power(at),
            4 => (0..self.stage.machines.len()).for_each(|it| self.stage.lose_power(it)),
            5..7 => {
                self.stage
                    .world
                    .kill_in(host, "__metadata", self.stage.rng.random_range(0..40));
                self.stage.start(at);
                self.stage.pause(2_000)?;
                if self.stage.rng.random() {
                    self.stage.lose_power(at);
                } else {
                    self.stage.kill(at);
                }
            }
            7 => {
                self.stage.counts.stops += 1;
                self.stage
                    .world
                    .set_disk_faults(host, DiskFaults::default());
                self.stage.machines[at].stop(&self.stage.world);
            }
            8..12 => self.stage.cut_links(host),
            12..14 => self.stage.set_links(|_, _| true),
            14 => {
                self.stage.counts.resets += 1;
                self.stage.world.reset_connections(host);
                self.stage.world.set_network_faults(NetworkFaults {
                    late_share: self.stage.rng.random_range(0.0..0.2),
                    reset: self.stage.rng.random_range(0.0..0.02),
                    ..NetworkFaults::default()
                });
            }
            15 => {
                self.stage.counts.clock_jumps += 1;
                let clock = self.stage.world.clock(host);
                clock.set_wall(TimestampMs(
                    clock.now().0 + self.stage.rng.random_range(-1_000_000..1_000_000),
                ));
                self.stage.world.set_clock_drift(
                    host,
                    self.stage
                        .rng
                        .random_range(-CLOCK_DRIFT_PPM_MAX..CLOCK_DRIFT_PPM_MAX),
                );
            }
            16..18 => self.disturb_disk(at),
            18..20 => self.swap_disk(at)?,
            20 => {
                let member = self.settle()?.image.nodes().members().nth(at)?.clone();
                self.voter_change = Some(self.spawn(|it| it.toggle_voter(member)));
            }
            22 => self.expect_progress_on_slow_disks(at)?,
            21 => self.restore_older_snapshot(at)?,
            24 => self.with_three_brokers(creation::interrupt)?,
            25 => {
                self.with_three_brokers(creation::fail_over_meanwhile)?;
                self.may_stall_until = self.stage.world.now() + creation::SLOW_CREATION_MAX;
            }
            26 => self.with_three_brokers(creation::ask_before_election)?,
            _ => self.expect_fencing(at)?,
        }
        Some(())
    }

    /// Runs `step` with three random brokers of a healthy cluster, if the cluster has three brokers and can lose one voter.
    fn with_three_brokers(&mut self, step: fn(&mut Stage, [usize; 3]) -> Option<()>) -> Option<()> {
        // A shard that is still creating an earlier topic on a slow disk may not receive the step's topic in time.
        if let Some(stalled) = self.may_stall_until.checked_sub(self.stage.world.now()) {
            self.stage.run_for(stalled.as_millis() as u64)?;
        }
        let voter_count = self.settle()?.image.nodes().voters().count();
        let mut brokers: Vec<_> = (self.stage.first_broker..self.stage.machines.len()).collect();
        brokers.shuffle(&mut self.stage.rng);
        match brokers.first_chunk() {
            Some(&three) if voter_count >= 3 => step(&mut self.stage, three),
            _ => Some(()),
        }
    }

    fn disturb_disk(&mut self, at: usize) {
        self.stage.counts.disk_faults += 1;
        let mut faults = DiskFaults::default();
        if self.stage.rng.random() {
            (faults.stalls, faults.stall) = (
                0.05,
                Duration::from_millis(self.stage.rng.random_range(1..1_000)),
            );
        } else {
            faults.fails_in = Some((
                ["__metadata", "Write of /data/__metadata/metadata.log"]
                    [self.stage.rng.random_range(0..2)],
                0.1,
            ));
            self.stage.machines[at].allowed_exit_errors =
                &["Input/output error", "an earlier write failed"];
        }
        self.stage
            .world
            .set_disk_faults(self.stage.machines[at].host, faults);
    }

    /// Gives a machine an empty disk or its previous disk. The cluster is healthy before the swap, and any fault may follow.
    fn swap_disk(&mut self, at: usize) -> Option<()> {
        let view = self.settle()?;
        if view.image.nodes().voters().count() >= 3 {
            self.stage.counts.swapped_disks += 1;
            let old = self.old_disk.take_if(|_| self.stage.rng.random_bool(0.7));
            let (at, disk) = old
                .as_ref()
                .map_or((at, &self.stage.empty_disk), |(at, disk)| (*at, disk));
            self.stage.world.trace_line(format_args!(
                "node {at} gets another disk; an old one: {}",
                old.is_some()
            ));
            let replacement = if old.is_none() {
                Replacement::Reported
            } else {
                Replacement::Unnoticed
            };
            self.clients
                .note_lost_disk(self.stage.machines[at].broker.address(), replacement);
            self.old_disk = Some((
                at,
                self.stage.machines[at].swap_disk(&self.stage.world, disk),
            ));
        }
        Some(())
    }

    /// Restores a broker's disk from a snapshot of its previous incarnation.
    fn restore_older_snapshot(&mut self, at: usize) -> Option<()> {
        self.settle()?;
        self.stage.kill(at);
        let (copy, then) = (
            self.stage.world.copy_disk(self.stage.machines[at].host),
            self.stage.machines[at].broker.view()?,
        );
        let view = self.settle()?;
        let nodes = view.image.nodes();
        if nodes.voters().count() >= 3 && nodes.serves(then.node) {
            self.stage.counts.swapped_disks += 1;
            self.stage
                .world
                .trace_line(format_args!("node {at} gets an older copy of its disk"));
            self.clients.note_lost_disk(
                self.stage.machines[at].broker.address(),
                Replacement::Unnoticed,
            );
            self.stage.machines[at].swap_disk(&self.stage.world, &copy);
            self.stage.machines[at].allowed_exit_errors = &["outdated copy"];
            self.stage.watcher.forget(then.directory);
            self.settle()?;
        }
        Some(())
    }

    /// A killed broker must be fenced before its session times out. An isolated broker must be fenced at the timeout, and must know that its image is
    /// stale.
    fn expect_fencing(&mut self, at: usize) -> Option<()> {
        if self.settle()?.image.nodes().voters().count() < 3 {
            return Some(());
        }
        // Wait until all connections are established again.
        self.stage.run_for(4_000)?;
        let (host, node) = (
            self.stage.machines[at].host,
            self.stage.machines[at].broker.view()?.node,
        );
        let is_fenced = |it: &mut Stage| {
            it.views()
                .all(|view| view.node == node || !view.image.nodes().serves(node))
        };
        if self.stage.rng.random() {
            self.stage.kill(at);
            self.stage
                .expect("a killed broker is fenced", 1_900, is_fenced)?;
            return self.expect_change(at + 1, 10_000);
        }
        self.stage.set_links(|from, to| from != host && to != host);
        self.stage
            .expect("a silent broker is fenced", 8_000, is_fenced)?;
        self.expect_change(at + 1, 10_000)?;
        self.stage.expect("its image is old", 4_000, |it| {
            it.views()
                .any(|view| view.node == node && view.image_age.as_secs() >= 2)
        })
    }

    /// Checks that a broker with a slow disk can register among fast nodes, or that the voters elect a controller when all disks are slow.
    fn expect_progress_on_slow_disks(&mut self, at: usize) -> Option<()> {
        let view = self.settle()?;
        let slow = |stall_ms| DiskFaults {
            stalls: 1.0,
            stall: Duration::from_millis(stall_ms),
            ..DiskFaults::default()
        };
        if self.stage.rng.random() || view.image.nodes().voters().count() < 3 {
            self.stage
                .world
                .set_disk_faults(self.stage.machines[at].host, slow(60));
            self.stage.kill(at);
            self.stage.start(at);
            self.stage.expect("a slow broker registers", 60_000, |it| {
                it.machines[at].broker.view().is_some_and(|own| {
                    own.image
                        .nodes()
                        .broker(own.node)
                        .is_none_or(|it| it.epoch.0 > view.image.version().0)
                })
            })?;
        } else {
            self.stage
                .machines
                .iter()
                .for_each(|it| self.stage.world.set_disk_faults(it.host, slow(300)));
            self.stage.kill(view.leader?.0 as usize);
            self.stage.expect("slow voters elect", 60_000, |it| {
                it.views()
                    .any(|new| new.term > view.term && new.leader.is_some())
            })?;
        }
        self.stage.machines.iter().for_each(|it| {
            self.stage
                .world
                .set_disk_faults(it.host, DiskFaults::default())
        });
        Some(())
    }

    fn expect_change(&mut self, at: usize, within_ms: u64) -> Option<()> {
        let broker = self.stage.machines[at % self.stage.machines.len()]
            .broker
            .address();
        let probe = self.spawn(move |it| it.insist(broker));
        self.stage
            .expect("the majority takes a change", within_ms, |_| {
                probe.is_finished()
            })
    }

    /// Ends all faults, and returns a view of the cluster once it is healthy.
    fn settle(&mut self) -> Option<Arc<ClusterView>> {
        self.stage.end_faults();
        let mut healthy_since = None;
        self.stage
            .expect("the cluster is whole again", RECOVERS_WITHIN_MS, |it| {
                it.start_all();
                let now = it.world.now();
                healthy_since = (it.is_healthy()
                    && self.voter_change.as_ref().is_none_or(Running::is_finished))
                .then(|| healthy_since.unwrap_or(now));
                // Longer than it takes a leader to find that it has lost its majority.
                healthy_since.is_some_and(|since| now - since > Duration::from_millis(1_500))
            })?;
        self.stage
            .machines
            .iter_mut()
            .for_each(|it| it.allowed_exit_errors = &[]);
        self.stage.views().next()
    }

    fn spawn<F: Future<Output = ()> + 'static>(
        &self,
        client: impl FnOnce(Rc<ClusterClients>) -> F + 'static,
    ) -> Running<()> {
        let clients = self.clients.clone();
        self.stage
            .world
            .spawn_on(self.stage.client_host, "client", || client(clients))
    }
}
