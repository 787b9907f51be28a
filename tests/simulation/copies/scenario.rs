//! One seed of `--copies`: a cluster under load, and the faults that hit it.
//!
//! A fault that destroys records on a disk is injected only while another replica has all of them. Other faults may come at any time. The exception
//! is a power loss of all nodes, or a kill of all nodes with `write.caching`: then exactly the records that no disk has kept may be lost.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_base::model::{NodeId, TimestampMs};
use corelog_controller::ClusterView;
use corelog_io::planted::Planted;
use corelog_io::simulation::{DiskFaults, NetworkFaults, Running};
use rand::RngExt;

use super::disk_rules;
use super::disks::Disks;
use super::load::{Load, Topic};
use super::{move_rules, mover};
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::counts::Counts;
use crate::killed_steps;
use crate::ledger::Place;
use crate::scenario::Report;

mod aged_log;
mod backup_drill;
mod bad_sectors;
mod caching;
mod compaction;
mod defaults;
mod directed;
mod growth;
mod health;
mod journal_faults;
mod lasting_faults;
mod losses;
mod lost_deletion;
mod lost_journals;
mod lost_manifests;
mod lost_records;
mod majority_loss;
mod moves;
mod numbered_log;
mod only_replica;
mod operators;
mod plain;
mod resets;
mod self_healing;
mod several_disks;
mod shares;
mod short_winners;
mod side_topic;
mod silent_damage;
mod single_broker;
mod stored_retries;
mod tiered;
mod tombstones;
mod transactions;
mod unclean_elections;
mod unknown_logs;
mod unknown_producers;
mod wrong_clock;

/// Broker configs with short intervals and small limits, so that background work runs within one seed.
const SETTINGS: [(&str, &str); 9] = [
    (
        "replica.selector.class",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    ),
    ("replica.lag.time.max.ms", "1500"),
    ("leader.imbalance.check.interval.seconds", "3"),
    ("log.retention.check.interval.ms", "1500"),
    ("log.cleaner.backoff.ms", "800"),
    ("log.flush.offset.checkpoint.interval.ms", "2500"),
    ("offsets.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("log.roll.ms", "3000"),
];

/// A node whose disk is full or fails may exit with one of these errors.
const DISK_ERRORS: &[&str] = &["os error", "an earlier write failed"];

/// The number of fault kinds. The first `HARMLESS_FAULT_KIND_COUNT` kinds destroy no records.
const FAULT_KIND_COUNT: i32 = 37;
const HARMLESS_FAULT_KIND_COUNT: i32 = 25;

/// Which clients a seed runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Plain,
    Transactions,
    SingleBrokerTransactions,
    /// Odd seeds use transactions.
    Tiered,
    /// Odd seeds use transactions, and every third seed tiered storage.
    Shares,
    Defaults,
}

struct Scenario {
    stage: Stage,
    load: Rc<Load>,
    disks: Rc<RefCell<Disks>>,
    /// `flush.messages=1`
    is_synced: bool,
    /// The machines whose disks may have lost records since the cluster was last healthy.
    harmed: Rc<RefCell<BTreeSet<usize>>>,
    ever_harmed: BTreeSet<usize>,
    /// The machine whose disk is failing. The disk stays offline until it is repaired.
    broken: Option<usize>,
    /// The longest that a disk operation may still stall after the faults have ended.
    stall_max: Duration,
    /// The time until which a disk may still stall. The stalls within one blocking call add up.
    may_stall_until: Duration,
    /// The brokers whose disks were full, and until when they may refuse leadership because of it.
    may_count_as_full_until: BTreeMap<NodeId, Duration>,
    move_steps: Vec<Running<()>>,
}

