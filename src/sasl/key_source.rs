//! Keeps a token issuer's key set up to date on a thread of its own. A failed load is retried, and leaves the previous keys in use.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::key_schedule::KeySchedule;
use super::key_set::KeySet;
use corelog_base::config::OauthSettings;
use corelog_io::clock::Clock;
use corelog_io::download::Download;
use corelog_io::periodic_thread::PeriodicThread;

/// A larger key set is refused.
const KEY_SET_BYTES_MAX: u64 = 1024 * 1024;

/// How long the broker's start waits for the first load of the issuer's key set. After this time the broker starts without keys.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// A load that takes longer counts as failed.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct KeySource {
    shared: Arc<Shared>,
    loader: PeriodicThread,
}

struct Shared {
    download: Download,
    clock: Clock,
    /// This lock is never held while the key set is being loaded.
    state: Mutex<State>,
    load_ended: Condvar,
}

struct State {
    keys: Arc<KeySet>,
    schedule: KeySchedule,
}

impl KeySource {
    /// Loads the key set for the first time, which blocks, and starts the reload thread. Fails if the key set is a file that is unreadable. An
    /// issuer that is down must not keep a broker from starting, so in that case the broker logs the cause, refuses tokens and retries.
    pub fn start(download: Download, settings: &OauthSettings) -> io::Result<Self> {
        let backoff = settings.retry_backoff..=settings.retry_backoff_max;
        let shared = Arc::new(Shared {
            download,
            clock: Clock::system(),
            state: Mutex::new(State {
                keys: Arc::default(),
                schedule: KeySchedule::new(settings.refresh, backoff),
            }),
            load_ended: Condvar::new(),
        });
        match shared.load(FIRST_LOAD_TIMEOUT) {
            Err(error) if shared.download.is_file() => return Err(error),
            Err(error) => warn(&error),
            Ok(()) => {}
        }
        let own = shared.clone();
        let loader = PeriodicThread::start("jwks", move || {
            if own.time_until_due().is_zero()
                && let Err(error) = own.load(RELOAD_TIMEOUT)
            {
                warn(&error);
            }
            own.time_until_due()
        })?;
        Ok(Self { shared, loader })
    }

    pub fn keys(&self) -> Arc<KeySet> {
        self.shared.state().keys.clone()
    }

    /// Requests a reload of the key set, without blocking. Called when a token names an unknown key, because the issuer may have rotated its keys.
    pub fn request_reload(&self) {
        let now = self.shared.clock.monotonic();
        self.shared.state().schedule.request(now);
        self.loader.wake();
    }

    /// Whether a requested reload is in flight, and has been for less than `wait_max`.
    pub fn is_reloading(&self, wait_max: Duration) -> bool {
        let now = self.shared.clock.monotonic();
        let wait = self.shared.state().schedule.remaining_wait(now, wait_max);
        !wait.is_zero()
    }

    /// Blocks while [`Self::is_reloading`].
    pub fn wait_for_reload(&self, wait_max: Duration) {
        let mut state = self.shared.state();
        loop {
            let wait = (state.schedule).remaining_wait(self.shared.clock.monotonic(), wait_max);
            if wait.is_zero() {
                return;
            }
            let woken = self.shared.load_ended.wait_timeout(state, wait);
            (state, _) = woken.unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn time_until_due(&self) -> Duration {
        self.state().schedule.due_at().since(self.clock.monotonic())
    }

    fn load(&self, timeout: Duration) -> io::Result<()> {
        let started_at = self.clock.monotonic();
        let loaded = (self.download.read(KEY_SET_BYTES_MAX, timeout))
            .and_then(|json| KeySet::parse(&json).map_err(io::Error::other));
        let mut state = self.state();
        (state.schedule).note_load(started_at..self.clock.monotonic(), loaded.is_ok());
        self.load_ended.notify_all();
        state.keys = Arc::new(loaded?);
        Ok(())
    }
}

fn warn(error: &io::Error) {
    tracing::warn!(
        %error,
        "cannot load the key set at sasl.oauthbearer.jwks.endpoint.url; tokens are checked \
         against the keys loaded earlier, if any"
    );
}
