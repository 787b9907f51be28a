//! The simulation's scheduler: runnable tasks, and events that are due later.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::mem;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use rand::RngExt;
use rustc_hash::FxHashMap;

use super::context::{self, Here, enter, here, world};
use super::node::ProcessState;
use super::world::Shared;
use crate::sync::event::Event;
use corelog_base::model::limits::TICK_MS;

/// The most simulated time that one poll of a task takes.
const POLL_NS_MAX: u64 = 10_000;

/// The probability that `yield_if_needed` yields.
const YIELDS: f64 = 0.2;

pub(super) type TaskId = u64;
pub(super) type AnyFuture = Pin<Box<dyn Future<Output = ()>>>;

/// The ids of the tasks that were woken. Shared with wakers, which may be kept anywhere.
#[derive(Default)]
pub(super) struct Ready(Mutex<Vec<TaskId>>);

impl Ready {
    pub fn push(&self, id: TaskId) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(id);
    }

    fn move_to(&self, runnable: &mut Vec<TaskId>) {
        runnable.append(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

pub(super) struct TaskWaker {
    id: TaskId,
    is_queued: AtomicBool,
    ready: Arc<Ready>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed) {
            self.ready.push(self.id);
        }
    }
}

struct Slot {
    /// `None` while the task is being polled.
    future: Option<AnyFuture>,
    here: Here,
    waker: Arc<TaskWaker>,
    is_cancelled: bool,
}

struct Executor {
    ticks: Event,
    tick_is_due: bool,
}

/// A callback that the world runs at a scheduled time.
type Happening = Box<dyn FnOnce(&Rc<Shared>)>;

/// An event that is scheduled for a point in simulated time.
pub(super) enum Due {
    Wake(Waker),
    Run(Happening),
}

#[derive(Default)]
pub(super) struct Schedule {
    tasks: FxHashMap<TaskId, Slot>,
    next_task: TaskId,
    runnable: Vec<TaskId>,
    due: BTreeMap<(u64, u64), Due>,
    next_due: u64,
    executors: BTreeMap<u32, Executor>,
    next_executor: u32,
}

impl Schedule {
    pub fn at(&mut self, ns: u64, due: Due) {
        self.due.insert((ns, self.next_due), due);
        self.next_due += 1;
    }

    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    fn add_executor(&mut self) -> u32 {
        let id = self.next_executor;
        self.next_executor += 1;
        let executor = Executor {
            ticks: Event::new(),
            tick_is_due: false,
        };
        self.executors.insert(id, executor);
        id
    }

    fn add(&mut self, here: Here, future: AnyFuture, ready: &Arc<Ready>) -> Arc<TaskWaker> {
        let id = self.next_task;
        self.next_task += 1;
        let waker = Arc::new(TaskWaker {
            id,
            is_queued: AtomicBool::new(false),
            ready: Arc::clone(ready),
        });
        let slot = Slot {
            future: Some(future),
            here,
            waker: Arc::clone(&waker),
            is_cancelled: false,
        };
        self.tasks.insert(id, slot);
        waker
    }

    fn first_due(&mut self, no_later_than_ns: u64) -> Option<Due> {
        let entry = self.due.first_entry()?;
        (entry.key().0 <= no_later_than_ns).then(|| entry.remove())
    }

    fn next_due_ns(&self) -> Option<u64> {
        self.due.first_key_value().map(|((ns, _), _)| *ns)
    }

    /// Removes the tasks whose context matches `is_selected`. Returns each future with the context in which the caller must drop it.
    fn take_tasks(&mut self, is_selected: impl Fn(Here) -> bool) -> Vec<(Here, Option<AnyFuture>)> {
        let mut ids: Vec<TaskId> = self
            .tasks
            .iter()
            .filter(|(_, slot)| is_selected(slot.here))
            .map(|(id, _)| *id)
            .collect();
        ids.sort_unstable();
        ids.into_iter()
            .filter_map(|id| self.tasks.remove(&id))
            .map(|slot| (slot.here, slot.future))
            .collect()
    }
}