pub fn run(
    workload: Workload,
    has_disks: bool,
    seed: u64,
    keeps_trace: bool,
    planted: Option<Planted>,
) -> Report {
    let uses_transactions = match workload {
        Workload::Plain | Workload::Defaults => false,
        Workload::Transactions | Workload::SingleBrokerTransactions => true,
        Workload::Tiered | Workload::Shares => seed % 2 == 1,
    };
    let is_drill = workload == Workload::Tiered && !has_disks && backup_drill::is_used(seed);
    let is_single = is_drill || workload == Workload::SingleBrokerTransactions;
    let mut stage = if is_single {
        Stage::single_broker(seed, keeps_trace, planted)
    } else {
        Stage::new(seed, keeps_trace, planted, 3)
    };
    let has_defaults = workload == Workload::Defaults;
    let is_synced = stage.rng.random_bool(0.4) && !has_defaults;
    for machine in &mut stage.machines {
        SETTINGS
            .iter()
            .chain(transactions::settings(seed).filter(|_| uses_transactions))
            .chain(
                shares::SETTINGS
                    .iter()
                    .filter(|_| workload == Workload::Shares),
            )
            .for_each(|(name, value)| machine.set(name, value));
        machine.set(
            "log.flush.interval.messages",
            if is_synced { "1" } else { "1000000" },
        );
        // Otherwise a single broker would sync every batch, and never defer a sync to a commit.
        if is_single && (seed % 4 != 3 || planted.is_some()) {
            machine.set("log.flush.only.replica", "false");
        }
        if has_defaults {
            machine.keep_settings(&defaults::KEPT_SETTINGS);
        }
    }
    if workload == Workload::Tiered || workload == Workload::Shares && seed % 3 == 2 {
        tiered::add_store(&mut stage, seed);
    }
    if has_disks {
        stage.add_disks();
    }
    stage.start_all();
    let formed = stage.expect("the cluster forms", RECOVERS_WITHIN_MS, |it| {
        it.is_healthy()
    });
    let Some(view) = formed.and(stage.views().next()) else {
        return stage.report(None, &Counts::default());
    };
    let uses_moves = !is_single && !has_defaults && mover::are_used(seed, planted);
    // Three replicas on three brokers have nowhere to go.
    let needs_two_replicas = uses_moves && view.image.nodes().brokers().count() == 3;
    let load = Rc::new(Load::new(
        stage.first_broker..stage.machines.len(),
        stage.world.clock(stage.client_host),
        view.image.clone(),
        stage.rng.random_bool(0.5) || needs_two_replicas,
        crate::fetch_session::are_used(seed, planted),
    ));
    load.moves.are_used.set(uses_moves);
    load.uses_transactions.set(uses_transactions);
    let mut scenario = Scenario {
        stage,
        load,
        disks: Rc::default(),
        is_synced,
        harmed: Rc::default(),
        ever_harmed: BTreeSet::new(),
        broken: None,
        stall_max: Duration::ZERO,
        may_stall_until: Duration::ZERO,
        may_count_as_full_until: BTreeMap::new(),
        move_steps: Vec::new(),
    };
    // The seeds that are pinned for the other faults run without these producers.
    let mixes_flows = planted.map_or(seed % 2 == 1, |fault| {
        fault == Planted::ClassicMarkerIgnored
    });
    let played = match workload {
        Workload::Plain => scenario.play(seed, planted),
        Workload::Transactions => scenario.play_transactions(seed, planted, mixes_flows),
        Workload::SingleBrokerTransactions => {
            scenario.play_single_broker(seed, planted, mixes_flows)
        }
        Workload::Tiered if is_drill => scenario.play_backup_drill(),
        Workload::Tiered => scenario.play_tiered(seed, planted),
        Workload::Shares => scenario.play_shares(planted.is_none() && seed % 4 == 2),
        Workload::Defaults => scenario.play_defaults(),
    };
    let played = played.and_then(|()| {
        if has_disks {
            scenario.expect_moves_complete()
        } else {
            Some(())
        }
    });
    scenario
        .stage
        .report(played, &scenario.load.counts.borrow())
}

/// A step returns `None` if the simulation has failed.
impl Scenario {
    /// From now on the disks are checked after every step.
    fn watch(&mut self) -> Option<()> {
        let (load, disks, harmed) = (self.load.clone(), self.disks.clone(), self.harmed.clone());
        self.stage.on_step = Some(Box::new(move |world, machines| {
            let before = load.image();
            machines
                .iter()
                .filter_map(|it| it.broker.view())
                .for_each(|view| load.see(&view.image));
            load.poll_count.update(|it| it + 1);
            for topic in load
                .image()
                .topics()
                .filter(|it| before.topic_by_id(it.id) != Some(it))
            {
                world.trace_line(format_args!("{} is {:?}", topic.name, topic.partitions));
            }
            let may_lack = |node: NodeId| harmed.borrow().contains(&(node.0 as usize));
            if before.version() != load.image().version() {
                move_rules::check_change(world, [&before, &load.image()], may_lack)?;
            }
            disks.borrow_mut().check(world, &load, may_lack)
        }));
        self.stage.health_audit = health::audit(self.load.clone());
        if self.has_several_disks() {
            self.move_steps
                .push(self.spawn(several_disks::move_replicas));
        }
        self.stage.run_for(20)
    }

    /// Injects one fault, and then restarts some of the nodes that are down.
    fn inject_fault_and_restart(&mut self) -> Option<()> {
        self.inject_fault()?;
        self.stage.pause(2_500)?;
        for at in 0..self.stage.machines.len() {
            if self.stage.rng.random_bool(0.6) && self.broken != Some(at) {
                self.stage.start(at);
            }
        }
        self.stage.pause(500)
    }

