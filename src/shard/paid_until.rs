//! The part of the disk scheduler that all shards share, so that a rate holds for the whole broker.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::io::clock::Monotonic;

/// Work may make up for this much unused time, such as the delay of a late timer.
const UNUSED_MAX: Duration = Duration::from_millis(5);

/// The background work that has a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Background {
    CatchUp,
    Compaction,
    /// Compaction that no longer slows down for clients.
    OverdueCompaction,
    Scrubbing,
    Deletion,
}

/// For each kind of work, the time at which its rate has paid for everything done so far.
#[derive(Debug, Default)]
pub struct PaidUntil(Mutex<[Monotonic; 4]>);

impl PaidUntil {
    /// Adds `cost`, and returns the time from `now` until it is paid.
    pub fn add(&self, work: Background, cost: Duration, now: Monotonic) -> Duration {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let until = &mut times[match work {
            Background::CatchUp => 0,
            Background::Compaction | Background::OverdueCompaction => 1,
            Background::Scrubbing => 2,
            Background::Deletion => 3,
        }];
        *until = *until + now.since(*until).saturating_sub(UNUSED_MAX) + cost;
        until.since(now)
    }
}
