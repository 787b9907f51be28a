//! Keeps a token issuer's key set up to date. A failed reload leaves the previous keys in use.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::key_set::KeySet;
use corelog_base::config::OauthSettings;
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::download::Download;
use corelog_io::periodic_thread::PeriodicThread;

/// A larger key set is refused.
const KEY_SET_BYTES_MAX: u64 = 1024 * 1024;

const SCHEDULED_LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Tokens with an unknown key cause at most one reload in this time, so clients cannot flood the issuer through the broker.
const UNKNOWN_KEY_RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Other logins wait for such a reload, so it gets less time.
const UNKNOWN_KEY_LOAD_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct KeySource {
    shared: Arc<Shared>,
    clock: Clock,
    reloaded_for_unknown_key_at: Mutex<Option<Monotonic>>,
    _refresher: PeriodicThread,
}

struct Shared {
    download: Download,
    keys: Mutex<Arc<KeySet>>,
}

impl KeySource {
    /// Blocks for the first load. A file must be readable now. An issuer that is down must not keep a broker from starting, so the
    /// broker logs the cause, refuses tokens and retries.
    pub fn start(download: Download, settings: &OauthSettings) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            download,
            keys: Mutex::default(),
        });
        let loaded = match shared.load(SCHEDULED_LOAD_TIMEOUT) {
            Err(error) if shared.download.is_file() => return Err(error),
            loaded => loaded,
        };
        let (refresh, backoff_max) = (settings.refresh, settings.retry_backoff_max);
        let (backoff_min, mut backoff) = (settings.retry_backoff, settings.retry_backoff);
        let (refreshed, mut first) = (shared.clone(), Some(loaded));
        let refresher = PeriodicThread::start("jwks", move || {
            let loaded = (first.take()).unwrap_or_else(|| refreshed.load(SCHEDULED_LOAD_TIMEOUT));
            if let Err(error) = loaded {
                warn(&error);
                let pause = backoff.min(backoff_max);
                backoff = pause * 2;
                return pause;
            }
            backoff = backoff_min;
            refresh
        })?;
        Ok(Self {
            shared,
            clock: Clock::system(),
            reloaded_for_unknown_key_at: Mutex::default(),
            _refresher: refresher,
        })
    }

    pub fn keys(&self) -> Arc<KeySet> {
        let keys = self.shared.keys.lock();
        keys.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The issuer may have rotated its keys. Blocks while this or another thread reloads them.
    pub fn reload_for_unknown_key(&self) {
        let last = self.reloaded_for_unknown_key_at.lock();
        let mut last = last.unwrap_or_else(PoisonError::into_inner);
        let now = self.clock.monotonic();
        if last.is_some_and(|at| now.since(at) < UNKNOWN_KEY_RELOAD_INTERVAL) {
            return;
        }
        *last = Some(now);
        if let Err(error) = self.shared.load(UNKNOWN_KEY_LOAD_TIMEOUT) {
            warn(&error);
        }
    }
}

impl Shared {
    fn load(&self, timeout: Duration) -> io::Result<()> {
        let json = self.download.read(KEY_SET_BYTES_MAX, timeout)?;
        let keys = Arc::new(KeySet::parse(&json).map_err(io::Error::other)?);
        *self.keys.lock().unwrap_or_else(PoisonError::into_inner) = keys;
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