    fn inject_fault(&mut self) -> Option<()> {
        if self.has_several_disks() && self.stage.rng.random_bool(0.3) {
            return self.inject_disk_fault();
        }
        if self.stage.rng.random_bool(0.06) {
            return self.without_moves(Self::lose_majority);
        }
        if self.stage.rng.random_bool(0.1) {
            return self.without_moves(Self::damage_one_of_all_killed);
        }
        self.inject_fault_among(FAULT_KIND_COUNT)
    }

    fn inject_fault_among(&mut self, kind_count: i32) -> Option<()> {
        self.begin_move()?;
        if self.has_several_disks() && self.stage.rng.random_bool(0.3) {
            return self.crash_in_move();
        }
        let coordinator = self.aim_at_commit()?;
        let stage = &mut self.stage;
        let state = self.load.state(Topic::ALL[stage.rng.random_range(0..3)]);
        let (follower, added) = (state.isr.last().copied(), state.adding.first().copied());
        let aimed_at = [state.leader, state.leader, follower, added][stage.rng.random_range(0..4)];
        let aimed_at = coordinator.or(aimed_at);
        let at = aimed_at.map_or(stage.rng.random_range(0..stage.machines.len()), |it| {
            it.0 as usize
        });
        let (host, kind) = (
            stage.machines[at].host,
            stage.rng.random_range(0..kind_count),
        );
        stage
            .world
            .trace_line(format_args!("strike {kind} at node {at}"));
        match kind {
            0..4 => stage.kill(at),
            4..6 => {
                stage.world.kill_in(
                    host,
                    killed_steps::some_word(&mut stage.rng),
                    stage.rng.random_range(0..60),
                );
                stage.pause(1_000)?;
                stage.kill(at);
            }
            6 => (0..stage.machines.len()).for_each(|it| stage.kill(it)),
            7..9 => {
                stage.counts.stops += 1;
                stage.machines[at].begin_stop(&stage.world);
            }
            9..13 => stage.cut_links(host),
            13..15 => stage.end_faults(),
            15 => {
                stage.counts.resets += 1;
                stage.world.reset_connections(host);
                stage.world.set_network_faults(NetworkFaults {
                    late_share: stage.rng.random_range(0.0..0.2),
                    reset: stage.rng.random_range(0.0..0.02),
                    ..NetworkFaults::default()
                });
            }
            16 => {
                stage.counts.clock_jumps += 1;
                let clock = stage.world.clock(host);
                clock.set_wall(TimestampMs(
                    clock.now().0 + stage.rng.random_range(-300_000..300_000),
                ));
                // The drift between any two clocks stays within the margin that leases allow for.
                stage
                    .world
                    .set_clock_drift(host, stage.rng.random_range(-45_000..45_000));
            }
            17..20 => {
                let stall = Duration::from_millis(
                    stage.rng.random_range(1..2_500) / [1, 20][stage.rng.random_range(0..2)],
                );
                self.stall_max = self.stall_max.max(stall);
                stage.world.set_disk_faults(
                    host,
                    DiskFaults {
                        stalls: 0.05,
                        stall,
                        ..DiskFaults::default()
                    },
                );
            }
            20 => {
                self.may_count_as_full_until
                    .insert(NodeId(at as i32), Duration::MAX);
                stage.counts.full_disks += 1;
                stage.machines[at].allowed_exit_errors = DISK_ERRORS;
                stage
                    .world
                    .set_disk_capacity_bytes(host, stage.world.disk_used_bytes(host));
            }
            21 => self.use_up_descriptors(at),
            22..24 => self.move_leaders(),
            24 => self.answer_late(at)?,
            25 => self.without_moves(Self::rolling_restart)?,
            26 if self.is_synced => self.lose_all_power()?,
            26 => self.without_moves(Self::lose_all_power)?,
            27 if self.is_synced && self.broken.is_none() => stage.lose_power(at),
            28 => self.without_moves(Self::damage_all_but_one)?,
            29 => self.without_moves(Self::damage_journals)?,
            30 => self.stall_segment_writes(at),
            31 => self.restart_without_opening(at)?,
            _ => self.harm(at)?,
        }
        Some(())
    }

    fn check_disk_rules(&mut self) -> Option<()> {
        self.settle_stalls()?;
        disk_rules::high_watermarks_are_stored(&mut self.stage, &self.load)?;
        for machine in &mut self.stage.machines {
            machine.allowed_exit_errors = DISK_ERRORS;
        }
        disk_rules::full_disks_do_not_lead(
            &mut self.stage,
            &self.load,
            &self.may_count_as_full_until,
        )
    }

