//! The interface through which a test drives the simulation.

use std::any::Any;
use std::backtrace::Backtrace;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::sync::{Arc, Once};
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
use super::node::{Life, Node, NodeId};
use super::schedule::{Due, Ready, Schedule, Spawned, spawn_executor};
use super::trace::Trace;
use crate::clock::Clock;
use crate::test_hooks::planted::Planted;
use crate::test_hooks::reached::Reached;
use corelog_base::model::TimestampMs;

/// 2026-01-01, when every world begins.
const WALL_AT_START: TimestampMs = TimestampMs(1_767_225_600_000);

/// What everything inside the world shares.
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
    /// Blocking calls that have not begun.
    pub calls: BTreeMap<u64, Call>,
    pub next_call: u64,
    /// What the blocking call that runs now has waited for its disk.
    pub stalled_ns: u64,
    /// The hung disk that this call has used.
    pub hung_on: Option<DiskId>,
    /// The code that runs now is that of a blocking call.
    pub is_in_call: bool,
    pub interrupted_count: usize,
    pub device_calls: BTreeMap<u64, DeviceCall>,
    /// Calls of io since the turn that runs now began or could have ended, and the most that there were.
    turn_steps: u64,
    turn_steps_max: u64,
    /// More of them are a failure.
    turn_steps_limit: u64,
    truncation_interval: Option<Duration>,
    reached_counts: [u64; Reached::ALL.len() + Reached::LATER.len()],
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

    pub fn tell(&mut self, line: fmt::Arguments<'_>) {
        self.trace.tell(self.now_ns, line);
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

    /// A task's code does one more thing before others have their turn. Panics where it does too many, since it may go on for ever.
    pub fn count_turn_step(&mut self) {
        if context::here().is_none_or(|here| here.executor.is_none()) {
            return;
        }
        self.turn_steps += 1;
        self.turn_steps_max = self.turn_steps_max.max(self.turn_steps);
        if self.turn_steps > self.turn_steps_limit && !self.has_failed() {
            let (steps, trace) = (self.turn_steps, Backtrace::force_capture());
            self.fail(format!(
                "an event-loop iteration is still running after {steps} steps:\n{trace}"
            ));
            panic!("an event-loop iteration is too long");
        }
    }

    /// Others may have their turn here.
    pub fn begin_turn(&mut self) {
        self.turn_steps = 0;
    }

    fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub fn fail(&mut self, why: String) {
        self.tell(format_args!("FAILED: {why}"));
        self.failure.get_or_insert(why);
    }
}

