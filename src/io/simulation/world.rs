//! The interface through which a test drives the simulation.

use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::blocking::Call;
use super::context::{self, Here, enter};
use super::device::DeviceCall;
use super::disk::PowerLoss;
use super::disks::{DiskId, Disks};
use super::faults::{DiskFaults, NetworkFaults};
use super::network::Network;
use super::node::{Node, NodeId, ProcessState};
use super::panics::catch_panics_of_worlds;
use super::schedule::{Due, Ready, Schedule, Spawned, spawn_executor};
use super::trace::Trace;
use crate::clock::Clock;
use crate::test_hooks::planted::Planted;
use crate::test_hooks::reached::Reached;
use corelog_base::model::TimestampMs;

/// Every simulation starts on 2026-01-01.
const WALL_AT_START: TimestampMs = TimestampMs(1_767_225_600_000);

/// The state that all simulated objects of a world share.
pub(super) struct Shared {
    pub state: RefCell<State>,
    pub ready: Arc<Ready>,
}

pub(super) struct State {
    pub now_ns: u64,
    pub rng: StdRng,
    pub schedule: Schedule,
    pub network: Network,
    pub trace: Trace,
    /// Blocking calls that have not started yet.
    pub calls: BTreeMap<u64, Call>,
    pub next_call: u64,
    /// How long the current blocking call has been stalled by its disk.
    pub stalled_ns: u64,
    /// The hung disk that the current blocking call has used, if any.
    pub hung_on: Option<DiskId>,
    /// Whether a blocking call is currently running.
    pub is_in_call: bool,
    pub interrupted_count: usize,
    pub device_calls: BTreeMap<u64, DeviceCall>,
    /// The number of calls into this crate since the running task last had a chance to yield. `io_calls_max` is the highest count so far.
    io_calls: u64,
    io_calls_max: u64,
    /// The run fails if `io_calls` exceeds this limit.
    io_calls_limit: u64,
    truncation_interval: Option<Duration>,
    reached_counts: [u64; Reached::ALL.len()],
    pub nodes: Vec<Node>,
    failure: Option<String>,
}

impl State {
    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id.index()]
    }

    pub fn node_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[id.index()]
    }

    pub fn trace_line(&mut self, line: fmt::Arguments<'_>) {
        self.trace.trace_line(self.now_ns, line);
    }

    pub fn advance_to(&mut self, ns: u64) {
        let passed_ns = ns.saturating_sub(self.now_ns);
        if passed_ns == 0 {
            return;
        }
        self.now_ns = ns;
        for node in &mut self.nodes {
            node.let_pass(passed_ns);
        }
    }

    /// Counts one `io` call of the current task. Panics if the task makes too many calls without yielding, because it may be in an endless loop.
    pub fn count_io_call(&mut self) {
        if context::here().is_none_or(|here| here.executor.is_none()) {
            return;
        }
        self.io_calls += 1;
        self.io_calls_max = self.io_calls_max.max(self.io_calls);
        if self.io_calls > self.io_calls_limit && !self.has_failed() {
            let (steps, trace) = (self.io_calls, Backtrace::force_capture());
            self.fail(format!(
                "an event-loop iteration is still running after {steps} steps:\n{trace}"
            ));
            panic!("an event-loop iteration is too long");
        }
    }

    /// Resets the count of `io` calls, at a point where other tasks could run.
    pub fn reset_io_calls(&mut self) {
        self.io_calls = 0;
    }

    fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub fn fail(&mut self, why: String) {
        self.trace_line(format_args!("FAILED: {why}"));
        self.failure.get_or_insert(why);
    }
}

/// Adds a line to the trace. Does nothing outside a simulation.
pub fn trace_line(line: fmt::Arguments<'_>) {
    if context::here().is_some()
        && let Some(world) = context::world_if_any()
        && let Ok(mut state) = world.state.try_borrow_mut()
    {
        state.trace_line(line);
    }
}

pub(crate) fn count_reached(path: Reached) {
    if context::here().is_some() {
        context::world().state.borrow_mut().reached_counts[path as usize] += 1;
    }
}

/// See [`World::set_truncation_interval`].
pub(crate) fn truncation_interval() -> Option<Duration> {
    context::here()?;
    context::world().state.borrow().truncation_interval
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The awaited condition became true.
    Done,
    /// The time limit expired first.
    TimedOut,
    /// A node panicked, or the test reported a failure.
    Failed,
}