impl Shared {
    /// Runs one due event or polls one task, and advances the time. Panics if no event is scheduled and no task is runnable.
    pub(super) fn step(self: &Rc<Self>) {
        enum Next {
            Task(TaskId),
            Due(Due),
        }
        let next = {
            let state = &mut *self.state.borrow_mut();
            self.ready.move_to(&mut state.schedule.runnable);
            if let Some(due) = state.schedule.first_due(state.now_ns) {
                Next::Due(due)
            } else if state.schedule.runnable.is_empty() {
                let ns = state.schedule.next_due_ns();
                let ns = ns.expect("a world runs to some moment");
                state.advance_to(ns);
                Next::Due(state.schedule.first_due(ns).expect("it was seen"))
            } else {
                let count = state.schedule.runnable.len();
                let at = match count {
                    1 => 0,
                    _ => state.rng.random_range(0..count),
                };
                Next::Task(state.schedule.runnable.swap_remove(at))
            }
        };
        match next {
            Next::Due(Due::Wake(waker)) => waker.wake(),
            Next::Due(Due::Run(run)) => run(self),
            Next::Task(id) => {
                self.poll_task(id, true);
                let mut state = self.state.borrow_mut();
                let poll_ns = state.rng.random_range(1_000..=POLL_NS_MAX);
                let now_ns = state.now_ns + poll_ns;
                state.advance_to(now_ns);
            }
        }
        self.reap_killed_processes();
    }

    /// Polls a task once. A panic in the task fails the simulation run.
    fn poll_task(self: &Rc<Self>, id: TaskId, is_guarded: bool) {
        let taken = {
            let state = &mut *self.state.borrow_mut();
            let Some(slot) = state.schedule.tasks.get_mut(&id) else {
                return;
            };
            slot.waker.is_queued.store(false, Ordering::Relaxed);
            let Some(future) = slot.future.take() else {
                return;
            };
            state.trace.note((id, slot.here.node.0));
            (
                future,
                slot.here,
                slot.is_cancelled,
                Arc::clone(&slot.waker),
            )
        };
        let (mut future, here, is_cancelled, waker) = taken;
        let poll = || {
            if is_cancelled {
                return Poll::Ready(());
            }
            let waker = Waker::from(waker);
            future.as_mut().poll(&mut Context::from_waker(&waker))
        };
        let polled = match is_guarded {
            true => self.guarded(here, poll).unwrap_or(Poll::Ready(())),
            false => enter(here, poll),
        };
        let mut state = self.state.borrow_mut();
        match state.schedule.tasks.get_mut(&id) {
            Some(slot) if polled.is_pending() => {
                let is_cancelled = slot.is_cancelled;
                slot.future = Some(future);
                if is_cancelled {
                    slot.waker.wake_by_ref();
                }
                return;
            }
            Some(_) => drop(state.schedule.tasks.remove(&id)),
            None => {}
        }
        drop(state);
        self.guarded(here, || drop(future));
    }

    /// Drops the tasks whose context matches `is_selected`, as the exit of a process does.
    pub(super) fn drop_tasks(self: &Rc<Self>, is_selected: impl Fn(Here) -> bool) {
        // Dropping a task may wake, spawn or drop other tasks, so repeat until none is left.
        loop {
            let tasks = self.state.borrow_mut().schedule.take_tasks(&is_selected);
            if tasks.is_empty() {
                return;
            }
            for (here, future) in tasks {
                self.guarded(here, || drop(future));
            }
        }
    }
}

/// A handle to the result of an executor's main task.
#[derive(Debug)]
pub(crate) struct Spawned<T>(Arc<Mutex<Option<T>>>);

impl<T> Spawned<T> {
    pub fn is_finished(&self) -> bool {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_some()
    }

    /// Panics if the main task has not completed. The simulation has only one thread, so waiting here would deadlock.
    pub fn join(self) -> T {
        let result = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        result.expect("in a simulation an executor is joined after its end")
    }
}

/// Starts an executor on the current node. Its main task is first polled after this call, and its other tasks are dropped when that task ends.
pub(crate) fn spawn_executor<T, F, M>(name: &str, main: F) -> Spawned<T>
where
    T: 'static,
    F: FnOnce() -> M + 'static,
    M: Future<Output = T> + 'static,
{
    let world = world();
    let at = here().expect("an executor is started on a node");
    let result = Arc::new(Mutex::new(None));
    let ended = Arc::clone(&result);
    let mut state = world.state.borrow_mut();
    let executor = state.schedule.add_executor();
    let here = Here {
        executor: Some(executor),
        ..at
    };
    state.trace_line(format_args!(
        "node {} starts the executor {name}",
        at.node.0
    ));
    let future = async move {
        let value = main().await;
        *ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        let world = context::world();
        let now_ns = world.state.borrow().now_ns;
        // Drop the executor's tasks in a separate event, because this code runs inside one of those tasks.
        let end: Happening = Box::new(move |world: &Rc<Shared>| world.drop_tasks(|it| it == here));
        world.state.borrow_mut().schedule.at(now_ns, Due::Run(end));
    };
    let waker = state.schedule.add(here, Box::pin(future), &world.ready);
    waker.wake_by_ref();
    Spawned(result)
}

