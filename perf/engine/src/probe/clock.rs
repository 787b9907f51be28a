//! One clock for a run: monotonic nanoseconds since the run's start, tied once to the wall clock.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// A monotonic clock that counts from the run's start. Every thread gets a copy, so that all threads share the same time origin.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
    origin_unix_ns: i64,
}

impl Clock {
    pub fn start() -> Self {
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("the wall clock is after 1970");
        Self {
            origin: Instant::now(),
            origin_unix_ns: since_epoch.as_nanos() as i64,
        }
    }

    /// Nanoseconds since the run's start.
    pub fn now_ns(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }

    /// The wall-clock time at this clock's start.
    pub fn origin_unix_ns(&self) -> i64 {
        self.origin_unix_ns
    }

    /// Returns this clock with a different wall-clock time for its origin. A remote load generator uses it to adopt another machine's wall clock.
    pub fn with_origin_unix_ns(self, origin_unix_ns: i64) -> Self {
        Self {
            origin_unix_ns,
            ..self
        }
    }

    /// Converts a time of this run to wall-clock time.
    pub fn unix_ns(&self, at_ns: u64) -> i64 {
        self.origin_unix_ns + at_ns as i64
    }

    /// Converts a wall-clock time to a time of this run. Returns 0 for a time before the run.
    pub fn at_ns(&self, unix_ns: i64) -> u64 {
        unix_ns.saturating_sub(self.origin_unix_ns).max(0) as u64
    }
}