/// A line for the trace, from inside a world; nothing elsewhere.
pub fn tell(line: fmt::Arguments<'_>) {
    if context::here().is_some()
        && let Some(world) = context::world_if_any()
        && let Ok(mut state) = world.state.try_borrow_mut()
    {
        state.tell(line);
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
    /// What was waited for came true.
    Done,
    /// The time was over first.
    TimedOut,
    /// A panic, or what the driver called a failure.
    Failed,
}

/// Nodes, their disks and networks, and the time that passes for all of them. One at a time on a thread.
pub struct World {
    pub(super) shared: Rc<Shared>,
}

impl World {
    /// Panics in it are printed nowhere: they are its failure.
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
            turn_steps: 0,
            turn_steps_max: 0,
            turn_steps_limit: u64::MAX,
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

    /// Shards that start from now on put a partition through a role that ends with a truncation, about once in this time.
    pub fn set_truncation_interval(&self, interval: Option<Duration>) {
        self.shared.state.borrow_mut().truncation_interval = interval;
    }

    /// Has its nodes make a mistake.
    pub fn plant(&self, planted: Option<Planted>) {
        context::plant(planted);
    }

    /// A machine without a process.
    pub fn add_node(&self, capacity_bytes: u64) -> NodeId {
        let mut state = self.shared.state.borrow_mut();
        let id = NodeId(u16::try_from(state.nodes.len()).expect("a world of few nodes"));
        let node = Node::new(capacity_bytes, WALL_AT_START);
        node.clock.advance(Duration::from_nanos(state.now_ns));
        state.nodes.push(node);
        id
    }

    /// A process begins on the node, which has none.
    pub fn begin_life(&self, node: NodeId) {
        let mut state = self.shared.state.borrow_mut();
        state.tell(format_args!("node {} begins", node.0));
        let node = state.node_mut(node);
        assert!(node.life == Life::Off, "a node has one process");
        node.life = Life::Running;
        node.lives += 1;
        node.operations_left = None;
        node.failed_syncs.clear();
    }

    /// Runs `work` as code of the node's process that blocks. `None` if the process died or panicked in it.
    pub fn run_on<T>(&self, node: NodeId, work: impl FnOnce() -> T) -> Option<T> {
        let here = self.here(node);
        let result = self.shared.guarded(here, work);
        let is_alive = self.shared.state.borrow().runs(here);
        self.shared.bury_the_dying();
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
            life: state.node(node).lives,
            executor: None,
        }
    }

    /// Lets things happen until `is_done` or so much time has passed.
    pub fn run_until(&self, limit: Duration, mut is_done: impl FnMut() -> bool) -> Outcome {
        let limit_ns = u64::try_from(limit.as_nanos()).expect("less than 584 years");
        let until_ns = {
            let mut state = self.shared.state.borrow_mut();
            let until_ns = state.now_ns + limit_ns;
            // Something is due then, so that time gets there.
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

    /// Whether nothing failed in that time.
    pub fn run_for(&self, time: Duration) -> Outcome {
        match self.run_until(time, || false) {
            Outcome::TimedOut => Outcome::Done,
            outcome => outcome,
        }
    }

    /// Ends the process at once, as `kill -9` does. The machine and its disk's cache go on.
    pub fn kill(&self, node: NodeId) {
        self.shared.state.borrow_mut().node_mut(node).life = Life::Dying;
        self.shared.bury_the_dying();
    }

    /// Has the process killed in its `after`th operation of the disk from now.
    pub fn kill_at_operation(&self, node: NodeId, after: u64) {
        let mut state = self.shared.state.borrow_mut();
        let node = state.node_mut(node);
        node.killed_at = Some(node.disk_operations + after);
        node.killed_at_word = None;
    }

    /// The same, but in the first change from there on whose description has `word` in it: "Rename of /data/orders-0/..." and so on.
    pub fn kill_in(&self, node: NodeId, word: &'static str, after: u64) {
        self.kill_at_operation(node, after);
        let mut state = self.shared.state.borrow_mut();
        state.node_mut(node).killed_at_word = Some(word);
    }

    /// Nothing strikes at a later operation any more.
    pub fn spare(&self, node: NodeId) {
        self.shared.state.borrow_mut().node_mut(node).killed_at = None;
    }

    /// The process, if there is one, and with it what was not synced, as far as `loss` says. Open files are closed.
    pub fn lose_power(&self, node: NodeId, loss: PowerLoss) {
        self.fail_volume(node, loss);
        self.shared.state.borrow_mut().node_mut(node).boot_count += 1;
    }

    /// The same without a reboot, so the boot id stays.
    pub fn fail_volume(&self, node: NodeId, loss: PowerLoss) {
        if self.is_alive(node) {
            self.kill(node);
        }
        let state = &mut *self.shared.state.borrow_mut();
        state.tell(format_args!("node {} loses its power: {loss:?}", node.0));
        for disk in state.nodes[node.index()].disks.iter_mut() {
            disk.lose_power(loss, &mut state.rng);
        }
    }

    /// The disks of a node that has no process, as they are now.
    pub fn copy_disk(&self, node: NodeId) -> DiskCopy {
        assert!(!self.is_alive(node), "a disk is copied at rest");
        DiskCopy(self.shared.state.borrow().node(node).disks.clone())
    }

    /// The files of a node, for whoever looks on; no fault strikes that.
    pub fn with_files<T>(&self, node: NodeId, work: impl FnOnce(super::Files<'_>) -> T) -> T {
        work(super::Files::of(
            &mut self.shared.state.borrow_mut().node_mut(node).disks,
        ))
    }

    /// Puts another disk into a node that has no process.
    pub fn replace_disk(&self, node: NodeId, disk: &DiskCopy) {
        assert!(!self.is_alive(node), "a disk is replaced at rest");
        self.shared.state.borrow_mut().node_mut(node).disks = disk.0.clone();
    }

    pub fn is_alive(&self, node: NodeId) -> bool {
        self.shared.state.borrow().node(node).life == Life::Running
    }

    /// In what the last kill of the node struck, where it was at an operation.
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

    /// Parts in a million by which the node's clock is fast from now on.
    pub fn set_clock_drift(&self, node: NodeId, ppm: i64) {
        self.shared.state.borrow_mut().node_mut(node).drift_ppm = ppm;
    }

    pub fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) {
        let mut state = self.shared.state.borrow_mut();
        state.tell(format_args!("node {}: {faults:?}", node.0));
        state.node_mut(node).faults = faults;
    }

    pub fn set_network_faults(&self, faults: NetworkFaults) {
        let mut state = self.shared.state.borrow_mut();
        state.tell(format_args!("{faults:?}"));
        state.network.set_faults(faults);
    }

    /// Whether what `from` sends reaches `to`.
    pub fn set_link(&self, from: NodeId, to: NodeId, is_up: bool) {
        let mut state = self.shared.state.borrow_mut();
        let word = if is_up { "up" } else { "cut" };
        state.tell(format_args!(
            "the way from {} to {} is {word}",
            from.0, to.0
        ));
        state.network.set_link(from, to, is_up);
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
        state.tell(format_args!("node {}: a disk of {bytes} bytes", node.0));
        state.node_mut(node).disks[DiskId::ROOT].set_capacity_bytes(bytes);
    }

    /// Since the world's beginning.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.shared.state.borrow().now_ns)
    }

    /// A generator for the driver, so that what it draws does not depend on what the world has drawn.
    pub fn fork_rng(&self) -> StdRng {
        StdRng::seed_from_u64(self.shared.state.borrow_mut().rng.random())
    }

    pub fn tell(&self, line: fmt::Arguments<'_>) {
        self.shared.state.borrow_mut().tell(line);
    }

    pub fn fail(&self, why: String) {
        self.shared.state.borrow_mut().fail(why);
    }

    pub fn failure(&self) -> Option<String> {
        self.shared.state.borrow().failure.clone()
    }

    /// Two runs of one seed have the same one.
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

    /// A turn of a task that makes more calls of io than that is a failure.
    pub fn limit_turn_steps(&self, most: u64) {
        self.shared.state.borrow_mut().turn_steps_limit = most;
    }

    /// The most calls of io that one turn of a task has made.
    pub fn turn_steps_max(&self) -> u64 {
        self.shared.state.borrow().turn_steps_max
    }

    /// In the order of [`Reached::ALL`].
    pub fn reached_counts(&self) -> [u64; Reached::ALL.len()] {
        Reached::ALL.map(|path| self.reached_count(path))
    }

    #[doc(hidden)]
    pub fn reached_count(&self, path: Reached) -> u64 {
        self.shared.state.borrow().reached_counts[path as usize]
    }

    /// It changes with each power loss.
    pub fn boot_count(&self, node: NodeId) -> u32 {
        self.shared.state.borrow().node(node).boot_count
    }

    pub fn task_count(&self) -> usize {
        self.shared.state.borrow().schedule.task_count()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // What the tasks hold refers to the world: first they, then it.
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

/// See [`World::copy_disk`].
#[derive(Debug)]
pub struct DiskCopy(Disks);

/// An executor under way.
#[derive(Debug)]
pub struct Running<T>(Spawned<T>);

impl<T> Running<T> {
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    /// Panics before its end.
    pub fn join(self) -> T {
        self.0.join()
    }
}

impl Shared {
    /// Runs code of a node. A panic is a failure of the world, but for what a process does that is dead already.
    pub fn guarded<T>(&self, here: Here, work: impl FnOnce() -> T) -> Option<T> {
        self.state.borrow_mut().begin_turn();
        let result = panic::catch_unwind(AssertUnwindSafe(|| enter(here, work)));
        let mut state = self.state.borrow_mut();
        match result {
            Ok(value) => Some(value),
            Err(payload) => {
                let told = PANIC.take();
                if state.runs(here) {
                    let told = told.unwrap_or_else(|| message_of(payload.as_ref()).to_owned());
                    state.fail(format!("panic on node {}: {told}", here.node.0));
                }
                None
            }
        }
    }

    /// Removes what is left of processes that were killed.
    pub fn bury_the_dying(self: &Rc<Self>) {
        loop {
            let dying = {
                let state = self.state.borrow();
                let is_dying = |node: &&Node| node.life == Life::Dying;
                let index = state.nodes.iter().position(|node| is_dying(&node));
                index.map(|index| (NodeId(index as u16), state.nodes[index].lives))
            };
            let Some((node, life)) = dying else { return };
            let is_meant = move |here: Here| here.node == node && here.life == life;
            self.finish_calls_of_dead(is_meant);
            self.finish_device_calls_of_dead(is_meant);
            self.drop_tasks(is_meant);
            // What was dropped may have made new ones.
            let mut state = self.state.borrow_mut();
            let dropped: Vec<u64> = state
                .calls
                .iter()
                .filter(|(_, call)| is_meant(call.here))
                .map(|(id, _)| *id)
                .collect();
            let dropped: Vec<_> = dropped.iter().map(|id| state.calls.remove(id)).collect();
            let killed_in = state.node(node).killed_in.clone();
            state.tell(format_args!(
                "node {} is dead{}",
                node.0,
                killed_in.map_or_else(String::new, |it| format!(", struck in {it}"))
            ));
            let it = state.node_mut(node);
            it.life = Life::Off;
            it.killed_at = None;
            it.operations_left = None;
            it.disks.iter_mut().for_each(|disk| disk.close_all());
            drop(state);
            drop(dropped);
            self.close_sockets(node, life);
        }
    }
}

fn message_of(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message")
}

thread_local! {
    /// The last panic inside a world of this thread, with its trace.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

fn catch_panics_of_worlds() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if context::here().is_some() {
                let trace = Backtrace::force_capture();
                PANIC.set(Some(format!("{info}\n{trace}")));
            } else {
                print(info);
            }
        }));
    });
}
