//! Bounds a partition's producer state without forgetting a producer that may still retry.
//!
//! - A leader whose table is full forgets idle producers. If it has none, it refuses new ones.
//! - So fewer than `PRODUCERS_PER_PARTITION_MAX` producers have written since a batch that may
//!   still be retried. Followers and recovery cannot refuse a batch, and keep that many.

use std::cmp::Reverse;

use super::{ProducerEntry, ProducerState, RETRY_WINDOW_MS};
use corelog_base::model::{Offset, ProducerId, TimestampMs};

/// The most idempotent producers that a leader admits to one partition.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 50_000;

/// How many producers are forgotten at once, which amortizes the search over a flood of new ones.
const FORGOTTEN_AT_ONCE: usize = PRODUCERS_PER_PARTITION_MAX / 16;

/// The most idempotent producers of any replica.
pub(crate) const FOLLOWED_PRODUCERS_MAX: usize = PRODUCERS_PER_PARTITION_MAX + FORGOTTEN_AT_ONCE;

/// The pause after a search that has found too few idle producers.
const SEARCH_INTERVAL_NS: u64 = 1_000_000_000;

/// The time for a client to reconnect and retry after recovery or catch-up has read its batch.
const RECONNECT_MS: u64 = 60 * 1000;

/// Decides which producers may still retry a batch. Recovery and catch-up know a batch's age only
/// from its timestamp, which the client chose. So they also allow each producer time to reconnect.
#[derive(Clone, Copy, Debug)]
pub struct RetryWindow {
    now: TimestampMs,
    now_ns: u64,
    reconnect_ms: u64,
}

impl RetryWindow {
    pub fn at(now: TimestampMs, now_ns: u64) -> Self {
        Self {
            now,
            now_ns,
            reconnect_ms: RECONNECT_MS,
        }
    }

    /// Goes by timestamps at once, for when old logs hold far more producers than memory does.
    #[must_use]
    pub fn trusting_timestamps(self) -> Self {
        Self {
            reconnect_ms: 0,
            ..self
        }
    }

    fn includes(self, entry: &ProducerEntry) -> bool {
        let silent_ms = entry.silent_ms(self.now_ns);
        let age_ms = self.now.0.saturating_sub(entry.last().timestamp.0);
        let is_recent = entry.is_live || entry.is_placeholder() || age_ms < RETRY_WINDOW_MS as i64;
        silent_ms < self.reconnect_ms || is_recent && silent_ms < RETRY_WINDOW_MS
    }
}

/// When a producer last wrote, in a form that can be compared across partitions to find the least
/// recent producers. The offset breaks ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LastWrite {
    /// The last batch came from recovery or catch-up, so only its order within the partition is
    /// known. The first field counts the producers that wrote there later. Clients choose the
    /// timestamp, so it only breaks ties.
    Replayed(Reverse<usize>, TimestampMs, Offset),
    /// The last batch was seen as it was produced, at this time of the monotonic clock.
    Live(u64, Offset),
}

impl ProducerState {
    /// Forgets idle producers if the table is full. Returns whether a leader may add a producer.
    pub fn make_room(&mut self, window: RetryWindow) -> bool {
        if self.len() >= PRODUCERS_PER_PARTITION_MAX && window.now_ns >= self.crowded_until_ns {
            let kept_count = PRODUCERS_PER_PARTITION_MAX - FORGOTTEN_AT_ONCE;
            self.forget_oldest(self.len() - kept_count, |entry| !window.includes(entry));
            if self.len() > kept_count {
                self.crowded_until_ns = window.now_ns + SEARCH_INTERVAL_NS;
            }
        }
        self.len() < PRODUCERS_PER_PARTITION_MAX
    }

    /// Call this before a producer is added.
    pub(super) fn follow_leader_limit(&mut self) {
        if self.len() >= FOLLOWED_PRODUCERS_MAX {
            self.forget_oldest(self.len() - PRODUCERS_PER_PARTITION_MAX, |_| true);
        }
    }

    /// When each idle producer last wrote. An idle producer has no open transaction, and is outside
    /// the `window`.
    pub fn idle_writes(&self, window: RetryWindow) -> impl Iterator<Item = LastWrite> {
        let idle = self.idle_producers(window).into_iter();
        idle.map(|(_, write)| write)
    }

    /// Forgets the idle producers whose last write is `newest` or older.
    pub fn forget_idle_up_to(&mut self, newest: LastWrite, window: RetryWindow) {
        for (id, write) in self.idle_producers(window) {
            if write <= newest {
                self.forget(id);
            }
        }
        self.producers.shrink_to_fit();
    }

    fn idle_producers(&self, window: RetryWindow) -> Vec<(ProducerId, LastWrite)> {
        let mut idle: Vec<_> = (self.producers.iter())
            .filter(|(id, entry)| !window.includes(entry) && !self.transactions.is_open(**id))
            .collect();
        idle.sort_unstable_by_key(|(id, entry)| Reverse((entry.last().last_offset, **id)));
        let later_counts = self.len() - idle.len()..;
        (idle.into_iter().zip(later_counts))
            .map(|((id, entry), later_count)| (*id, entry.last_write(later_count)))
            .collect()
    }

    fn forget_oldest(&mut self, count: usize, may_go: impl Fn(&ProducerEntry) -> bool) {
        let mut oldest: Vec<_> = (self.producers.iter())
            .filter(|(id, entry)| may_go(entry) && !self.transactions.is_open(**id))
            .map(|(id, entry)| (entry.last().last_offset, *id))
            .collect();
        if count < oldest.len() {
            oldest.select_nth_unstable(count);
            oldest.truncate(count);
        }
        oldest.into_iter().for_each(|(_, id)| self.forget(id));
    }
}

impl ProducerEntry {
    fn last_write(&self, later_count: usize) -> LastWrite {
        let last = self.last();
        if self.is_live {
            LastWrite::Live(self.seen_ns, last.last_offset)
        } else {
            LastWrite::Replayed(Reverse(later_count), last.timestamp, last.last_offset)
        }
    }
}
