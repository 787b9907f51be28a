//! Simulates blocking calls. Each call runs at some later time. Other work may run between two of its file operations, and the process may
//! be killed at any of them.

use std::any::Any;
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use super::context::{Here, enter, here, outside, world};
use super::disks::DiskId;
use super::node::ProcessState;
use super::schedule::Due;
use super::world::Shared;

/// The usual maximum delay before a call starts, and again before its caller gets the result.
const WAIT_NS_MAX: u64 = 300_000;
/// The share of those delays that are much longer, as when the few blocking threads are busy with other calls.
const LATE_SHARE: f64 = 0.02;
const LATE_NS_MAX: u64 = 50_000_000;

/// The longest interval between two checks of whether a simulated disk hang has ended. A hung operation completes at the next check.
const HANG_POLL_NS_MAX: u64 = 200_000_000;

/// The probability that a blocking call is preempted before one of its file operations, so that other simulated work runs first.
const INTERRUPTED_SHARE: f64 = 0.1;
/// The most blocking calls that can be preempted at the same time, because each stays on the thread's stack. Further calls are not preempted.
const INTERRUPTED_CALLS_MAX: usize = 3;

/// The limit on the file operations that an in-flight call still performs after its process is killed.
const OPERATIONS_AFTER_KILL_MAX: u64 = 12;

/// A blocking call that has not started yet.
pub(super) struct Call {
    pub here: Here,
    work: Box<dyn FnOnce()>,
}

struct Answer<T> {
    value: Option<Result<T, Box<dyn Any + Send>>>,
    waker: Option<Waker>,
}

