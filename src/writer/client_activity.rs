//! Whether a broker serves clients. That is one fact for all shards, because background work on any shard competes with the clients for the
//! disks and the network.
//!
//! A request only reads a flag, unless the flag is clear. Background work clears it at most once per `RESOLUTION`, so the cache line is rarely
//! written, however many requests and shards there are.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// Requests that are closer together than this may be noticed as one.
const RESOLUTION: Duration = Duration::from_millis(10);

/// The broker counts as busy for this long after a request was noticed.
pub const BUSY_FOR: Duration = Duration::from_millis(250);

/// Aligned, so that writes to its neighbours do not evict it from the caches of the other cores.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct ClientActivity {
    has_unnoticed_request: AtomicBool,
    noticed_count: AtomicU64,
    noticed_at_ns: AtomicU64,
}

impl ClientActivity {
    pub fn on_served(&self) {
        if !self.has_unnoticed_request.load(Relaxed) {
            self.has_unnoticed_request.store(true, Relaxed);
        }
    }

    /// Notices new requests. Returns a count that rises while clients are served, and only then.
    pub fn notice(&self, now: Monotonic) -> u64 {
        if self.has_unnoticed_request.load(Relaxed)
            && !self.was_noticed_within(RESOLUTION, now)
            && self.has_unnoticed_request.swap(false, Relaxed)
        {
            self.noticed_at_ns.store(now.as_ns(), Relaxed);
            self.noticed_count.fetch_add(1, Relaxed);
        }
        self.noticed_count.load(Relaxed)
    }

    pub fn is_busy(&self, now: Monotonic) -> bool {
        self.notice(now);
        self.was_noticed_within(BUSY_FOR, now)
    }

    fn was_noticed_within(&self, time: Duration, now: Monotonic) -> bool {
        let noticed_at = Monotonic::ZERO + Duration::from_nanos(self.noticed_at_ns.load(Relaxed));
        self.noticed_count.load(Relaxed) > 0 && now.since(noticed_at) < time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_requests_are_noticed_once_per_resolution_and_the_last_one_is_not_lost() {
        let (clients, mut now) = (ClientActivity::default(), Monotonic::ZERO);
        assert!(!clients.is_busy(now));
        for _ in 0..1_000 {
            clients.on_served();
            assert!(clients.is_busy(now));
            now = now + RESOLUTION / 100;
        }
        assert_eq!(clients.noticed_count.load(Relaxed), 10);
        assert_eq!(clients.notice(now), 11);
        assert!(!clients.is_busy(now + BUSY_FOR));
        assert_eq!(clients.notice(now + BUSY_FOR), 11);
    }
}
