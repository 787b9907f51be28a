//! The machines of a cluster, the faults that can hit them, and the loop that advances time while the watcher checks each node.

use std::sync::Arc;
use std::time::Duration;

use corelog_controller::ClusterView;
use corelog_io::planted::Planted;
use corelog_io::simulation::{DiskCopy, DiskFaults, NetworkFaults, NodeId, PowerLoss, World};
use corelog_metadata::QuorumRole;
use corelog_tiering::{SimulatedStore, StoreFaults};
use rand::RngExt;
use rand::rngs::StdRng;

use super::health_audit::HealthAudit;
use super::machine::Machine;
use super::watcher::Watcher;
use crate::broker::{self, PEER_PORT};
use crate::counts::Counts;
use crate::disk_set::DiskSet;
use crate::killed_steps::KilledSteps;
use crate::scenario::Report;
use crate::shard_counts::ShardCounts;

const DISK_BYTES: u64 = 1 << 30;
const STORE_DELAY_MAX: Duration = Duration::from_millis(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The cluster must be healthy within this time after the faults end.
pub const RECOVERS_WITHIN_MS: u64 = 30_000;

type StepCheck = dyn FnMut(&World, &[Machine]) -> Result<(), String>;

pub struct Stage {
    seed: u64,
    pub world: World,
    pub rng: StdRng,
    /// A machine's position is its node id.
    pub machines: Vec<Machine>,
    /// The index of the first broker. The machines before it are controller-only.
    pub first_broker: usize,
    pub client_host: NodeId,
    pub empty_disk: DiskCopy,
    pub store: Option<SimulatedStore>,
    pub watcher: Watcher,
    pub on_step: Option<Box<StepCheck>>,
    pub health_audit: HealthAudit,
    pub counts: Counts,
    killed_steps: KilledSteps,
}

/// A step returns `None` if the simulation has failed.
impl Stage {
    /// Three or five machines, of which none runs yet.
    pub fn new(
        seed: u64,
        keeps_trace: bool,
        planted: Option<Planted>,
        broker_count_min: usize,
    ) -> Self {
        let world = World::new(seed, keeps_trace);
        world.plant(planted);
        let mut rng = world.fork_rng();
        let (node_count, voter_count) = [(3, 3), (3, 3), (5, 5), (5, 3)][rng.random_range(0..4)];
        let hosts: Vec<_> = (0..node_count)
            .map(|_| world.add_node(DISK_BYTES))
            .collect();
        // Perhaps the first node is a controller only.
        let first_broker = usize::from(rng.random_bool(0.2) && node_count > broker_count_min);
        let quorum = quorum_config(seed, &hosts[..voter_count]);
        let machine = |(id, host): (usize, &NodeId)| {
            let roles = match id {
                4 if voter_count == 3 => "broker",
                _ if id < first_broker => "controller",
                _ => "broker,controller",
            };
            let settings = settings(*host, roles, quorum.clone(), &mut rng);
            Machine::new(*host, settings, ShardCounts::new(seed, planted, *host))
        };
        let machines = hosts.iter().enumerate().map(machine).collect();
        Self {
            first_broker,
            ..Self::of(seed, world, rng, machines)
        }
    }

    /// One machine without any cluster config. It does not run yet.
    pub fn single_broker(seed: u64, keeps_trace: bool, planted: Option<Planted>) -> Self {
        let world = World::new(seed, keeps_trace);
        world.plant(planted);
        let mut rng = world.fork_rng();
        let host = world.add_node(DISK_BYTES);
        let shard_counts = ShardCounts::new(seed, planted, host);
        let mut machine = Machine::new(host, broker::settings(&mut rng), shard_counts);
        machine.set("node.id", "0");
        Self::of(seed, world, rng, vec![machine])
    }

    fn of(seed: u64, world: World, rng: StdRng, machines: Vec<Machine>) -> Self {
        let (client_host, empty_disk) = (world.add_node(0), world.copy_disk(machines[0].host));
        world.start_process(client_host);
        Self {
            seed,
            world,
            rng,
            machines,
            first_broker: 0,
            client_host,
            empty_disk,
            store: None,
            watcher: Watcher::default(),
            on_step: None,
            health_audit: HealthAudit::default(),
            counts: Counts::default(),
            killed_steps: KilledSteps::default(),
        }
    }

    /// Gives each broker several disks, before any has run.
    pub fn add_disks(&mut self) {
        for machine in &mut self.machines[self.first_broker..] {
            machine.disks = Some(DiskSet::add_to(
                &self.world,
                machine.host,
                DISK_BYTES,
                &mut self.rng,
            ));
            self.empty_disk = self.world.copy_disk(machine.host);
        }
    }

    /// Builds the seed's report. `played` is the result of the scenario's last step.
    pub fn report(self, played: Option<()>, of_clients: &Counts) -> Report {
        let Self {
            world,
            mut counts,
            killed_steps,
            watcher,
            machines,
            ..
        } = self;
        if played.is_none() {
            world.fail("the seed has ended early".to_owned());
        }
        counts.add(of_clients);
        counts.set_reached(&world);
        counts.elections += watcher.term_count();
        for machine in &machines {
            machine.broker.add_counts(&mut counts);
        }
        (counts.virtual_seconds, counts.events, counts.io_calls_max) = (
            world.now().as_secs(),
            world.event_count(),
            world.io_calls_max(),
        );
        Report {
            failure: world.failure(),
            digest: world.digest(),
            trace: world.trace(),
            counts,
            killed_steps,
        }
    }

    pub fn end_faults(&self) {
        self.set_links(|_, _| true);
        self.world.set_network_faults(NetworkFaults::default());
        if let Some(store) = &self.store {
            store.set_faults(StoreFaults {
                delay_max: STORE_DELAY_MAX,
                ..StoreFaults::default()
            });
        }
        for machine in &self.machines {
            self.world
                .set_disk_faults(machine.host, DiskFaults::default());
            self.world.set_disk_capacity_bytes(machine.host, DISK_BYTES);
            self.world.spare(machine.host);
            machine
                .disks
                .iter()
                .for_each(|disks| disks.end_faults(&self.world));
        }
    }

    /// Shrinks each disk of a machine, so that `used_ratio` of it is used.
    pub fn fill_disks(&self, at: usize, used_ratio: f64) {
        let (world, machine) = (&self.world, &self.machines[at]);
        for disk in machine.disks.iter().flat_map(|disks| disks.disks(world)) {
            disk.set_capacity_bytes((disk.used_bytes() as f64 / used_ratio) as u64);
        }
        let capacity_bytes = world.disk_used_bytes(machine.host) as f64 / used_ratio;
        world.set_disk_capacity_bytes(machine.host, capacity_bytes as u64);
    }

    pub fn start_all(&mut self) {
        (0..self.machines.len()).for_each(|at| self.start(at));
    }

    pub fn start(&mut self, at: usize) {
        if !self.world.is_alive(self.machines[at].host) {
            self.counts.starts += 1;
            self.machines[at].broker.add_counts(&mut self.counts);
            self.machines[at].begin(&self.world, &mut self.rng);
        }
    }

    pub fn kill(&mut self, at: usize) {
        self.counts.kills += 1;
        self.machines[at].kill(&self.world);
        if let Some(step) = self.world.take_killed_in(self.machines[at].host) {
            self.killed_steps.note(self.seed, &step);
        }
    }

    pub fn lose_power(&mut self, at: usize) {
        self.kill(at);
        self.counts.power_losses += 1;
        self.machines[at].lose_power(&self.world, PowerLoss::random(&mut self.rng));
    }

    /// Starts one random fault, most often on the `preferred` machine.
    pub fn inject_fault(&mut self, preferred: Option<usize>) {
        let any = self.rng.random_range(0..self.machines.len());
        let at = preferred
            .filter(|_| self.rng.random_bool(0.7))
            .unwrap_or(any);
        let host = self.machines[at].host;
        match self.rng.random_range(0..8) {
            0 | 1 => self.kill(at),
            2 => self.lose_power(at),
            3 => {
                self.counts.stops += 1;
                self.machines[at].stop(&self.world);
            }
            4 | 5 => self.cut_links(host),
            6 => {
                self.counts.disk_faults += 1;
                let faults = DiskFaults {
                    stalls: 0.1,
                    stall: Duration::from_millis(self.rng.random_range(10..1_500)),
                    ..DiskFaults::default()
                };
                self.world.set_disk_faults(host, faults);
            }
            _ => {
                self.counts.resets += 1;
                self.world.set_network_faults(NetworkFaults {
                    late_share: 0.02,
                    reset: 0.01,
                    ..NetworkFaults::default()
                });
            }
        }
    }

    /// Cuts network links at random: it isolates `host` in one or both directions, splits the cluster in two, or cuts arbitrary links.
    pub fn cut_links(&mut self, host: NodeId) {
        self.counts.link_cuts += 1;
        let (kind, bits): (u8, u64) = (self.rng.random_range(0..5), self.rng.random());
        self.set_links(|from, to| match kind {
            0 => from != host && to != host,
            1 => from != host,
            2 => to != host,
            3 => bits >> from.0 & 1 == bits >> to.0 & 1,
            _ => bits >> (2 * (5 * from.0 + to.0)) & 3 != 0,
        });
    }

    pub fn set_links(&self, is_up: impl Fn(NodeId, NodeId) -> bool) {
        for from in self.machines.iter().map(|it| it.host) {
            for to in self
                .machines
                .iter()
                .map(|it| it.host)
                .filter(|it| *it != from)
            {
                self.world.set_link(from, to, is_up(from, to));
            }
        }
    }

    pub fn is_healthy(&self) -> bool {
        let Some(first) = self.views().next() else {
            return false;
        };
        let nodes = first.image.nodes();
        let is_member = |view: &ClusterView| {
            nodes
                .member(view.node)
                .is_some_and(|it| it.directory == view.directory && it.role != QuorumRole::Learner)
        };
        let agrees = |view: &ClusterView| {
            view.leader.is_some()
                && view.leader == nodes.controller()
                && view.image.nodes() == nodes
        };
        self.machines.iter().all(|it| it.broker.serves())
            && nodes.brokers().all(|it| !it.is_fenced)
            && self
                .views()
                .all(|it| is_member(&it) && agrees(&it) && it.image_age < Duration::from_secs(1))
    }

    /// Returns the cluster views of the running nodes.
    pub fn views(&self) -> impl Iterator<Item = Arc<ClusterView>> {
        self.machines
            .iter()
            .filter(|it| self.world.is_alive(it.host))
            .filter_map(|it| it.broker.view())
    }

    /// Runs for a random time below `most_ms`. The time is often much shorter, so that the next fault hits the reaction to the previous fault.
    pub fn pause(&mut self, most_ms: u64) -> Option<()> {
        let time_ms =
            self.rng.random_range(0..most_ms) / [1, 1, 8, 200][self.rng.random_range(0..4)];
        self.run_for(time_ms)
    }

    pub fn run_for(&mut self, time_ms: u64) -> Option<()> {
        let until = self.world.now() + Duration::from_millis(time_ms);
        self.expect("time passes", time_ms, |it| it.world.now() >= until)
    }

    pub fn expect(
        &mut self,
        what: &str,
        within_ms: u64,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Option<()> {
        let until = self.world.now() + Duration::from_millis(within_ms);
        while self.world.failure().is_none() {
            let is_done = holds(self);
            if is_done || self.health_audit.is_due(self.world.now()) {
                self.health_audit
                    .run(&self.world, &self.machines, self.counts.starts);
            }
            if is_done {
                return Some(());
            }
            if self.world.now() > until {
                let states: Vec<_> = self
                    .views()
                    .map(|it| {
                        format!(
                            "node {}: term {}, {:?}, {:?}, {:?}",
                            it.node,
                            it.term,
                            it.leader,
                            it.image.version(),
                            (
                                it.image.nodes(),
                                it.image.topics().take(5).collect::<Vec<_>>()
                            )
                        )
                    })
                    .collect();
                self.world.fail(format!(
                    "no progress: {what}, not within {within_ms} ms\n{}",
                    states.join("\n")
                ));
            }
            self.world.run_for(CHECK_INTERVAL);
            for machine in &mut self.machines {
                let view = machine
                    .broker
                    .view()
                    .filter(|_| self.world.is_alive(machine.host));
                if let Some(Err(violation)) = view.map(|it| self.watcher.see(&it)) {
                    self.world.fail(violation);
                }
                machine.poll(&self.world);
            }
            if let Some(Err(violation)) = self
                .on_step
                .as_mut()
                .map(|it| it(&self.world, &self.machines))
            {
                self.world.fail(violation);
            }
        }
        None
    }
}

/// Every fourth cluster knows only its voters' addresses, as with Kafka 4's default config files.
fn quorum_config(seed: u64, voters: &[NodeId]) -> (&'static str, String) {
    let list =
        |entry: fn(&NodeId) -> String| voters.iter().map(entry).collect::<Vec<_>>().join(",");
    if seed % 4 == 2 {
        (
            "controller.quorum.bootstrap.servers",
            list(|voter| format!("{}:{PEER_PORT}", voter.address())),
        )
    } else {
        (
            "controller.quorum.voters",
            list(|voter| format!("{}@{}:{PEER_PORT}", voter.0, voter.address())),
        )
    }
}

fn settings(
    host: NodeId,
    roles: &str,
    quorum: (&'static str, String),
    rng: &mut StdRng,
) -> Vec<(String, String)> {
    let settings = [
        ("node.id", host.0.to_string()),
        ("peer.listener", format!("{}:{PEER_PORT}", host.address())),
        ("process.roles", roles.to_owned()),
        quorum,
        ("broker.rack", format!("rack-{}", host.0 % 3)),
        ("log.flush.interval.messages", "1".to_owned()),
        ("log.retention.ms", "-1".to_owned()),
        ("log.segment.delete.delay.ms", "500".to_owned()),
        (
            "metadata.log.max.record.bytes.between.snapshots",
            [1_000, 10_000, 1 << 20][rng.random_range(0..3)].to_string(),
        ),
    ];
    settings
        .map(|(name, value)| (name.to_owned(), value))
        .into()
}
