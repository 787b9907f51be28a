//! How many parts of a backlog may be in the network at once: as many as keep it busy, and no more, since a live batch waits behind them.
//!
//! The follower sends a receipt for each message with such a part. One that takes longer than the quickest has stood in a queue (the idea
//! of TCP Vegas and RFC 6817). The kernel's own control would not do: it fills queues for throughput, and knows of none in the follower.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::io::clock::Monotonic;

/// For how long a part may stand in queues.
const QUEUED_MAX: Duration = Duration::from_millis(1);

/// The most are a backlog's whole credit.
const ALLOWED_COUNTS: RangeInclusive<usize> = 1..=16;

#[derive(Debug)]
pub struct Receipts {
    /// Of the messages without a receipt, the oldest first.
    sent_at: VecDeque<Monotonic>,
    allowed_count: usize,
    /// Only what was sent since then shows whether that count is right. So it moves by one in a round trip, and does not swing.
    judged_at: Monotonic,
    quickest: Duration,
}

impl Default for Receipts {
    fn default() -> Self {
        Self {
            sent_at: VecDeque::new(),
            allowed_count: *ALLOWED_COUNTS.start(),
            judged_at: Monotonic::ZERO,
            quickest: Duration::MAX,
        }
    }
}

impl Receipts {
    pub fn allow_more(&self) -> bool {
        self.sent_at.len() < self.allowed_count
    }

    pub fn on_sent(&mut self, now: Monotonic) {
        self.sent_at.push_back(now);
    }

    /// Those beyond what was sent count for nothing.
    pub fn on_received(&mut self, count: usize, now: Monotonic) {
        let was_in_use = !self.allow_more();
        for sent_at in self.sent_at.drain(..count.min(self.sent_at.len())) {
            let took = now.since(sent_at);
            self.quickest = self.quickest.min(took);
            if sent_at < self.judged_at {
                continue;
            }
            self.judged_at = now;
            let allowed_count = if took - self.quickest > QUEUED_MAX {
                self.allowed_count - 1
            } else {
                self.allowed_count + usize::from(was_in_use)
            };
            self.allowed_count =
                allowed_count.clamp(*ALLOWED_COUNTS.start(), *ALLOWED_COUNTS.end());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Over a link that takes 500 us for each part: how much of the time it is busy, and the longest wait of a part for it.
    fn carry(round_trip: Duration) -> (f64, Duration) {
        const PART_TIME: Duration = Duration::from_micros(500);
        const PART_COUNT: u32 = 10_000;
        let (mut receipts, mut due) = (Receipts::default(), VecDeque::new());
        let (mut now, mut free_at) = (Monotonic::ZERO, Monotonic::ZERO);
        let mut longest = Duration::ZERO;
        for _ in 0..PART_COUNT {
            while !receipts.allow_more() {
                now = due.pop_front().unwrap();
                receipts.on_received(1, now);
            }
            receipts.on_sent(now);
            longest = longest.max(free_at.max(now).since(now));
            free_at = free_at.max(now) + PART_TIME;
            due.push_back(free_at + round_trip);
        }
        let busy = (PART_TIME * PART_COUNT).div_duration_f64(free_at.since(Monotonic::ZERO));
        (busy, longest)
    }

    #[test]
    fn a_near_link_and_a_far_one_are_kept_busy_without_a_long_queue() {
        for round_trip_us in [50, 500, 2_000, 5_000] {
            let round_trip = Duration::from_micros(round_trip_us);
            let (busy, longest) = carry(round_trip);
            assert!(busy > 0.8, "{busy} at {round_trip:?}");
            assert!(
                longest <= 3 * QUEUED_MAX + round_trip,
                "{longest:?} at {round_trip:?}"
            );
        }
    }
}
