//! Decides when a leader holds small messages back, so that the batches of several requests share one message and one acknowledgement.
//!
//! A request with keys gives each of many shards a few small batches. Each shard then pays for a message, an acknowledgement and two wake-ups per
//! follower. So while a small message is unacknowledged, later batches wait, and leave together when its acknowledgement arrives. The follower
//! sets the pace, not a timer: a lone record leaves at once, and the more the follower lags, the more each message carries.
//!
//! Nothing is held:
//! - on a broker with one or two shards, whose messages are few and large anyway;
//! - after a large message, or once the waiting batches fill one;
//! - for a distant follower, because producers would wait for a second round trip.

use std::time::Duration;

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;
use corelog_peer::replication_message::Ticket;

/// From this size on, copying a message costs more than its system calls and wake-ups.
pub const LARGE_BYTES: usize = 64 * 1024;

/// Each shard beyond `SHARDS_WITHOUT_HOLD` lets batches wait this much longer for a late acknowledgement, up to `HOLD_MAX`.
const HOLD_PER_SHARD: Duration = Duration::from_millis(1);
const SHARDS_WITHOUT_HOLD: u16 = 2;
const HOLD_MAX: Duration = Duration::from_millis(10);

/// A follower counts as near for `NEAR_FOR` after one acknowledgement within this time. Slower ones prove nothing: it may be busy.
const NEAR_ROUND_TRIP_MAX: Duration = Duration::from_millis(4);
const NEAR_FOR: Duration = Duration::from_secs(10);

/// A run of batches, named by its subscription and its end offset.
type RunEnd = (Ticket, Offset);

/// The leader's state for one replication connection. The default holds nothing.
#[derive(Debug, Default)]
pub struct Merging {
    hold_max: Duration,
    /// The newest run that waits for a message.
    queued: Option<RunEnd>,
    /// The last run of the newest message, and when it was sent. `None` once it is acknowledged.
    awaited: Option<(RunEnd, Monotonic)>,
    held_until: Option<Monotonic>,
    near_until: Monotonic,
}

impl Merging {
    pub fn new(shard_count: u16) -> Self {
        let further_count = u32::from(shard_count.saturating_sub(SHARDS_WITHOUT_HOLD));
        Self {
            hold_max: HOLD_MAX.min(HOLD_PER_SHARD * further_count),
            ..Self::default()
        }
    }

    /// Records a queued run that the follower will acknowledge without waiting for a sync or a throttle.
    pub fn on_queued(&mut self, ticket: Ticket, end: Offset) {
        if !self.hold_max.is_zero() {
            self.queued = Some((ticket, end));
        }
    }

    /// Records a message with `size_bytes` of batches. Unless it is large, it has every run that was queued.
    pub fn on_sent(&mut self, size_bytes: usize, now: impl FnOnce() -> Monotonic) {
        self.held_until = None;
        if let Some(run) = self.queued.take() {
            let now = now();
            self.awaited = Some((run, now));
            if size_bytes < LARGE_BYTES && now < self.near_until {
                self.held_until = Some(now + self.hold_max);
            }
        }
    }

    pub fn on_acknowledged(&mut self, ticket: Ticket, durable: Offset, now: Monotonic) {
        let is_covered = |((of, end), _): &mut (RunEnd, _)| *of == ticket && *end <= durable;
        if let Some((_, sent_at)) = self.awaited.take_if(is_covered) {
            self.held_until = None;
            if now.since(sent_at) <= NEAR_ROUND_TRIP_MAX {
                self.near_until = now + NEAR_FOR;
            }
        }
    }

    /// How much longer a message with `size_bytes` of batches waits at most. `None` if it may leave now.
    pub fn hold(&self, size_bytes: usize, now: impl FnOnce() -> Monotonic) -> Option<Duration> {
        let until = self.held_until.filter(|_| size_bytes < LARGE_BYTES)?;
        Some(until.since(now())).filter(|left| !left.is_zero())
    }
}
