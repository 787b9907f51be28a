//! Limits how many small checkpoints one log directory writes. All shards share the limit.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// The turns in each `log.flush.offset.checkpoint.interval.ms`. After a pause, that many start at once.
pub const TURNS_PER_INTERVAL: u32 = 8;

/// Holds the time at which all reserved turns would end if they were evenly spaced.
#[derive(Debug, Default)]
pub struct CheckpointTurns(Mutex<Monotonic>);

impl CheckpointTurns {
    /// Reserves the next turn, and returns when it starts. The shards get their turns in the order of their calls.
    pub fn reserve(&self, now: Monotonic, interval: Duration) -> Monotonic {
        let mut end = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *end = now.max(*end) + interval / TURNS_PER_INTERVAL;
        now + end.since(now).saturating_sub(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turns_of_one_interval_start_at_once_and_later_ones_are_spaced() {
        let (turns, interval) = (CheckpointTurns::default(), Duration::from_secs(80));
        let start_seconds = |now_seconds| {
            let now = Monotonic::ZERO + Duration::from_secs(now_seconds);
            turns.reserve(now, interval).as_ms() / 1_000
        };
        assert_eq!([0; 10].map(start_seconds), [0, 0, 0, 0, 0, 0, 0, 0, 10, 20]);
        assert_eq!([500; 9].map(start_seconds)[7..], [500, 510]);
    }
}
