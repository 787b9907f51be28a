//! One seed of the single-broker simulation: the broker, its clients, the faults and the checks.

use std::time::Duration;

use corelog_io::planted::Planted;
use corelog_io::simulation::{DiskFaults, NetworkFaults, NodeId, Outcome, PowerLoss, World};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::broker::{Broker, Setup, Started, settings};
use crate::clients::Clients;
use crate::counts::Counts;
use crate::disk_set::DiskSet;
use crate::killed_steps::{self, KilledSteps};
use crate::ledger::Ending;
use crate::load::Load;
use crate::shard_counts::ShardCounts;
use crate::{disk_moves, faults, inspection, log_lines};

mod disturbances;
mod several_disks;

const DISK_BYTES: u64 = 96 << 20;
const SLOW_SYNC_MAX: Duration = Duration::from_secs(10);
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The most operations (reads, writes, opens, sends, spawns, sleeps) that a task may perform without yielding.
const OPERATIONS_WITHOUT_YIELD_MAX: u64 = 100;

/// The result of one seed.
pub struct Report {
    pub failure: Option<String>,
    pub digest: u64,
    pub trace: Vec<String>,
    pub counts: Counts,
    pub killed_steps: KilledSteps,
}

struct Scenario {
    seed: u64,
    /// Set for a planted fault that needs a full ack buffer, and a kill that the buffer must survive.
    fills_ack_buffer: bool,
    world: World,
    rng: StdRng,
    node: NodeId,
    clients: NodeId,
    broker: Broker,
    /// Only with `--disks`.
    disks: Option<DiskSet>,
    load: Load,
    counts: Counts,
    killed_steps: KilledSteps,
    settings: Vec<(String, String)>,
    shard_counts: ShardCounts,
    ending: Option<Ending>,
    /// The disk has failed in this incarnation. The only guarantee left is that acknowledged records are present after the next start.
    is_disk_broken: bool,
    is_disk_full: bool,
    /// The disk had faults during the latest start.
    was_start_disturbed: bool,
    /// Syncs may have stalled, or waited for descriptors, in this incarnation.
    is_disk_slow: bool,
    /// The time since which the broker may have synced nothing. The broker stops writing to a failed log directory.
    unsynced_since: Option<Duration>,
    present: Clients,
}

/// How an incarnation of the broker ends.
#[derive(Clone, Copy, Debug)]
enum End {
    Kill,
    KillAtOperation,
    PowerLoss,
    PowerLossAtOperation,
    Stop,
}

pub fn run(
    has_disks: bool,
    seed: u64,
    keeps_trace: bool,
    planted: Option<Planted>,
    present: Clients,
) -> Report {
    let world = World::new(seed, keeps_trace);
    world.plant(planted);
    world.limit_io_calls(OPERATIONS_WITHOUT_YIELD_MAX);
    let mut rng = world.fork_rng();
    let truncation_interval = Duration::from_millis(rng.random_range(200..5_000));
    world.set_truncation_interval(rng.random_bool(0.6).then_some(truncation_interval));
    let node = world.add_node(DISK_BYTES);
    let clients = world.add_node(1 << 20);
    world.start_process(clients);
    let broker = Broker::new(node);
    let load = Load::new(
        broker.address(),
        world.clock(clients),
        rng.random(),
        crate::fetch_session::are_used(seed, planted),
    );
    let settings = settings(&mut rng);
    let disks = has_disks.then(|| DiskSet::add_to(&world, node, DISK_BYTES, &mut rng));
    let mut scenario = Scenario {
        disks,
        seed,
        fills_ack_buffer: planted == Some(Planted::AckBufferFreedEarly),
        world,
        rng,
        node,
        clients,
        broker,
        load,
        counts: Counts::default(),
        killed_steps: KilledSteps::default(),
        settings,
        shard_counts: ShardCounts::new(seed, planted, node),
        ending: None,
        is_disk_broken: false,
        was_start_disturbed: false,
        is_disk_full: false,
        is_disk_slow: false,
        unsynced_since: None,
        present,
    };
    // An earlier seed of another mode may have damaged files on purpose.
    log_lines::take_damaged_read();
    scenario.play();
    if let Some(line) = log_lines::take_damaged_read().filter(|_| !scenario.has_failed()) {
        scenario.world.fail(format!(
            "a read finds damage although no file was damaged: {line}"
        ));
    }
    let Scenario {
        world,
        load,
        mut counts,
        killed_steps,
        ..
    } = scenario;
    let failure = world.failure().or_else(|| {
        let violations = load.with(|it| it.violations().to_vec());
        (!violations.is_empty()).then(|| violations.join("\n"))
    });
    load.with(|it| {
        counts.acked = it.acked_count;
        counts.idempotent = it.idempotent_count;
        counts.commits = it.commit_count;
        counts.read = it.read_count;
        counts.admin = it.admin_count;
        counts.assignments = it.assignment_count;
    });
    counts.virtual_seconds = world.now().as_secs();
    counts.set_reached(&world);
    counts.events = world.event_count();
    counts.io_calls_max = world.io_calls_max();
    Report {
        failure,
        digest: world.digest(),
        trace: world.trace(),
        counts,
        killed_steps,
    }
}

