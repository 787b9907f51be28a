//! A periodic timer that keeps an executor from sleeping while tasks are runnable.
//!
//! glommio 0.9 parks when its last event-loop iteration ran no task queue. An iteration also runs no queue if it is preempted before the
//! first queue. The cause can be the preemption timer (the thread was briefly descheduled), a wake-up from another thread, or a new
//! connection. If that event woke no task, the executor sleeps although its queues hold runnable tasks. It sleeps until the next completion
//! or timer, which may never come.
//!
//! So every executor keeps a timer armed, which limits such a sleep to `TICK_MS`. The executor can also go to sleep after that timer has
//! fired and before the tick's own task has run. For that case, a watchdog thread (`pulse`) wakes any executor whose tick has stopped.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::pulse::{self, Heart};
use super::task::{self, Task};
use super::time;
use crate::disk;
#[cfg(feature = "simulation")]
use crate::simulation;
use crate::sync::event::Event;

thread_local! {
    static TICKS: RefCell<Event> = RefCell::new(Event::new());
}

/// Ready at this executor's next tick, on a shard at most `TICK_MS` from now unless the core is busy: for retries that nothing
/// else wakes.
pub fn next_tick() -> impl Future<Output = ()> {
    #[cfg(feature = "simulation")]
    if let Some(ticks) = simulation::tick_event() {
        return ticks.wait();
    }
    TICKS.with_borrow(Event::wait)
}

/// Starts the tick of this thread's executor; it stops with the guard. Does not wait; from its first turn on the task that calls is
/// woken in the place of the tick's, which has yet to have one.
pub(super) async fn start(name: &str, tick_ms: u64) -> TickGuard {
    let ticks = Event::new();
    TICKS.set(ticks.clone());
    let heart = pulse::watch(name);
    take_wakes(&heart).await;
    let task = task::spawn_foreground(beat(ticks, Arc::clone(&heart), tick_ms));
    TickGuard { heart, _task: task }
}

pub(super) struct TickGuard {
    heart: Arc<Heart>,
    _task: Task<()>,
}

impl Drop for TickGuard {
    fn drop(&mut self) {
        self.heart.stop();
    }
}

/// Has the task that awaits this woken when the tick has stopped. Does not wait.
async fn take_wakes(heart: &Heart) {
    poll_fn(|cx| {
        heart.start(cx.waker().clone());
        Poll::Ready(())
    })
    .await;
}

async fn beat(ticks: Event, heart: Arc<Heart>, tick_ms: u64) {
    take_wakes(&heart).await;
    loop {
        time::sleep(Duration::from_millis(tick_ms)).await;
        heart.beat();
        disk::collect_returned_reads();
        ticks.notify();
    }
}