/// The simulated nodes, with their disks, network and time. A thread can have only one world at a time.
pub struct World {
    pub(super) shared: Rc<Shared>,
}

impl World {
    /// Creates a simulation from `seed`. A panic inside it is not printed, but recorded as the failure of the run.
    pub fn new(seed: u64, keeps_trace: bool) -> Self {
        catch_panics_of_worlds();
        let state = State {
            now_ns: 0,
            rng: StdRng::seed_from_u64(seed),
            schedule: Schedule::default(),
            network: Network::default(),
            trace: Trace::new(keeps_trace),
            calls: BTreeMap::new(),
            next_call: 0,
            stalled_ns: 0,
            hung_on: None,
            is_in_call: false,
            interrupted_count: 0,
            device_calls: BTreeMap::new(),
            io_calls: 0,
            io_calls_max: 0,
            io_calls_limit: u64::MAX,
            truncation_interval: None,
            reached_counts: Default::default(),
            nodes: Vec::new(),
            failure: None,
        };
        let shared = Rc::new(Shared {
            state: RefCell::new(state),
            ready: Arc::default(),
        });
        context::set_world(Some(Rc::clone(&shared)));
        Self { shared }
    }

    /// Makes shards that start after this call truncate the log of one of their partitions, for testing, about once per `interval`.
    pub fn set_truncation_interval(&self, interval: Option<Duration>) {
        self.shared.state.borrow_mut().truncation_interval = interval;
    }

    /// Enables a deliberate bug on all nodes.
    pub fn plant(&self, planted: Option<Planted>) {
        context::plant(planted);
    }

    /// Adds a machine on which no process runs yet.
    pub fn add_node(&self, capacity_bytes: u64) -> NodeId {
        let mut state = self.shared.state.borrow_mut();
        let id = NodeId(u16::try_from(state.nodes.len()).expect("a world of few nodes"));
        let node = Node::new(capacity_bytes, WALL_AT_START);
        node.clock.advance(Duration::from_nanos(state.now_ns));
        state.nodes.push(node);
        id
    }

    /// Starts a new process on the node. Panics if the node already has one.
    pub fn start_process(&self, node: NodeId) {
        let mut state = self.shared.state.borrow_mut();
        state.trace_line(format_args!("node {} begins", node.0));
        let node = state.node_mut(node);
        assert!(node.process == ProcessState::Off, "a node has one process");
        node.process = ProcessState::Running;
        node.incarnation += 1;
        node.operations_left = None;
        node.failed_syncs.clear();
    }

    /// Runs `work` as blocking code of the node's process. Returns `None` if the process died or panicked during `work`.
    pub fn run_on<T>(&self, node: NodeId, work: impl FnOnce() -> T) -> Option<T> {
        let here = self.here(node);
        let result = self.shared.guarded(here, work);
        let is_alive = self.shared.state.borrow().runs(here);
        self.shared.reap_killed_processes();
        result.filter(|_| is_alive)
    }

    /// Starts an executor on the node.
    pub fn spawn_on<T: 'static, M: Future<Output = T> + 'static>(
        &self,
        node: NodeId,
        name: &str,
        main: impl FnOnce() -> M + 'static,
    ) -> Running<T> {
        let here = self.here(node);
        Running(enter(here, || spawn_executor(name, main)))
    }

    fn here(&self, node: NodeId) -> Here {
        let state = self.shared.state.borrow();
        Here {
            node,
            incarnation: state.node(node).incarnation,
            executor: None,
        }
    }

    /// Runs the simulation until `is_done` returns true, the run fails, or `limit` has passed.
    pub fn run_until(&self, limit: Duration, mut is_done: impl FnMut() -> bool) -> Outcome {
        let limit_ns = u64::try_from(limit.as_nanos()).expect("less than 584 years");
        let until_ns = {
            let mut state = self.shared.state.borrow_mut();
            let until_ns = state.now_ns + limit_ns;
            // Schedule an empty event at the deadline, so that the time advances to it even if nothing else is due.
            state.schedule.at(until_ns, Due::Run(Box::new(|_| {})));
            until_ns
        };
        loop {
            if self.shared.state.borrow().has_failed() {
                return Outcome::Failed;
            }
            if is_done() {
                return Outcome::Done;
            }
            if self.shared.state.borrow().now_ns >= until_ns {
                return Outcome::TimedOut;
            }
            self.shared.step();
        }
    }

    /// Runs the simulation for `time`. Returns `Done` unless the run fails.
    pub fn run_for(&self, time: Duration) -> Outcome {
        match self.run_until(time, || false) {
            Outcome::TimedOut => Outcome::Done,
            outcome => outcome,
        }
    }

