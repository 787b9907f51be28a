//! The removal of deleted files from one log directory, as all shards see it: how many bytes are
//! left, and how far above its default rate the removal may run.
//!
//! Freeing blocks costs almost nothing on most file systems, but stalls writes on some that are
//! mounted with `discard`. So the speed doubles in each window until a write becomes slow.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_io::clock::Monotonic;

const SPEEDUP_MAX: u64 = 64;

/// A window includes a sync at the default `flush.ms`, at which the file system discards blocks.
const WINDOW: Duration = Duration::from_secs(1);

/// A longer window means that the removal has paused. It then starts again at the default rate.
const WINDOW_MAX: Duration = Duration::from_secs(5);

/// A write is slow if it takes over twice the longest write at the default rate, in these bounds.
const TOLERATED_MIN: Duration = Duration::from_millis(10);
const TOLERATED_MAX: Duration = Duration::from_millis(50);

/// A slow write divides the speed by `SLOWDOWN`. The speed then does not rise for `HOLD`.
const SLOWDOWN: u64 = 4;
const HOLD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct Removals {
    pub(crate) pending_bytes: AtomicU64,
    /// The longest write of any shard in the current window.
    longest_write_ns: AtomicU64,
    pace: Mutex<Option<Pace>>,
}

#[derive(Debug)]
struct Pace {
    speedup: u64,
    window_start: Monotonic,
    tolerated: Duration,
    held_until: Monotonic,
}

impl Removals {
    /// The size of the deleted files whose removal is due and has not ended.
    pub fn pending_bytes(&self) -> u64 {
        self.pending_bytes.load(Relaxed)
    }

    pub(crate) fn on_write(&self, took: Duration) {
        let took_ns = took.as_nanos() as u64;
        // Read first, so that the shards rarely write to the shared cache line.
        if took_ns > self.longest_write_ns.load(Relaxed) {
            self.longest_write_ns.fetch_max(took_ns, Relaxed);
        }
    }

    /// Adapts the speed to the recent writes, and returns it as a multiple of the default rate.
    pub fn adapt_speedup(&self, now: Monotonic) -> u64 {
        let take_longest = || Duration::from_nanos(self.longest_write_ns.swap(0, Relaxed));
        let mut current = self.pace.lock().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|pace| now > pace.window_start + WINDOW_MAX);
        let pace = current.get_or_insert_with(|| {
            take_longest();
            Pace {
                speedup: 1,
                window_start: now,
                tolerated: TOLERATED_MIN,
                held_until: now,
            }
        });
        if now >= pace.window_start + WINDOW {
            pace.end_window(take_longest(), now);
        }
        pace.speedup
    }
}

impl Pace {
    fn end_window(&mut self, longest_write: Duration, now: Monotonic) {
        self.window_start = now;
        if self.speedup == 1 {
            self.tolerated = (longest_write * 2).clamp(TOLERATED_MIN, TOLERATED_MAX);
        }
        if longest_write > self.tolerated {
            self.speedup = (self.speedup / SLOWDOWN).max(1);
            self.held_until = now + HOLD;
        } else if now >= self.held_until {
            self.speedup = (self.speedup * 2).min(SPEEDUP_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The speedup after each window, given the longest write in each.
    fn speedups(removals: &Removals, writes_ms: &[u64]) -> Vec<u64> {
        let mut now = Monotonic::ZERO;
        assert_eq!(removals.adapt_speedup(now), 1);
        let window = |write_ms: &u64| {
            removals.on_write(Duration::from_millis(*write_ms));
            now = now + WINDOW;
            removals.adapt_speedup(now)
        };
        writes_ms.iter().map(window).collect()
    }

    #[test]
    fn removal_speeds_up_while_writes_take_their_usual_time_and_starts_over_after_a_pause() {
        for usual_ms in [0, 20] {
            let removals = Removals::default();
            assert_eq!(
                speedups(&removals, &[usual_ms; 7]),
                [2, 4, 8, 16, 32, 64, 64]
            );
            assert_eq!(removals.adapt_speedup(Monotonic::ZERO + WINDOW * 60), 1);
        }
    }

    #[test]
    fn a_slow_write_slows_the_removal_for_a_while() {
        let mut writes_ms = [1; 14];
        writes_ms[3] = 20;
        let expected = [2, 4, 8, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 4];
        assert_eq!(speedups(&Removals::default(), &writes_ms), expected);
        assert_eq!(speedups(&Removals::default(), &[80; 3]), [1; 3]);
    }
}
