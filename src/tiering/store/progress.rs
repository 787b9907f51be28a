//! Tells a slow request from a hung one: a request times out only if it has moved no bytes for some time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::Failure;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The progress of the running request. It is task-local, because most `object_store` calls cannot pass context down to their HTTP requests.
    static CURRENT: Progress;
}

/// When one attempt at a request last moved bytes. Clones share that state, on any thread.
#[derive(Clone)]
pub(super) struct Progress(Arc<Mutex<State>>);

struct State {
    moved_at: Instant,
    longest_idle: Duration,
}

impl Progress {
    pub fn start() -> Self {
        Self(Arc::new(Mutex::new(State {
            moved_at: Instant::now(),
            longest_idle: Duration::ZERO,
        })))
    }

    /// The progress of the enclosing [`track`](Self::track).
    pub fn current() -> Self {
        CURRENT
            .try_with(Self::clone)
            .unwrap_or_else(|_| Self::start())
    }

    pub fn track<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self.clone(), work)
    }

    pub fn advance(&self) {
        let (mut state, now) = (self.lock(), Instant::now());
        state.longest_idle = state.longest_idle.max(now - state.moved_at);
        state.moved_at = now;
    }

    pub fn idle(&self) -> Duration {
        self.lock().moved_at.elapsed()
    }

    pub fn longest_idle(&self) -> Duration {
        self.idle().max(self.lock().longest_idle)
    }

    /// Completes with a timeout error once no bytes have moved for `idle_max()`, which is evaluated again at each check.
    pub async fn time_out<T>(&self, mut idle_max: impl FnMut() -> Duration) -> Result<T, Failure> {
        loop {
            sleep(CHECK_INTERVAL).await;
            let idle = self.idle();
            if idle >= idle_max() {
                let seconds = idle.as_secs();
                return Err(Failure::TimedOut { seconds });
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