    /// Kills the process at once, as `kill -9` does. The machine keeps running, so unsynced writes survive.
    pub fn kill(&self, node: NodeId) {
        self.shared.state.borrow_mut().node_mut(node).process = ProcessState::Dying;
        self.shared.reap_killed_processes();
    }

    /// Kills the process during a future disk operation, after `after` more operations.
    pub fn kill_at_operation(&self, node: NodeId, after: u64) {
        let mut state = self.shared.state.borrow_mut();
        let node = state.node_mut(node);
        node.killed_at = Some(node.disk_operations + after);
        node.killed_at_word = None;
    }

    /// Like `kill_at_operation`, but then waits for a disk change whose description, such as "Rename of /data/orders-0/...", contains `word`.
    pub fn kill_in(&self, node: NodeId, word: &'static str, after: u64) {
        self.kill_at_operation(node, after);
        let mut state = self.shared.state.borrow_mut();
        state.node_mut(node).killed_at_word = Some(word);
    }

    /// Cancels a pending `kill_at_operation` or `kill_in`.
    pub fn spare(&self, node: NodeId) {
        self.shared.state.borrow_mut().node_mut(node).killed_at = None;
    }

    /// Simulates a power loss: kills the process if there is one, closes its files, and discards unsynced changes at the rates in `loss`.
    pub fn lose_power(&self, node: NodeId, loss: PowerLoss) {
        self.drop_unsynced(node, loss);
        self.shared.state.borrow_mut().node_mut(node).boot_count += 1;
    }

    /// Like `lose_power`, but without a reboot or a new mount, so the next process cannot tell it from a kill.
    pub fn fail_volume(&self, node: NodeId, loss: PowerLoss) {
        self.drop_unsynced(node, loss);
        self.shared
            .state
            .borrow_mut()
            .node_mut(node)
            .disks
            .set_tampered();
    }

    fn drop_unsynced(&self, node: NodeId, loss: PowerLoss) {
        if self.is_alive(node) {
            self.kill(node);
        }
        let state = &mut *self.shared.state.borrow_mut();
        state.trace_line(format_args!("node {} loses its power: {loss:?}", node.0));
        for disk in state.nodes[node.index()].disks.iter_mut() {
            disk.lose_power(loss, &mut state.rng);
        }
    }

    /// Copies all disks of a node. Panics if the node's process is running.
    pub fn copy_disk(&self, node: NodeId) -> DiskCopy {
        assert!(!self.is_alive(node), "a disk is copied at rest");
        DiskCopy(self.shared.state.borrow().node(node).disks.clone())
    }

    /// Gives a test direct access to a node's files. Injected faults do not affect this access.
    pub fn with_files<T>(&self, node: NodeId, work: impl FnOnce(super::Files<'_>) -> T) -> T {
        work(super::Files::of(
            &mut self.shared.state.borrow_mut().node_mut(node).disks,
        ))
    }

    /// Replaces the disks of a node. Panics if the node's process is running.
    pub fn replace_disk(&self, node: NodeId, disk: &DiskCopy) {
        assert!(!self.is_alive(node), "a disk is replaced at rest");
        let mut disks = disk.0.clone();
        disks.set_tampered();
        self.shared.state.borrow_mut().node_mut(node).disks = disks;
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        self.shared.state.borrow().node(node).process == ProcessState::Running
    }

    /// Returns the description of the disk operation during which the node was last killed, if the kill hit an operation.
    pub fn take_killed_in(&self, node: NodeId) -> Option<String> {
        self.shared
            .state
            .borrow_mut()
            .node_mut(node)
            .killed_in
            .take()
    }

    pub fn clock(&self, node: NodeId) -> Clock {
        self.shared.state.borrow().node(node).clock.clone()
    }

    /// Makes the node's clock run fast by `ppm` parts per million.
    pub fn set_clock_drift(&self, node: NodeId, ppm: i64) {
        self.shared.state.borrow_mut().node_mut(node).drift_ppm = ppm;
    }

    pub fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) {
        let mut state = self.shared.state.borrow_mut();
        state.trace_line(format_args!("node {}: {faults:?}", node.0));
        state.node_mut(node).faults = faults;
    }

    pub fn set_network_faults(&self, faults: NetworkFaults) {
        let mut state = self.shared.state.borrow_mut();
        state.trace_line(format_args!("{faults:?}"));
        state.network.set_faults(faults);
    }