impl Scenario {
    fn play(&mut self) {
        let (present, load) = (self.present, self.load.clone());
        drop(
            self.world
                .spawn_on(self.clients, "clients", move || present.run(load)),
        );
        if self.disks.is_some() {
            let load = self.load.clone();
            drop(
                self.world
                    .spawn_on(self.clients, "disk moves", || disk_moves::run(load)),
            );
        }
        let starts = self.rng.random_range(2..6);
        for _ in 0..starts {
            if self.has_failed() || !self.start_and_inspect() {
                return;
            }
            self.live();
            if self.has_failed() {
                return;
            }
            self.end_incarnation();
            if self.disks.is_some()
                && !self.has_failed()
                && !self.is_disk_full
                && self.rng.random_bool(0.3)
            {
                self.start_without_one_disk();
            }
        }
        // The last incarnation runs without faults. A fault of its start can still take a directory offline, and then another one follows.
        loop {
            if self.has_failed() || !self.start_and_inspect() {
                return;
            }
            self.load.open();
            self.run_for(Duration::from_secs(3));
            if !(self.was_start_disturbed && self.broker.has_offline_directory()) {
                break;
            }
            self.end_incarnation();
        }
        self.load.end();
        let load = self.load.clone();
        let outcome = self
            .world
            .run_until(Duration::from_secs(120), || load.is_idle());
        if outcome == Outcome::TimedOut {
            self.world
                .fail("clients are still busy after two minutes".to_owned());
        }
        if self.has_failed() {
            return;
        }
        self.load.close();
        if self.disks.is_some() {
            self.expect_single_copies();
        }
        if !self.broker.stop(&self.world) {
            self.world
                .fail("an undisturbed stop was not clean".to_owned());
        }
        self.ended(Ending::Stopped);
        if !self.has_failed() && self.start_and_inspect() {
            self.world.kill(self.node);
        }
    }

    fn has_failed(&self) -> bool {
        self.world.failure().is_some() || self.load.with(|it| !it.violations().is_empty())
    }

