//! Limits the resources that one shard spends on connections that have not logged in, and reports failed logins.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use crate::rate::Rate;
use corelog_api::context::ApiContext;
use corelog_api::sasl_session::LoginError;
use corelog_base::metrics::Counter;
use corelog_io::clock::Monotonic;
use corelog_io::descriptors::{DescriptorPermit, DescriptorShare};
use corelog_io::net::Closer;

/// The most connections per shard that have not logged in. At the limit the oldest is closed, so that idle sockets cannot lock clients out.
const PENDING_COUNT_MAX: usize = 1024;
const PENDING_COUNT_MIN: usize = 16;

/// Before the login, only `LARGE_FRAMES_MAX` connections per shard may hold a frame larger than this at once. A further connection is closed.
pub const SMALL_FRAME_BYTES_MAX: usize = 16 * 1024;
const LARGE_FRAMES_MAX: usize = 16;

/// If more connections per second than this end without a login, the shard treats them as a flood.
const FLOOD_PER_SECOND: u32 = 100;

/// During a flood of connections that never log in, and for this long after it, a SASL or TLS listener pauses for [`FLOOD_ACCEPT_PAUSE`]
/// before each new connection.
const FLOOD_HOLD: Duration = Duration::from_secs(1);
const FLOOD_ACCEPT_PAUSE: Duration = Duration::from_millis(4);

const LOG_LINES_PER_SECOND: u32 = 10;

pub struct PendingLogins {
    /// The handles that close the connections that have not logged in yet, in order of arrival.
    closers: RefCell<BTreeMap<u64, Closer>>,
    next_key: Cell<u64>,
    count_max: usize,
    large_frames: DescriptorShare,
    unfinished: RefCell<Rate>,
    flooded_at: Cell<Option<Monotonic>>,
    lines: RefCell<Rate>,
    unlogged: Cell<u64>,
}

/// Counts a connection as not yet logged in, until this value is dropped.
pub struct Pending<'a> {
    logins: &'a PendingLogins,
    key: u64,
}

impl PendingLogins {
    /// `connections_max` is this shard's share of the broker's connection limit. Half of it is kept for clients that have logged in.
    pub fn new(connections_max: usize) -> Self {
        Self {
            closers: RefCell::default(),
            next_key: Cell::new(0),
            count_max: (connections_max / 2).clamp(PENDING_COUNT_MIN, PENDING_COUNT_MAX),
            large_frames: DescriptorShare::new(LARGE_FRAMES_MAX),
            unfinished: RefCell::default(),
            flooded_at: Cell::new(None),
            lines: RefCell::default(),
            unlogged: Cell::new(0),
        }
    }

    pub fn enter(&self, closer: Closer) -> Pending<'_> {
        let mut closers = self.closers.borrow_mut();
        if closers.len() >= self.count_max
            && let Some((_, oldest)) = closers.pop_first()
        {
            oldest.close();
        }
        let key = self.next_key.replace(self.next_key.get() + 1);
        closers.insert(key, closer);
        Pending { logins: self, key }
    }

    pub fn take_large_frame(&self) -> Option<DescriptorPermit> {
        self.large_frames.take(LARGE_FRAMES_MAX)
    }

    /// Records a connection that ended without a login, for whatever reason.
    pub fn note_unfinished(&self, now: Monotonic) {
        if self
            .unfinished
            .borrow_mut()
            .admit(FLOOD_PER_SECOND, now)
            .is_err()
        {
            self.flooded_at.set(Some(now));
        }
    }

    /// How long a SASL or TLS listener waits before it serves a new connection. The pause leaves the shard's CPU time to established clients.
    pub fn accept_pause(&self, now: Monotonic) -> Duration {
        match self.flooded_at.get() {
            Some(at) if now.since(at) < FLOOD_HOLD => FLOOD_ACCEPT_PAUSE,
            _ => Duration::ZERO,
        }
    }

    /// Counts a failed login or expired session in the metrics, and logs it unless the log's rate limit is reached.
    pub fn report(&self, context: &ApiContext, error: &LoginError) {
        let counter = match error {
            LoginError::Expired(_) => Counter::SessionsExpired,
            _ => Counter::LoginsFailed,
        };
        context.shard.metrics().count(counter, 1);
        let now = context.shard.clock().monotonic();
        if self
            .lines
            .borrow_mut()
            .admit(LOG_LINES_PER_SECOND, now)
            .is_err()
        {
            return self.unlogged.set(self.unlogged.get() + 1);
        }
        tracing::warn!(
            peer = %context.client_host,
            listener = &*context.listener,
            reason = %error,
            unlogged_before = self.unlogged.take(),
            "authentication failed"
        );
    }
}

impl Pending<'_> {
    /// Whether the connection was closed to make room for a newer one.
    pub fn is_evicted(&self) -> bool {
        !self.logins.closers.borrow().contains_key(&self.key)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.logins.closers.borrow_mut().remove(&self.key);
    }
}