    /// Brings the link from `from` to `to` up or down. The opposite direction is not affected.
    pub fn set_link(&self, from: NodeId, to: NodeId, is_up: bool) {
        let mut state = self.shared.state.borrow_mut();
        let word = if is_up { "up" } else { "cut" };
        state.trace_line(format_args!(
            "the way from {} to {} is {word}",
            from.0, to.0
        ));
        state.network.set_link(from, to, is_up);
    }

    /// Delays every later packet to or from the node by `one_way`.
    pub fn set_distance(&self, node: NodeId, one_way: Duration) {
        let mut state = self.shared.state.borrow_mut();
        state.network.set_distance(node, one_way);
    }

    /// Resets all connections of the node.
    pub fn reset_connections(&self, node: NodeId) {
        self.shared.reset_connections(node);
    }

    pub fn disk_used_bytes(&self, node: NodeId) -> u64 {
        self.disk(node, DiskId::ROOT).used_bytes()
    }

    pub fn set_disk_capacity_bytes(&self, node: NodeId, bytes: u64) {
        let mut state = self.shared.state.borrow_mut();
        state.trace_line(format_args!("node {}: a disk of {bytes} bytes", node.0));
        state.node_mut(node).disks[DiskId::ROOT].set_capacity_bytes(bytes);
    }

    /// The simulated time since the world was created.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.shared.state.borrow().now_ns)
    }

    /// Returns a separate generator for the test, so that the test's random numbers do not depend on how many the world uses later.
    pub fn fork_rng(&self) -> StdRng {
        StdRng::seed_from_u64(self.shared.state.borrow_mut().rng.random())
    }

    pub fn trace_line(&self, line: fmt::Arguments<'_>) {
        self.shared.state.borrow_mut().trace_line(line);
    }

    pub fn fail(&self, why: String) {
        self.shared.state.borrow_mut().fail(why);
    }

    pub fn failure(&self) -> Option<String> {
        self.shared.state.borrow().failure.clone()
    }

    /// The digest of the trace. Two runs with the same seed have the same digest.
    pub fn digest(&self) -> u64 {
        self.shared.state.borrow().trace.digest()
    }

    pub fn event_count(&self) -> u64 {
        self.shared.state.borrow().trace.event_count()
    }

    pub fn trace(&self) -> Vec<String> {
        let state = self.shared.state.borrow();
        state.trace.lines().map(str::to_owned).collect()
    }

    /// Fails the run if a task makes more than `most` calls to `io` without a chance to yield.
    pub fn limit_io_calls(&self, most: u64) {
        self.shared.state.borrow_mut().io_calls_limit = most;
    }

    /// The most calls to `io` that any task has made without a chance to yield.
    pub fn io_calls_max(&self) -> u64 {
        self.shared.state.borrow().io_calls_max
    }

    /// How often a rare code path was reached.
    pub fn reached_count(&self, path: Reached) -> u64 {
        self.shared.state.borrow().reached_counts[path as usize]
    }

    /// The number of reboots of the node. Each power loss causes one.
    pub fn boot_count(&self, node: NodeId) -> u32 {
        self.shared.state.borrow().node(node).boot_count
    }

    pub fn task_count(&self) -> usize {
        self.shared.state.borrow().schedule.task_count()
    }
}

/// The packets with bytes that the two nodes have sent to each other.
pub fn packet_count(world: &World, one: NodeId, other: NodeId) -> u64 {
    let counts = &world.shared.state.borrow().network.packet_counts;
    let links = [(one, other), (other, one)];
    links.iter().filter_map(|link| counts.get(link)).sum()
}

impl Drop for World {
    fn drop(&mut self) {
        // Drop the tasks before the world, because their destructors access the world.
        self.shared.drop_tasks(|_| true);
        let left = {
            let mut state = self.shared.state.borrow_mut();
            (
                std::mem::take(&mut state.calls),
                std::mem::take(&mut state.schedule),
                std::mem::take(&mut state.device_calls),
            )
        };
        drop(left);
        context::set_world(None);
        context::plant(None);
    }
}

/// A copy of all disks of a node, from [`World::copy_disk`].
#[derive(Debug)]
pub struct DiskCopy(Disks);

/// A handle to a running executor.
#[derive(Debug)]
pub struct Running<T>(Spawned<T>);

impl<T> Running<T> {
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    /// Returns the result of the executor's main task. Panics if that task has not completed.
    pub fn join(self) -> T {
        self.0.join()
    }
}