    /// Starts the broker, again if a fault hits the start, and inspects it. Returns false if the seed has failed.
    fn start_and_inspect(&mut self) -> bool {
        for _ in 0..20 {
            self.note_killed_step();
            if self.counts.starts == 0 && self.rng.random_bool(0.3) {
                self.world.kill_in(self.node, "Create of", 0);
            } else if self.rng.random_bool(0.25) {
                // The first start only creates the data directory, so it has fewer operations.
                let lengths = if self.counts.starts == 0 {
                    [20, 60]
                } else {
                    [150, 600]
                };
                let within = lengths[self.rng.random_range(0..2)];
                let after = self.rng.random_range(0..within);
                self.world.kill_at_operation(self.node, after);
            }
            // A start that finds the directories rearranged needs room for the table.
            if let Some(disks) = self.disks.as_mut().filter(|_| !self.is_disk_full) {
                disks.rearrange(&self.world, &mut self.rng);
            }
            let setup = self.draw_setup();
            self.counts.starts += 1;
            self.counts.truncations += self.broker.truncation_count();
            let is_disturbed = self.rng.random_bool(0.15);
            self.was_start_disturbed = is_disturbed;
            if is_disturbed {
                self.world
                    .set_disk_faults(self.node, faults::of_start(&mut self.rng));
            }
            let skips_partitions =
                !is_disturbed && self.ending.is_some() && self.rng.random_bool(0.12);
            if skips_partitions {
                let faults = faults::of_unopened_partitions(&mut self.rng);
                self.world.set_disk_faults(self.node, faults);
            }
            let started = self.broker.start(&self.world, &setup);
            self.world.set_disk_faults(self.node, DiskFaults::default());
            match started {
                Started::Serves if self.broker.lacks_directory => {
                    if !is_disturbed {
                        self.world
                            .fail("a sound log directory is offline".to_owned());
                        return false;
                    }
                    self.world.kill(self.node);
                    self.counts.refused_starts += 1;
                    self.lose_power_or_not(0.3);
                    continue;
                }
                Started::Serves if skips_partitions && self.rng.random_bool(0.5) => {
                    // The next start finds journal entries that were kept for unopened partitions, or partly released.
                    self.world
                        .run_for(Duration::from_millis(self.rng.random_range(0..3) * 600));
                    if self.world.is_alive(self.node) {
                        self.world.kill(self.node);
                    }
                    self.counts.kills_in_start += 1;
                    self.lose_power_or_not(0.3);
                    continue;
                }
                Started::Serves => {}
                Started::Refused(why)
                    if (is_disturbed || skips_partitions) && why.contains('/') =>
                {
                    // The error names the file that the fault hit. The next start must still find all data.
                    self.counts.refused_starts += 1;
                    self.lose_power_or_not(0.3);
                    continue;
                }
                Started::Died => {
                    self.counts.kills_in_start += 1;
                    self.lose_power_or_not(0.5);
                    continue;
                }
                Started::Refused(why) => {
                    self.world.fail(format!("a start is refused: {why}"));
                    return false;
                }
            }
            let (load, inspected) = (self.load.clone(), self.load.clone());
            let ending = self.ending;
            let inspection = self.world.spawn_on(self.clients, "inspection", move || {
                inspection::inspect(load, ending)
            });
            let (world, node) = (&self.world, self.node);
            let outcome = world.run_until(Duration::from_secs(300), || {
                inspection.is_finished()
                    || !world.is_alive(node)
                    || inspected.with(|it| !it.violations().is_empty())
            });
            match outcome {
                Outcome::Failed => return false,
                Outcome::TimedOut => {
                    world.fail("an inspection has not ended after five minutes".to_owned());
                    return false;
                }
                Outcome::Done => {}
            }
            if self.has_failed() {
                return false;
            }
            self.world.spare(self.node);
            if !self.world.is_alive(self.node) {
                // The checks so far count. The next inspection covers the rest, and must allow for both crashes.
                self.counts.kills_in_start += 1;
                self.world.run_for(Duration::from_millis(100));
                self.lose_power_or_not(0.5);
                continue;
            }
            if inspection.join().is_err() {
                self.world
                    .fail("a broker that lives closed a connection".to_owned());
                return false;
            }
            self.ending = None;
            self.unsynced_since = None;
            if std::mem::take(&mut self.is_disk_full) {
                self.world.set_disk_capacity_bytes(self.node, DISK_BYTES);
                self.disks
                    .iter()
                    .for_each(|disks| disks.end_faults(&self.world));
            }
            return !self.has_failed();
        }
        self.world.fail("twenty starts were not enough".to_owned());
        false
    }

    fn draw_setup(&mut self) -> Setup {
        let mut settings = self.settings.clone();
        if let Some(disks) = &self.disks {
            settings.extend(disks.settings(&mut self.rng));
        }
        let setup = Setup::draw(&settings, 3, &mut self.rng).with_shards(&mut self.shard_counts);
        if self.fills_ack_buffer {
            setup.with_one_small_ack_buffer()
        } else {
            setup
        }
    }

    fn note_killed_step(&mut self) {
        if let Some(killed_in) = self.world.take_killed_in(self.node) {
            self.killed_steps.note(self.seed, &killed_in);
        }
    }

    /// Runs the clients and injects faults for one incarnation.
    fn live(&mut self) {
        (self.is_disk_broken, self.is_disk_slow) = (false, false);
        self.load.set_slow(false);
        self.load.open();
        let rounds = self.rng.random_range(0..6);
        for _ in 0..rounds {
            let wait_ms = self.rng.random_range(100..3_000);
            self.run_for(Duration::from_millis(wait_ms));
            if self.has_failed() {
                return;
            }
            if self.is_disk_full {
                return;
            }
            match self.rng.random_range(0..14) {
                7 | 12 | 13 if self.disks.is_some() => self.disturb_one_disk(),
                3 => self.cut_link(),
                4..6 => self.elect_leaders(),
                6 => self.stall_segment_writes(),
                8 => self.fill_disk(),
                9 => self.break_disk(),
                10 => self.use_up_descriptors(),
                11 => self.jump_clock(),
                0 => {
                    self.counts.resets += 1;
                    self.world.reset_connections(self.node);
                }
                1 => {
                    let faults = NetworkFaults {
                        late_share: self.rng.random_range(0.0..0.1),
                        reset: self.rng.random_range(0.0..0.01),
                        ..NetworkFaults::default()
                    };
                    self.load.set_slow(true);
                    self.world.set_network_faults(faults);
                }
                2 => {
                    let faults = DiskFaults {
                        stalls: self.rng.random_range(0.0..0.05),
                        stall: Duration::from_millis(self.rng.random_range(1..2_000)),
                        ..DiskFaults::default()
                    };
                    self.load.set_slow(true);
                    self.is_disk_slow = true;
                    self.world.set_disk_faults(self.node, faults);
                }
                _ => {}
            }
        }
    }

