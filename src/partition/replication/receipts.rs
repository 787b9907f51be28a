//! Limits how many catch-up messages (older batches for a lagging follower) are in the network at once. The limit is just high enough to keep
//! the link busy, because newly produced batches queue behind these messages.
//!
//! The follower sends a receipt for each catch-up message. If a receipt takes longer than the fastest one seen, the message has waited in a
//! queue (the idea of TCP Vegas and RFC 6817). The kernel's congestion control is not enough: it fills queues to gain throughput, and it
//! cannot see the queues inside the follower.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// If a catch-up message waits in queues for longer than this, `allowed_count` (the limit on such messages in flight) is lowered.
const QUEUED_MAX: Duration = Duration::from_millis(1);

/// On a far link, a message may wait for this part of the round trip instead. The jitter of such a
/// link exceeds `QUEUED_MAX`, and would keep one message in flight.
const QUEUED_PART_OF_ROUND_TRIP: u32 = 8;

/// The range of the limit on catch-up messages in flight. At the maximum, they use all of catch-up's share of the flow-control window.
const ALLOWED_COUNTS: RangeInclusive<usize> = 1..=16;

#[derive(Debug)]
pub struct Receipts {
    /// The send times of the messages that have no receipt yet, oldest first.
    sent_at: VecDeque<Monotonic>,
    allowed_count: usize,
    /// When `allowed_count` was last evaluated. Only messages sent since then show whether the count is right. The count therefore changes
    /// by at most one per round trip, and does not oscillate.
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

    /// The shortest time that a receipt has taken. `Duration::MAX` before the first.
    pub fn quickest(&self) -> Duration {
        self.quickest
    }

    pub fn on_sent(&mut self, now: Monotonic) {
        self.sent_at.push_back(now);
    }

    /// Processes `count` receipts from the follower, and adapts `allowed_count` to their delay. Receipts in excess of the messages sent are ignored.
    pub fn on_received(&mut self, count: usize, now: Monotonic) {
        let was_in_use = !self.allow_more();
        for sent_at in self.sent_at.drain(..count.min(self.sent_at.len())) {
            let took = now.since(sent_at);
            self.quickest = self.quickest.min(took);
            if sent_at < self.judged_at {
                continue;
            }
            self.judged_at = now;
            let queued_max = QUEUED_MAX.max(self.quickest / QUEUED_PART_OF_ROUND_TRIP);
            let allowed_count = if took - self.quickest > queued_max {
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

    /// Simulates a link that takes 500 us per message. Returns the share of time that the link is busy, and the longest time that a message
    /// waits for the link.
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
    fn the_jitter_of_a_far_link_is_no_queue() {
        let (mut receipts, mut now) = (Receipts::default(), Monotonic::ZERO);
        for round in 0..20 {
            while receipts.allow_more() {
                receipts.on_sent(now);
            }
            now = now + Duration::from_millis(250 + round % 5 * 3);
            receipts.on_received(usize::MAX, now);
        }
        assert_eq!(receipts.allowed_count, *ALLOWED_COUNTS.end());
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