/// Schedules `work` as a simulated blocking call. A panic in `work` is returned as an error. Dropping the future does not cancel the work.
pub(crate) fn on_blocking_thread<T: 'static>(
    work: impl FnOnce() -> T + 'static,
) -> impl Future<Output = Result<T, Box<dyn Any + Send>>> {
    let here = here().expect("a blocking call is made by a task");
    let world = world();
    let answer = Rc::new(RefCell::new(Answer {
        value: None,
        waker: None,
    }));
    let filled = Rc::clone(&answer);
    let run = move || {
        let value = panic::catch_unwind(AssertUnwindSafe(work));
        let world = super::context::world();
        let state = &mut *world.state.borrow_mut();
        let stalled_ns = std::mem::take(&mut state.stalled_ns);
        let hung_on = state.hung_on.take();
        let at = state.now_ns + stalled_ns + wait_ns(&mut state.rng);
        let answer = move |_: &Rc<Shared>| {
            let waker = {
                let mut answer = filled.borrow_mut();
                answer.value = Some(value);
                answer.waker.take()
            };
            if let Some(waker) = waker {
                waker.wake();
            }
        };
        let answer = move |world: &Rc<Shared>| world.unless_hung(here, hung_on, Box::new(answer));
        state.schedule.at(at, Due::Run(Box::new(answer)));
    };
    let state = &mut *world.state.borrow_mut();
    let id = state.next_call;
    state.next_call += 1;
    let call = Call {
        here: Here {
            executor: None,
            ..here
        },
        work: Box::new(run),
    };
    state.calls.insert(id, call);
    let at = state.now_ns + wait_ns(&mut state.rng);
    let begin = move |world: &Rc<Shared>| {
        let call = world.state.borrow_mut().calls.remove(&id);
        if let Some(call) = call {
            let mut state = world.state.borrow_mut();
            (state.stalled_ns, state.hung_on, state.is_in_call) = (0, None, true);
            drop(state);
            world.guarded(call.here, call.work);
            world.state.borrow_mut().is_in_call = false;
        }
    };
    state.schedule.at(at, Due::Run(Box::new(begin)));
    poll_fn(move |cx| {
        let mut answer = answer.borrow_mut();
        match answer.value.take() {
            Some(value) => Poll::Ready(value),
            None => {
                answer.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    })
}

fn wait_ns(rng: &mut rand::rngs::StdRng) -> u64 {
    match rng.random_bool(LATE_SHARE) {
        true => rng.random_range(0..LATE_NS_MAX),
        false => rng.random_range(1_000..WAIT_NS_MAX),
    }
}

/// Delays the result of the current blocking call by `duration`. The call itself continues at once, so no other work runs at this point.
pub(crate) fn pause(duration: Duration) {
    let world = world();
    let mut state = world.state.borrow_mut();
    state.stalled_ns += u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX / 4);
}

type Completion = Box<dyn FnOnce(&Rc<Shared>)>;

impl Shared {
    /// Runs `complete` immediately, unless a hang is injected on the node or on `disk`. In that case it runs once the hang ends or the process dies.
    pub(super) fn unless_hung(
        self: &Rc<Self>,
        here: Here,
        disk: Option<DiskId>,
        complete: Completion,
    ) {
        let mut state = self.state.borrow_mut();
        let node = state.node(here.node);
        let hangs = node.faults.hangs || disk.is_some_and(|disk| node.faults_of(disk).hangs);
        if hangs && state.runs(here) {
            let at = state.now_ns + state.rng.random_range(1..HANG_POLL_NS_MAX);
            let again = move |world: &Rc<Shared>| world.unless_hung(here, disk, complete);
            state.schedule.at(at, Due::Run(Box::new(again)));
        } else {
            drop(state);
            complete(self);
        }
    }

    /// Runs before each file operation of a blocking call. Sometimes simulates a preempted thread, by running the rest of the simulation for a while.
    pub(super) fn interrupt_call(self: &Rc<Self>) {
        let mut state = self.state.borrow_mut();
        let may = state.is_in_call && state.interrupted_count < INTERRUPTED_CALLS_MAX;
        if !may || !state.rng.random_bool(INTERRUPTED_SHARE) {
            return;
        }
        let (until_ns, stalled_ns) = (state.now_ns + wait_ns(&mut state.rng), state.stalled_ns);
        state.schedule.at(until_ns, Due::Run(Box::new(|_| {})));
        let hung_on = state.hung_on;
        state.is_in_call = false;
        state.interrupted_count += 1;
        drop(state);
        outside(|| {
            while self.state.borrow().now_ns < until_ns {
                self.step();
            }
        });
        let mut state = self.state.borrow_mut();
        (state.stalled_ns, state.hung_on, state.is_in_call) = (stalled_ns, hung_on, true);
        state.interrupted_count -= 1;
    }

    /// Runs the in-flight calls of a killed process. Each call performs a random number of further file operations, possibly none.
    pub(super) fn finish_calls_of_dead(self: &Rc<Self>, is_selected: impl Fn(Here) -> bool) {
        let calls: Vec<Call> = {
            let mut state = self.state.borrow_mut();
            let ids: Vec<u64> = state
                .calls
                .iter()
                .filter(|(_, call)| is_selected(call.here))
                .map(|(id, _)| *id)
                .collect();
            ids.iter().filter_map(|id| state.calls.remove(id)).collect()
        };
        for call in calls {
            self.begin_last_operations(call.here);
            self.guarded(call.here, call.work);
        }
    }

    fn begin_last_operations(&self, here: Here) {
        let mut state = self.state.borrow_mut();
        let left = match state.rng.random_bool(0.5) {
            true => 0,
            false => state.rng.random_range(0..OPERATIONS_AFTER_KILL_MAX),
        };
        state.node_mut(here.node).operations_left = Some(left);
    }
}

/// Runs `work` for all items, in random order. If the process dies during one item, up to `thread_count - 1` other items perform a few more
/// file operations, as parallel threads would. Some results are then missing.
pub(crate) fn run_parallel<T, R>(
    mut items: Vec<T>,
    thread_count: usize,
    work: impl Fn(T) -> R,
) -> Vec<R> {
    let here = here().expect("a node's start");
    let world = world();
    items.shuffle(&mut world.state.borrow_mut().rng);
    let mut results = Vec::with_capacity(items.len());
    let mut after_death = None;
    for item in items {
        let is_dying = world.state.borrow().node(here.node).process == ProcessState::Dying;
        if !is_dying {
            results.push(work(item));
            continue;
        }
        let left: &mut usize = after_death.get_or_insert(thread_count.saturating_sub(1));
        if *left == 0 {
            break;
        }
        *left -= 1;
        world.begin_last_operations(here);
        let done = panic::catch_unwind(AssertUnwindSafe(|| enter(here, || work(item))));
        results.extend(done.ok());
    }
    results
}