    fn end_incarnation(&mut self) {
        let end = match self.rng.random_range(0..10) {
            _ if self.fills_ack_buffer => End::Kill,
            0..2 => End::Kill,
            2..5 => End::KillAtOperation,
            5..6 => End::PowerLoss,
            6..9 => End::PowerLossAtOperation,
            _ => End::Stop,
        };
        self.world
            .trace_line(format_args!("this life ends: {end:?}"));
        let mut is_clean = false;
        match end {
            End::Kill | End::PowerLoss => {}
            End::KillAtOperation | End::PowerLossAtOperation => {
                let after = match self.rng.random_bool(0.5) {
                    true => self.rng.random_range(0..30),
                    false => self.rng.random_range(0..600),
                };
                match self.rng.random_bool(0.4) {
                    _ if self.disks.is_some() && self.rng.random_bool(0.7) => {
                        let (word, after) = disk_moves::some_step(&mut self.rng);
                        self.world.kill_in(self.node, word, after);
                    }
                    true => {
                        let word = killed_steps::some_word(&mut self.rng);
                        self.world.kill_in(self.node, word, after);
                    }
                    false => self.world.kill_at_operation(self.node, after),
                }
                let (world, node) = (&self.world, self.node);
                world.run_until(Duration::from_secs(10), || !world.is_alive(node));
                world.spare(node);
            }
            End::Stop => {
                if self.rng.random_bool(0.5) {
                    let after = self.rng.random_range(0..80);
                    self.world.kill_at_operation(self.node, after);
                }
                self.counts.stops += 1;
                self.end_stalls();
                is_clean = self.broker.stop(&self.world);
                if is_clean {
                    // The ledger does not record this power loss: after a clean shutdown, it must lose nothing.
                    self.world
                        .lose_power(self.node, PowerLoss::random(&mut self.rng));
                }
                self.world.spare(self.node);
            }
        }
        if self.world.failure().is_some() {
            return;
        }
        if self.world.is_alive(self.node) {
            self.world.kill(self.node);
        }
        let at = self.note_unsynced();
        self.load.close();
        self.counts.kills += 1;
        if is_clean {
            self.ended(Ending::Stopped);
        } else {
            self.counts.caching_kills += u64::from(self.load.with(|ledger| ledger.is_caching()));
            self.ended(Ending::Killed { at });
        }
        // Responses that the broker had already sent still arrive.
        self.run_for(Duration::from_secs(1));
        if !is_clean {
            // Count the kill only after that wait: it may have dropped a record whose ack has just arrived.
            self.load.note_kill();
        }
        match end {
            End::PowerLoss | End::PowerLossAtOperation => self.lose_power_or_not(1.0),
            _ => {}
        }
        self.world.set_disk_faults(self.node, DiskFaults::default());
        self.world.set_network_faults(NetworkFaults::default());
        for disk in self.disks.iter().flat_map(|disks| disks.disks(&self.world)) {
            disk.set_faults(None);
        }
    }

    /// Notes that the broker may sync nothing more. Returns the time since which writes may be unsynced.
    fn note_unsynced(&mut self) -> Duration {
        let late = SLOW_SYNC_MAX * u32::from(self.is_disk_slow);
        *self
            .unsynced_since
            .get_or_insert(self.load.now().saturating_sub(late))
    }

    fn lose_power_or_not(&mut self, share: f64) {
        if !self.rng.random_bool(share) {
            return;
        }
        self.counts.power_losses += 1;
        let loss = PowerLoss::random(&mut self.rng);
        let at = self.unsynced_since.unwrap_or(self.load.now());
        faults::lose_power_or_remount(&self.world, self.node, loss);
        self.load.note_power_loss();
        self.ended(Ending::PowerLost { at });
    }

    /// Records how the process ended. If it ends several times between two inspections, the first power loss counts, or else the first kill.
    fn ended(&mut self, how: Ending) {
        self.ending = match (self.ending, how) {
            (Some(Ending::Killed { .. }), Ending::PowerLost { .. })
            | (Some(Ending::Stopped) | None, _) => Some(how),
            (first, _) => first,
        };
    }

    /// Runs the simulation in short steps, and checks the memory and the traffic counters after each step.
    fn run_for(&mut self, time: Duration) {
        let until = self.world.now() + time;
        while self.world.now() < until && self.world.failure().is_none() {
            let left = until - self.world.now();
            self.world.run_for(left.min(MEMORY_CHECK_INTERVAL));
            if self.world.is_alive(self.node)
                && let Some(excess) = self.broker.check_memory(self.world.now())
            {
                self.world.fail(format!("too much memory: {excess}"));
            }
            if self.world.is_alive(self.node)
                && let Some(violation) = self.broker.check_traffic(self.world.now())
            {
                self.world.fail(violation);
            }
        }
    }
}
