//! The part of the disk scheduler that all shards share, so that a rate holds for the whole broker.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_base::config::ThrottleSide;
use corelog_io::clock::Monotonic;

/// Work may make up for this much unused time, such as the delay of a late timer.
const UNUSED_MAX: Duration = Duration::from_millis(5);

/// A throttle saves up at most this much time. That makes up for the reads and round trips between two runs.
const THROTTLE_CREDIT_SECONDS_MAX: f64 = 0.1;

/// The kinds of background work that are rate-limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Background {
    CatchUp,
    Compaction,
    /// Compaction that no longer slows down for clients.
    OverdueCompaction,
    Scrubbing,
    Deletion,
    Upload,
    RemoteFetch,
}

/// For each kind of work, the time at which its rate has paid for everything done so far.
#[derive(Debug, Default)]
pub struct PaidUntil(Mutex<[Monotonic; 6]>);

impl PaidUntil {
    /// Adds `cost`, and returns the time from `now` until it is paid.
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
    /// Between log directories.
    Moves,
}

/// The budgets of the throttles. They count bytes instead of time, so a new rate also applies to bytes that already wait.
#[derive(Debug, Default)]
pub struct ThrottleBudgets(Mutex<[Budget; 3]>);

#[derive(Clone, Copy, Debug, Default)]
struct Budget {
    charged_bytes: u64,
    paid_bytes: f64,
    paid_at: Monotonic,
}

impl ThrottleBudgets {
    /// Adds `size_bytes`, and returns the total charged so far. The bytes are paid for when `paid_bytes` reaches that total.
    pub fn charge(&self, throttle: Throttle, size_bytes: u64, rate: f64, now: Monotonic) -> u64 {
        self.with(throttle, rate, now, |budget| {
            budget.charged_bytes += size_bytes;
            budget.charged_bytes
        })
    }

    /// The total that has been paid for by `now`. The time since the previous call pays at `rate`, in bytes per second.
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
