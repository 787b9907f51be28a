//! A watchdog thread that logs when an executor is stalled: it neither sleeps in its driver nor completes an event-loop iteration.
//!
//! The watchdog also wakes a stalled executor through glommio's waker. This works around glommio: if a stray completion ever makes it preempt
//! its task queue, it can go to sleep in its own reactor although tasks are runnable.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::Waker;
use std::thread;
use std::time::Duration;

const PERIOD_MS: u64 = 500;
const PERIODS_UNTIL_WARNING: u64 = 2;

/// The most wake-ups that the watchdog sends to one executor. After that it only logs stalls. Each unnecessary wake-up stays queued for glommio's
/// reactor, which does not run.
const WAKES_PER_EXECUTOR_MAX: u32 = 30_000;

/// The state of one executor that the watchdog checks.
#[derive(Default)]
pub(super) struct Progress {
    name: String,
    has_iterated: AtomicBool,
    is_asleep: AtomicBool,
    event_loop: OnceLock<Waker>,
}

impl Progress {
    pub fn set_waker(&self, event_loop: Waker) {
        self.event_loop.get_or_init(|| event_loop);
    }

    pub fn on_iteration(&self) {
        self.has_iterated.store(true, Ordering::Relaxed);
    }

    pub fn asleep(&self, sleep: impl FnOnce()) {
        self.is_asleep.store(true, Ordering::Relaxed);
        sleep();
        self.on_iteration();
        self.is_asleep.store(false, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Watched {
    progress: Weak<Progress>,
    stalled_periods: u64,
    wake_count: u32,
}

struct Watchdog {
    executors: Vec<Watched>,
    has_thread: bool,
}

fn watchdog() -> MutexGuard<'static, Watchdog> {
    static WATCHDOG: Mutex<Watchdog> = Mutex::new(Watchdog {
        executors: Vec::new(),
        has_thread: false,
    });
    WATCHDOG.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts watching an executor. The watchdog stops watching it when the returned `Progress` is dropped.
pub(super) fn watch(name: &str) -> Arc<Progress> {
    let progress = Arc::new(Progress {
        name: name.to_owned(),
        ..Progress::default()
    });
    let mut watchdog = watchdog();
    watchdog.executors.push(Watched::new(&progress));
    if !watchdog.has_thread {
        match thread::Builder::new()
            .name("pulse".to_owned())
            .spawn(check_all)
        {
            Ok(_detached) => watchdog.has_thread = true,
            // Continue without a watchdog. The next executor that starts tries to spawn the thread again.
            Err(error) => tracing::warn!(%error, "cannot start the executor watchdog thread"),
        }
    }
    progress
}

/// The body of the watchdog thread. Returns when no executor is left.
fn check_all() {
    loop {
        thread::sleep(Duration::from_millis(PERIOD_MS));
        let mut watchdog = watchdog();
        watchdog.executors.retain_mut(Watched::check);
        if watchdog.executors.is_empty() {
            watchdog.has_thread = false;
            return;
        }
    }
}

impl Watched {
    fn new(progress: &Arc<Progress>) -> Self {
        Self {
            progress: Arc::downgrade(progress),
            ..Self::default()
        }
    }

    /// Checks the executor's progress, and wakes it and warns if it is stalled. Returns false once the executor has exited.
    fn check(&mut self) -> bool {
        let Some(progress) = self.progress.upgrade() else {
            return false;
        };
        if progress.has_iterated.swap(false, Ordering::Relaxed)
            || progress.is_asleep.load(Ordering::Relaxed)
        {
            self.stalled_periods = 0;
            return true;
        }
        self.stalled_periods += 1;
        if self.stalled_periods.is_power_of_two() {
            if let Some(event_loop) = progress.event_loop.get()
                && self.wake_count < WAKES_PER_EXECUTOR_MAX
            {
                self.wake_count += 1;
                event_loop.wake_by_ref();
            }
            if self.stalled_periods >= PERIODS_UNTIL_WARNING {
                let stopped_ms = self.stalled_periods * PERIOD_MS;
                tracing::warn!(
                    executor = progress.name,
                    stopped_ms,
                    "an executor is stalled"
                );
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stalled_executor_is_woken_and_ever_more_rarely() {
        let progress = Arc::new(Progress::default());
        progress.set_waker(Waker::noop().clone());
        let mut watched = Watched::new(&progress);
        let mut wakes_after = |periods| {
            assert!((0..periods).all(|_| watched.check()));
            watched.wake_count
        };
        progress.asleep(|| assert_eq!(wakes_after(10), 0));
        assert_eq!(wakes_after(1), 0);
        assert_eq!(wakes_after(1000), 10, "the periods 1, 2, 4 ... 512");
        progress.on_iteration();
        assert_eq!(wakes_after(2), 11);
        drop(progress);
        assert!(!watched.check());
    }
}
