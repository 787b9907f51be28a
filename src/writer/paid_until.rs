//! The rate limiter state of the disk scheduler. All shards share it, so that each configured rate applies to the whole broker.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_base::config::ThrottleSide;
use corelog_io::clock::Monotonic;

/// The most unused time that a rate limiter credits to later work. It makes up for timers that fire late.
const UNUSED_MAX: Duration = Duration::from_millis(5);

/// A throttle saves up at most this many seconds of its rate. That makes up for the disk reads and round trips between two transfers.
const THROTTLE_CREDIT_SECONDS_MAX: f64 = 0.1;

/// The kinds of background work that are rate-limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Background {
    CatchUp,
    Compaction,
    /// Compaction whose current round has run for so long that it no longer slows down for clients.
    OverdueCompaction,
    Scrubbing,
    Deletion,
    Upload,
    RemoteFetch,
}

/// The rate limiters, one for each kind of background work. Each is the time at which the work done so far would end if it ran at exactly
/// its configured rate. Further work waits until then.
#[derive(Debug, Default)]
pub struct PaidUntil(Mutex<[Monotonic; 6]>);

impl PaidUntil {
    /// Charges work that takes `cost` at its configured rate. Returns how long the caller must wait from `now` to stay within that rate.
    pub fn add(&self, work: Background, cost: Duration, now: Monotonic) -> Duration {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let until = &mut times[match work {
            Background::CatchUp => 0,
            Background::Compaction | Background::OverdueCompaction => 1,
            Background::Scrubbing => 2,
            Background::Deletion => 3,
            Background::Upload => 4,
            Background::RemoteFetch => 5,
        }];
        *until = *until + now.since(*until).saturating_sub(UNUSED_MAX) + cost;
        until.since(now)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Throttle {
    Replication(ThrottleSide),
    /// The throttle on replica moves between log directories (`replica.alter.log.dirs.io.max.bytes.per.second`).
    Moves,
}

/// The token buckets of the replication and move throttles. They count bytes instead of time, so a new rate also applies to waiting bytes.
#[derive(Debug, Default)]
pub struct ThrottleBudgets(Mutex<[Budget; 3]>);

#[derive(Clone, Copy, Debug, Default)]
struct Budget {
    charged_bytes: u64,
    paid_bytes: f64,
    paid_at: Monotonic,
}

impl ThrottleBudgets {
    /// Charges `size_bytes` to the throttle, and returns the total charged so far. The bytes may proceed when `paid_bytes` reaches that total.
    pub fn charge(&self, throttle: Throttle, size_bytes: u64, rate: f64, now: Monotonic) -> u64 {
        self.with(throttle, rate, now, |budget| {
            budget.charged_bytes += size_bytes;
            budget.charged_bytes
        })
    }

    /// The total bytes that the throttle has allowed by `now`. The time since the previous call counts at `rate`, in bytes per second.
    pub fn paid_bytes(&self, throttle: Throttle, rate: f64, now: Monotonic) -> f64 {
        self.with(throttle, rate, now, |budget| budget.paid_bytes)
    }

    fn with<T>(
        &self,
        throttle: Throttle,
        rate: f64,
        now: Monotonic,
        work: impl FnOnce(&mut Budget) -> T,
    ) -> T {
        let mut budgets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let budget = &mut budgets[match throttle {
            Throttle::Replication(side) => side as usize,
            Throttle::Moves => 2,
        }];
        let earned_bytes = rate * now.since(budget.paid_at).as_secs_f64();
        let paid_bytes_max = budget.charged_bytes as f64 + rate * THROTTLE_CREDIT_SECONDS_MAX;
        budget.paid_bytes = paid_bytes_max.min(budget.paid_bytes + earned_bytes);
        budget.paid_at = budget.paid_at.max(now);
        work(budget)
    }
}
