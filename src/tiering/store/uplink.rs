//! Congestion control for uploads: limits the bytes in flight to a window that adapts to the network link and the store.
//!
//! A sender sees its bytes enter the socket, but not arrive. Sockets and proxies can hold megabytes for each connection, so many uploads on
//! a slow link all look hung. Also, each upload that the store throttles wastes bandwidth. The window limits both problems.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::request::IDLE_MAX;
use crate::error::Failure;

/// The smallest window. An upload of any size may start while the bytes in flight are below the window.
const WINDOW_BYTES_MIN: u64 = 2 << 20;

/// An upload that has moved no bytes for this long indicates congestion, and halves the window.
const CONGESTED_IDLE: Duration = Duration::from_secs(5);

/// An upload's idle timeout is [`IDLE_MAX`] plus the time that the bytes in flight need at this rate. That extra is at most `DRAIN_TIME_MAX`.
const DRAIN_BYTES_PER_SECOND: u64 = 256 * 1024;
const DRAIN_TIME_MAX: Duration = Duration::from_secs(40);

const LEARNED_IDLE_MAX: Duration = Duration::from_secs(240);

#[derive(Default)]
pub(super) struct Uplink {
    state: Mutex<State>,
    /// Makes uploads wait for the window in FIFO order.
    first_in_line: tokio::sync::Mutex<()>,
    freed: Notify,
}

#[derive(Default)]
struct State {
    window_bytes: u64,
    in_flight_bytes: u64,
    /// How many uploads have failed since the last success.
    failure_count: u32,
    /// A lower bound on the idle timeout, for links slower than `DRAIN_BYTES_PER_SECOND`: twice the longest idle time of recent uploads.
    learned_idle: Duration,
}

/// An upload's share of the window. Dropping it frees that share.
pub(super) struct Slot<'a> {
    uplink: &'a Uplink,
    size_bytes: u64,
    /// The most bytes that were in flight during this upload, including its own.
    peak_bytes: u64,
}

impl Uplink {
    pub async fn admit(&self, size_bytes: u64) -> Slot<'_> {
        let _first = self.first_in_line.lock().await;
        while !self.has_room() {
            self.freed.notified().await;
        }
        self.admit_at_once(size_bytes)
    }

    pub fn admit_at_once(&self, size_bytes: u64) -> Slot<'_> {
        let mut state = self.lock();
        state.in_flight_bytes += size_bytes;
        Slot {
            uplink: self,
            size_bytes,
            peak_bytes: state.in_flight_bytes,
        }
    }

    /// Resets the learned idle timeout. Called when a small request has timed out, which shows that the store hangs and the link is not just slow.
    pub fn on_hung_store(&self) {
        self.lock().learned_idle = Duration::ZERO;
    }

    fn has_room(&self) -> bool {
        let state = self.lock();
        state.in_flight_bytes < state.window_bytes.max(WINDOW_BYTES_MIN)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn halve_window(&mut self) {
        self.window_bytes = self.window_bytes.min(self.in_flight_bytes) / 2;
    }
}

impl Slot<'_> {
    pub fn idle_max(&mut self) -> Duration {
        let state = self.uplink.lock();
        self.peak_bytes = self.peak_bytes.max(state.in_flight_bytes);
        let drain_time = Duration::from_secs(self.peak_bytes / DRAIN_BYTES_PER_SECOND);
        (IDLE_MAX + drain_time.min(DRAIN_TIME_MAX)).max(state.learned_idle)
    }

    pub fn on_success(&self, longest_idle: Duration) {
        let mut state = self.uplink.lock();
        state.failure_count = 0;
        // Lower the learned timeout only slightly after a small upload, which says little about the time that a large upload needs.
        let kept_eighths = if self.size_bytes < WINDOW_BYTES_MIN {
            7
        } else {
            4
        };
        let kept = state.learned_idle * kept_eighths / 8;
        state.learned_idle = (2 * longest_idle).clamp(kept, LEARNED_IDLE_MAX);
        if longest_idle >= CONGESTED_IDLE {
            state.halve_window();
        } else if state.window_bytes < 2 * self.peak_bytes {
            state.window_bytes = state.window_bytes.max(WINDOW_BYTES_MIN) + self.size_bytes;
        }
    }

    /// Records a failed upload and halves the window. Returns how many uploads have failed in a row.
    pub fn on_failure(&self, failure: &Failure) -> u32 {
        let mut state = self.uplink.lock();
        if let Failure::TimedOut { seconds } = failure {
            state.learned_idle = Duration::from_secs(2 * seconds).min(LEARNED_IDLE_MAX);
        }
        state.halve_window();
        state.failure_count = state.failure_count.saturating_add(1);
        state.failure_count
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.uplink.lock().in_flight_bytes -= self.size_bytes;
        self.uplink.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    const PART_BYTES: u64 = 8 << 20;

    /// Fills the window, ends all its uploads in one way, and returns their number.
    fn round(uplink: &Uplink, end: impl Fn(&Slot<'_>)) -> usize {
        let admit = || block_on(poll_once(uplink.admit(PART_BYTES)));
        let mut slots: Vec<_> = std::iter::from_fn(admit).collect();
        for slot in &mut slots {
            slot.idle_max();
        }
        slots.iter().for_each(end);
        slots.len()
    }

    #[test]
    fn the_window_doubles_on_a_free_link_and_falls_to_one_part_after_delays_or_failures() {
        let uplink = Uplink::default();
        let grow = || [(); 4].map(|()| round(&uplink, |slot| slot.on_success(Duration::ZERO)));
        assert_eq!(grow(), [1, 2, 4, 8]);
        round(&uplink, |slot| slot.on_success(CONGESTED_IDLE));
        assert_eq!(grow(), [1, 2, 4, 8]);
        round(&uplink, |slot| {
            slot.on_failure(&Failure::Other("SlowDown".into()));
        });
        assert_eq!(grow(), [1, 2, 4, 8]);
    }

    #[test]
    fn each_timeout_doubles_the_next_unless_small_requests_hang_too() {
        let uplink = Uplink::default();
        let time_out = |()| {
            let mut slot = uplink.admit_at_once(PART_BYTES);
            let seconds = slot.idle_max().as_secs();
            slot.on_failure(&Failure::TimedOut { seconds });
            seconds
        };
        assert_eq!([(); 4].map(time_out), [47, 94, 188, 240]);
        uplink.on_hung_store();
        assert_eq!(time_out(()), 47);
    }
}