    /// No node reaches another for longer than a group write waits. No controller can replace the coordinator meanwhile, so the writes
    /// that timed out are replicated afterwards in the same leader epoch.
    fn outlast_group_writes(&mut self) -> Option<()> {
        self.stage.run_for(1_000)?;
        self.stage.counts.link_cuts += 1;
        self.stage.set_links(|from, to| from == to);
        self.stage.run_for(6_500)?;
        self.heal()?;
        self.stage.run_for(2_500)?;
        self.move_leaders();
        self.stage.run_for(2_500)
    }

    fn use_up_descriptors(&mut self, at: usize) {
        let stage = &mut self.stage;
        stage.counts.used_up_descriptors += 1;
        stage.machines[at].allowed_exit_errors = DISK_ERRORS;
        let faults = DiskFaults {
            no_descriptor: 0.3,
            ..DiskFaults::default()
        };
        stage.world.set_disk_faults(stage.machines[at].host, faults);
    }

    fn move_leaders(&mut self) {
        let stage = &mut self.stage;
        let broker = &stage.machines[stage.rng.random_range(0..stage.machines.len())].broker;
        for topic in self.load.image().topics() {
            stage.counts.elections += 1;
            broker.elect_leader(Place {
                topic: topic.id.0,
                partition: 0,
            });
        }
    }

    /// Isolates a node, and delays the responses to its last heartbeats until just before it is fenced.
    fn answer_late(&mut self, at: usize) -> Option<()> {
        let host = self.stage.machines[at].host;
        self.stage.counts.link_cuts += 1;
        for (hears, is_heard, time_ms) in [
            (false, true, 250),
            (false, false, 1_300),
            (true, false, 120),
            (false, false, 700),
        ] {
            self.stage
                .set_links(|from, to| (hears || to != host) && (is_heard || from != host));
            self.stage.run_for(time_ms)?;
        }
        // By now more than a session timeout has passed since the last heartbeat that could be answered was sent.
        let now = self.stage.world.clock(host).monotonic();
        let node = NodeId(at as i32);
        let holds_lease = |view: Arc<ClusterView>| view.node == node && now < view.lease.until;
        // A lone broker answers its own heartbeats, so it has a lease even while it is fenced during its start.
        let is_cut_off = self.stage.machines.len() > 1;
        if is_cut_off
            && self.stage.views().any(holds_lease)
            && !self.load.image().nodes().serves(node)
        {
            let violation = format!("broker {node} holds a lease although it is fenced");
            self.stage.world.fail(violation);
        }
        self.stage.run_for(300)
    }

    fn rolling_restart(&mut self) -> Option<()> {
        self.settle()?;
        self.load
            .is_calm
            .set(self.stage.world.now() >= self.may_stall_until);
        for at in 0..self.stage.machines.len() {
            self.stage.counts.stops += 1;
            self.stage.machines[at].begin_stop(&self.stage.world);
            let stalled = self.may_stall_until.saturating_sub(self.stage.world.now());
            let within_ms = 10_000 + stalled.as_millis() as u64;
            self.stage.expect("a broker stops", within_ms, |it| {
                !it.world.is_alive(it.machines[at].host)
            })?;
            self.heal()?;
        }
        self.load.is_calm.set(false);
        self.stage.run_for(100)
    }

    /// Like `settle`, but also waits until all pending disk stalls are over.
    fn settle_stalls(&mut self) -> Option<()> {
        self.settle()?;
        let stalled = self.may_stall_until.saturating_sub(self.stage.world.now());
        self.stage.run_for(stalled.as_millis() as u64)?;
        self.heal()
    }

    /// Heals the cluster, and waits for events that are still pending: an ISR change, a session timeout or a disk stall.
    fn settle(&mut self) -> Option<()> {
        self.heal()?;
        self.may_stall_until = self
            .may_stall_until
            .max(self.stage.world.now() + 8 * self.stall_max);
        self.stage
            .run_for(300 + std::mem::take(&mut self.stall_max).as_millis() as u64)?;
        self.heal()
    }

    fn spawn<F: Future<Output = ()> + 'static>(
        &self,
        client: impl FnOnce(Rc<Load>) -> F + 'static,
    ) -> Running<()> {
        let load = self.load.clone();
        self.stage
            .world
            .spawn_on(self.stage.client_host, "client", || client(load))
    }

    fn finish(&mut self, what: &str, clients: Vec<Running<()>>) -> Option<()> {
        self.stage.expect(what, RECOVERS_WITHIN_MS, |stage| {
            stage.start_all();
            clients.iter().all(Running::is_finished)
        })
    }
}