/// Adds a task to the current executor. With `runs_now`, the task is first polled inside this call.
pub(super) fn add_task(future: AnyFuture, runs_now: bool) -> Option<TaskId> {
    let world = world();
    let here = here().expect("tasks are spawned from inside an executor");
    assert!(
        here.executor.is_some(),
        "tasks are spawned from inside an executor"
    );
    let mut state = world.state.borrow_mut();
    state.count_io_call();
    if !state.runs(here) {
        // Release the borrow first, because dropping the future may access the state.
        drop(state);
        drop(future);
        return None;
    }
    let waker = state.schedule.add(here, future, &world.ready);
    let id = waker.id;
    drop(state);
    match runs_now {
        true => world.poll_task(id, false),
        false => waker.wake_by_ref(),
    }
    Some(id)
}

/// Cancels a task. Its future is dropped in a later step.
pub(super) fn cancel_task(id: TaskId) {
    let Some(world) = context::world_if_any() else {
        return;
    };
    let waker = {
        let mut state = world.state.borrow_mut();
        let Some(slot) = state.schedule.tasks.get_mut(&id) else {
            return;
        };
        slot.is_cancelled = true;
        Arc::clone(&slot.waker)
    };
    waker.wake_by_ref();
}

/// Decides at random whether `yield_if_needed` yields. Returns `None` outside a simulation.
pub(crate) fn yields_here() -> Option<bool> {
    here()?;
    let world = world();
    let mut state = world.state.borrow_mut();
    state.reset_io_calls();
    Some(state.rng.random_bool(YIELDS))
}

/// Waits until the node's own clock has advanced by the full `duration`, so that a task that sleeps until a deadline never wakes early.
pub(crate) async fn sleep(duration: Duration) {
    let here = here().expect("only tasks sleep");
    let until = {
        let world = world();
        let mut state = world.state.borrow_mut();
        state.count_io_call();
        state.node(here.node).clock.monotonic() + duration
    };
    loop {
        let wake_at_ns = {
            let world = world();
            let state = world.state.borrow();
            let node = state.node(here.node);
            let left = until.since(node.clock.monotonic());
            if left.is_zero() {
                return;
            }
            let left_ns = u64::try_from(left.as_nanos()).unwrap_or(u64::MAX);
            state.now_ns.saturating_add(node.world_ns(left_ns).max(1))
        };
        wait_until(wake_at_ns).await;
    }
}

/// Waits until the world time reaches `until_ns`.
pub(super) fn wait_until(until_ns: u64) -> impl Future<Output = ()> {
    let mut armed: Option<Waker> = None;
    poll_fn(move |cx| {
        let world = world();
        let mut state = world.state.borrow_mut();
        if state.now_ns >= until_ns {
            return Poll::Ready(());
        }
        if !armed
            .as_ref()
            .is_some_and(|waker| waker.will_wake(cx.waker()))
        {
            armed = Some(cx.waker().clone());
            state.schedule.at(until_ns, Due::Wake(cx.waker().clone()));
        }
        Poll::Pending
    })
}

/// The event that fires at the current executor's next timer tick (see `next_tick`). `None` outside a simulated executor.
pub(crate) fn tick_event() -> Option<Event> {
    let executor = here()?.executor?;
    let world = world();
    let state = &mut *world.state.borrow_mut();
    let after_ns = state.rng.random_range(1..=TICK_MS * 1_000_000);
    let at_ns = state.now_ns + after_ns;
    let entry = state.schedule.executors.get_mut(&executor)?;
    let ticks = entry.ticks.clone();
    if !mem::replace(&mut entry.tick_is_due, true) {
        let tick = move |world: &Rc<Shared>| {
            let ticks = {
                let mut state = world.state.borrow_mut();
                let Some(entry) = state.schedule.executors.get_mut(&executor) else {
                    return;
                };
                entry.tick_is_due = false;
                entry.ticks.clone()
            };
            ticks.notify();
        };
        state.schedule.at(at_ns, Due::Run(Box::new(tick)));
    }
    Some(ticks)
}

impl super::world::State {
    /// Whether the process that `here` belongs to is alive.
    pub(super) fn runs(&self, here: Here) -> bool {
        let node = self.node(here.node);
        node.incarnation == here.incarnation && node.process == ProcessState::Running
    }
}
