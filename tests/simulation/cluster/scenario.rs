//! One seed: a cluster, and what happens to it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog::controller::ClusterView;
use corelog::io::planted::Planted;
use corelog::io::simulation::{
    DiskCopy, DiskFaults, NetworkFaults, NodeId, PowerLoss, Running, World,
};
use corelog::metadata::Seat;
use corelog::model::TimestampMs;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::client::ClusterClients;
use super::machine::Machine;
use super::watcher::Watcher;
use crate::broker::PEER_PORT;
use crate::counts::Counts;
use crate::scenario::Report;
use crate::struck::Struck;

const DISK_BYTES: u64 = 1 << 30;
const LOOKED_AT_EACH: Duration = Duration::from_millis(2);

/// Once faults have ended, within this time the cluster is whole again.
const RECOVERS_WITHIN_MS: u64 = 30_000;

struct Scenario {
    seed: u64,
    world: World,
    rng: StdRng,
    /// A machine's position is its node id.
    machines: Vec<Machine>,
    client_host: NodeId,
    clients: Rc<ClusterClients>,
    seat_change: Option<Running<()>>,
    empty_disk: DiskCopy,
    /// The last one that was taken out of a machine.
    old_disk: Option<(usize, DiskCopy)>,
    watcher: Watcher,
    counts: Counts,
    struck: Struck,
}

pub fn run(seed: u64, keeps_trace: bool, planted: Option<Planted>) -> Report {
    let world = World::new(seed, keeps_trace);
    world.plant(planted);
    let mut rng = world.fork_rng();
    let (node_count, voter_count) = [(3, 3), (3, 3), (5, 5), (5, 3)][rng.random_range(0..4)];
    let hosts: Vec<_> = (0..node_count)
        .map(|_| world.add_node(DISK_BYTES))
        .collect();
    // Perhaps the first node is a controller only.
    let first_broker = usize::from(rng.random_bool(0.2));
    let machine = |(id, host): (usize, &NodeId)| {
        let roles = match id {
            4 if voter_count == 3 => "broker",
            _ if id < first_broker => "controller",
            _ => "broker,controller",
        };
        Machine::new(
            *host,
            settings(*host, roles, &hosts[..voter_count], &mut rng),
        )
    };
    let machines: Vec<_> = hosts.iter().enumerate().map(machine).collect();
    let clients = ClusterClients::new(
        machines[first_broker..]
            .iter()
            .map(|it| it.broker.address())
            .collect(),
    );
    let (client_host, empty_disk) = (world.add_node(0), world.copy_disk(hosts[0]));
    world.begin_life(client_host);
    let mut scenario = Scenario {
        seed,
        world,
        rng,
        machines,
        client_host,
        clients,
        seat_change: None,
        empty_disk,
        old_disk: None,
        watcher: Watcher::default(),
        counts: Counts::default(),
        struck: Struck::default(),
    };
    if scenario.play().is_none() {
        scenario.world.fail("the seed has ended early".to_owned());
    }
    let Scenario {
        world,
        mut counts,
        struck,
        watcher,
        clients,
        ..
    } = scenario;
    counts.add(&clients.counts.borrow());
    counts.elections = watcher.term_count();
    (counts.virtual_seconds, counts.events, counts.turn_steps_max) = (
        world.now().as_secs(),
        world.event_count(),
        world.turn_steps_max(),
    );
    Report {
        failure: world.failure(),
        digest: world.digest(),
        trace: world.trace(),
        counts,
        struck,
    }
}

fn settings(
    host: NodeId,
    roles: &str,
    voters: &[NodeId],
    rng: &mut StdRng,
) -> Vec<(String, String)> {
    let voters: Vec<_> = voters
        .iter()
        .map(|it| format!("{}@{}:{PEER_PORT}", it.0, it.address()))
        .collect();
    let settings = [
        ("node.id", host.0.to_string()),
        ("peer.listener", format!("{}:{PEER_PORT}", host.address())),
        ("process.roles", roles.to_owned()),
        ("controller.quorum.voters", voters.join(",")),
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

/// `None` from a step: the world has failed.
impl Scenario {
    fn play(&mut self) -> Option<()> {
        let clients = [0, 1, 2].map(|number| self.spawn(move |it| it.run(number)));
        let mut order: Vec<_> = (0..self.machines.len()).collect();
        order.shuffle(&mut self.rng);
        for at in order {
            self.start(at);
            self.pause(600)?;
        }
        for _ in 0..self.rng.random_range(8..30) {
            self.strike()?;
            self.pause(3_000)?;
            for at in 0..self.machines.len() {
                if self.rng.random_bool(0.5) {
                    self.start(at);
                }
            }
        }
        self.settle()?;
        self.clients.end();
        self.expect("clients have their answers", 60_000, |_| {
            clients.iter().all(Running::is_finished)
        })?;
        self.run_for(1_000)?;
        let image = self.settle()?.image.as_ref().clone();
        let inspection = self.spawn(|it| it.inspect(image));
        self.expect("the inspection ends", 60_000, |_| inspection.is_finished())
    }

    fn strike(&mut self) -> Option<()> {
        let aims_at_leader = self.rng.random_bool(0.4);
        let leader = self
            .views()
            .find_map(|it| it.leader)
            .filter(|_| aims_at_leader);
        let any = self.rng.random_range(0..self.machines.len());
        let at = leader.map_or(any, |it| it.0 as usize);
        let host = self.machines[at].host;
        match self.rng.random_range(0..24) {
            0..2 => self.kill(at),
            2 => {
                self.kill(at);
                self.start(at);
            }
            3 => self.lose_power(at),
            4 => (0..self.machines.len()).for_each(|it| self.lose_power(it)),
            5..7 => {
                self.world
                    .kill_in(host, "__metadata", self.rng.random_range(0..40));
                self.start(at);
                self.pause(2_000)?;
                if self.rng.random() {
                    self.lose_power(at);
                } else {
                    self.kill(at);
                }
            }
            7 => {
                self.counts.stops += 1;
                self.world.set_disk_faults(host, DiskFaults::default());
                self.machines[at].stop(&self.world);
            }
            8..12 => self.cut(host),
            12..14 => self.set_links(|_, _| true),
            14 => {
                self.counts.resets += 1;
                self.world.reset_connections(host);
                self.world.set_network_faults(NetworkFaults {
                    late_share: self.rng.random_range(0.0..0.2),
                    reset: self.rng.random_range(0.0..0.02),
                    ..NetworkFaults::default()
                });
            }
            15 => {
                self.counts.clock_jumps += 1;
                let clock = self.world.clock(host);
                clock.set_wall(TimestampMs(
                    clock.now().0 + self.rng.random_range(-1_000_000..1_000_000),
                ));
                self.world
                    .set_clock_drift(host, self.rng.random_range(-100_000..100_000));
            }
            16..18 => self.disturb_disk(at),
            18..20 => self.swap_disk(at)?,
            20 => {
                let member = self.settle()?.image.nodes().members().nth(at)?.clone();
                self.seat_change = Some(self.spawn(|it| it.change_seat(member)));
            }
            22 => self.expect_progress_on_slow_disks(at)?,
            21 => self.restore_older_copy(at)?,
            _ => self.expect_fencing(at)?,
        }
        Some(())
    }

    fn start(&mut self, at: usize) {
        if !self.world.is_alive(self.machines[at].host) {
            self.counts.lives += 1;
            self.machines[at].begin(&self.world, self.rng.random_range(1..3));
        }
    }

    fn kill(&mut self, at: usize) {
        self.counts.kills += 1;
        self.machines[at].kill(&self.world);
        if let Some(step) = self.world.take_killed_in(self.machines[at].host) {
            self.struck.note(self.seed, &step);
        }
    }

    fn lose_power(&mut self, at: usize) {
        self.kill(at);
        self.counts.power_losses += 1;
        self.machines[at].lose_power(&self.world, PowerLoss::random(&mut self.rng));
    }

    /// One node from all, one way or both; two sides; or any links.
    fn cut(&mut self, host: NodeId) {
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

    fn set_links(&self, is_up: impl Fn(NodeId, NodeId) -> bool) {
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

    fn disturb_disk(&mut self, at: usize) {
        self.counts.disk_faults += 1;
        let mut faults = DiskFaults::default();
        if self.rng.random() {
            (faults.stalls, faults.stall) =
                (0.05, Duration::from_millis(self.rng.random_range(1..1_000)));
        } else {
            faults.fails_in = Some((
                ["__metadata", "Write of /data/__metadata/metadata.log"]
                    [self.rng.random_range(0..2)],
                0.1,
            ));
            self.machines[at].excuses = &["Input/output error", "an earlier write failed"];
        }
        self.world.set_disk_faults(self.machines[at].host, faults);
    }

    /// A machine gets an empty disk, or the one that it had before. The cluster is whole before that, and anything may strike after.
    fn swap_disk(&mut self, at: usize) -> Option<()> {
        if self.settle()?.image.nodes().voters().count() >= 3 {
            self.counts.swapped_disks += 1;
            let old = self.old_disk.take_if(|_| self.rng.random_bool(0.7));
            let (at, disk) = old
                .as_ref()
                .map_or((at, &self.empty_disk), |(at, disk)| (*at, disk));
            self.world.tell(format_args!(
                "node {at} gets another disk; an old one: {}",
                old.is_some()
            ));
            self.clients
                .note_lost_disk(self.machines[at].broker.address());
            self.old_disk = Some((at, self.machines[at].swap_disk(&self.world, disk)));
        }
        Some(())
    }

    /// A broker's directory is set back to what it was a life ago.
    fn restore_older_copy(&mut self, at: usize) -> Option<()> {
        self.settle()?;
        self.kill(at);
        let (copy, then) = (
            self.world.copy_disk(self.machines[at].host),
            self.machines[at].broker.view()?,
        );
        let view = self.settle()?;
        let nodes = view.image.nodes();
        if nodes.voters().count() >= 3 && nodes.serves(then.node) {
            self.counts.swapped_disks += 1;
            self.world
                .tell(format_args!("node {at} gets an older copy of its disk"));
            self.clients
                .note_lost_disk(self.machines[at].broker.address());
            self.machines[at].swap_disk(&self.world, &copy);
            self.machines[at].excuses = &["older copy"];
            self.watcher.forget(then.directory);
            self.settle()?;
        }
        Some(())
    }

    /// A broker that is killed is fenced before its session would end; one that is cut off, when it does, and it knows that its image is old.
    fn expect_fencing(&mut self, at: usize) -> Option<()> {
        if self.settle()?.image.nodes().voters().count() < 3 {
            return Some(());
        }
        // Until all connections stand again.
        self.run_for(4_000)?;
        let (host, node) = (
            self.machines[at].host,
            self.machines[at].broker.view()?.node,
        );
        let is_fenced = |it: &mut Self| {
            it.views()
                .all(|view| view.node == node || !view.image.nodes().serves(node))
        };
        if self.rng.random() {
            self.kill(at);
            self.expect("a killed broker is fenced", 1_900, is_fenced)?;
            return self.expect_change(at + 1, 10_000);
        }
        self.set_links(|from, to| from != host && to != host);
        self.expect("a silent broker is fenced", 8_000, is_fenced)?;
        self.expect_change(at + 1, 10_000)?;
        self.expect("its image is old", 4_000, |it| {
            it.views()
                .any(|view| view.node == node && view.image_age.as_secs() >= 2)
        })
    }

    /// One slow node has its turn among quick ones; and where all are slow, they still elect a controller.
    fn expect_progress_on_slow_disks(&mut self, at: usize) -> Option<()> {
        let view = self.settle()?;
        let slow = |stall_ms| DiskFaults {
            stalls: 1.0,
            stall: Duration::from_millis(stall_ms),
            ..DiskFaults::default()
        };
        if self.rng.random() || view.image.nodes().voters().count() < 3 {
            self.world.set_disk_faults(self.machines[at].host, slow(60));
            self.kill(at);
            self.start(at);
            self.expect("a slow broker registers", 60_000, |it| {
                it.machines[at].broker.view().is_some_and(|own| {
                    own.image
                        .nodes()
                        .broker(own.node)
                        .is_none_or(|it| it.epoch.0 > view.image.version().0)
                })
            })?;
        } else {
            self.machines
                .iter()
                .for_each(|it| self.world.set_disk_faults(it.host, slow(300)));
            self.kill(view.leader?.0 as usize);
            self.expect("slow voters elect", 60_000, |it| {
                it.views()
                    .any(|new| new.term > view.term && new.leader.is_some())
            })?;
        }
        self.machines
            .iter()
            .for_each(|it| self.world.set_disk_faults(it.host, DiskFaults::default()));
        Some(())
    }

    fn expect_change(&mut self, at: usize, within_ms: u64) -> Option<()> {
        let broker = self.machines[at % self.machines.len()].broker.address();
        let probe = self.spawn(move |it| it.insist(broker));
        self.expect("the majority takes a change", within_ms, |_| {
            probe.is_finished()
        })
    }

    /// Ends all faults, and gives a view of the cluster once it is whole .
    fn settle(&mut self) -> Option<Arc<ClusterView>> {
        self.set_links(|_, _| true);
        self.world.set_network_faults(NetworkFaults::default());
        for machine in &self.machines {
            self.world
                .set_disk_faults(machine.host, DiskFaults::default());
            self.world.spare(machine.host);
        }
        let mut whole_since = None;
        self.expect("the cluster is whole again", RECOVERS_WITHIN_MS, |it| {
            (0..it.machines.len()).for_each(|at| it.start(at));
            let now = it.world.now();
            whole_since = it.is_whole().then(|| whole_since.unwrap_or(now));
            // Longer than it takes a leader to find that it has lost its majority.
            whole_since.is_some_and(|since| now - since > Duration::from_millis(1_500))
        })?;
        self.machines.iter_mut().for_each(|it| it.excuses = &[]);
        self.views().next()
    }

    fn is_whole(&self) -> bool {
        let Some(first) = self.views().next() else {
            return false;
        };
        let nodes = first.image.nodes();
        let is_seated = |view: &ClusterView| {
            nodes
                .member(view.node)
                .is_some_and(|it| it.directory == view.directory && it.seat != Seat::Learner)
        };
        let agrees = |view: &ClusterView| {
            view.leader.is_some()
                && view.leader == nodes.controller()
                && view.image.nodes() == nodes
        };
        self.seat_change.as_ref().is_none_or(Running::is_finished)
            && self.machines.iter().all(|it| it.broker.serves())
            && nodes.brokers().all(|it| !it.is_fenced)
            && self
                .views()
                .all(|it| is_seated(&it) && agrees(&it) && it.image_age < Duration::from_secs(1))
    }

    /// Of the nodes that run.
    fn views(&self) -> impl Iterator<Item = Arc<ClusterView>> {
        self.machines
            .iter()
            .filter(|it| self.world.is_alive(it.host))
            .filter_map(|it| it.broker.view())
    }

    fn spawn<F: Future<Output = ()> + 'static>(
        &self,
        client: impl FnOnce(Rc<ClusterClients>) -> F + 'static,
    ) -> Running<()> {
        let clients = self.clients.clone();
        self.world
            .spawn_on(self.client_host, "client", || client(clients))
    }

    /// Often much less, so that one fault strikes into what another one has begun.
    fn pause(&mut self, most_ms: u64) -> Option<()> {
        let time_ms =
            self.rng.random_range(0..most_ms) / [1, 1, 8, 200][self.rng.random_range(0..4)];
        self.run_for(time_ms)
    }

    fn run_for(&mut self, time_ms: u64) -> Option<()> {
        let until = self.world.now() + Duration::from_millis(time_ms);
        self.expect("time passes", time_ms, |it| it.world.now() >= until)
    }

    fn expect(
        &mut self,
        what: &str,
        within_ms: u64,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Option<()> {
        let until = self.world.now() + Duration::from_millis(within_ms);
        while self.world.failure().is_none() {
            if holds(self) {
                return Some(());
            }
            if self.world.now() > until {
                let told: Vec<_> = self
                    .views()
                    .map(|it| {
                        format!(
                            "node {}: term {}, {:?}, {:?}, {:?}",
                            it.node,
                            it.term,
                            it.leader,
                            it.image.version(),
                            it.image.nodes()
                        )
                    })
                    .collect();
                self.world.fail(format!(
                    "no progress: {what}, not within {within_ms} ms\n{}",
                    told.join("\n")
                ));
            }
            self.world.run_for(LOOKED_AT_EACH);
            for machine in &mut self.machines {
                let view = machine
                    .broker
                    .view()
                    .filter(|_| self.world.is_alive(machine.host));
                if let Some(Err(violation)) = view.map(|it| self.watcher.see(&it)) {
                    self.world.fail(violation);
                }
                machine.go_on(&self.world);
            }
        }
        None
    }
}
