//! Measures how long one follower lags, and decides when it is *near*: close enough that the high
//! watermark should wait for it, although it is outside the ISR.
//!
//! A follower joins the ISR at the high watermark. Beside a steady producer, it reaches that offset
//! only if the high watermark waits. Kafka waits for any follower that lags by less than
//! `replica.lag.time.max.ms`, which can stall `acks=all` for that long. Here, the wait begins only
//! when it costs producers about as much as each request will cost once the follower is in sync.
//!
//! In a *round*, the follower reaches the offset at which the leader's log ended when the round
//! began. Rounds get shorter while a follower catches up, and longer while it falls behind. In the
//! end, each takes a round trip and a write.

use std::time::Duration;

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;

/// A follower that lags by at most this long is near, whatever its rounds are.
const NEAR: Duration = Duration::from_millis(50);

/// Two rounds are alike if they differ by at most `NEAR` plus this part of the later one.
const ALIKE_PART: u32 = 8;

/// A round is compared with this many earlier rounds, because it ends with a batch, and a producer's
/// pauses can therefore make the rounds alternate.
const COMPARED_ROUND_COUNT: usize = 4;

/// A follower with steady rounds is near while it lags by at most this many rounds. It lags by one
/// when the wait begins, and needs another to reach the high watermark.
const STEADY_LAG_ROUND_COUNT: u32 = 3;

/// A longer round than this time plus this many round trips comes from a slow follower, and not from distance.
const ROUND_TIME_MAX: Duration = Duration::from_secs(2);
const ROUND_TRIPS_PER_ROUND_MAX: u32 = 4;

#[derive(Debug)]
pub(crate) struct FollowerLag {
    /// The follower has every record that the leader had at this time.
    caught_up_at: Monotonic,
    /// The offset that ends the current round, and the time at which the round began.
    goal: (Offset, Monotonic),
    /// The lengths of the last rounds, newest first.
    rounds: [Duration; COMPARED_ROUND_COUNT],
    /// The leader has sent its whole log, so no window or throttle holds the follower back.
    is_sent_all: bool,
    near_lag_max: Duration,
}

impl FollowerLag {
    /// The leader's log is durable up to `own`.
    pub fn new(own: Offset, now: Monotonic) -> Self {
        Self {
            caught_up_at: now,
            goal: (own, now),
            rounds: Default::default(),
            is_sent_all: false,
            near_lag_max: NEAR,
        }
    }

    pub fn time(&self, now: Monotonic) -> Duration {
        now.since(self.caught_up_at)
    }

    pub fn is_near(&self, now: Monotonic) -> bool {
        self.goal.1 > self.caught_up_at && self.time(now) <= self.near_lag_max
    }

    pub fn set_sent_all(&mut self, is_sent_all: bool) {
        self.is_sent_all = is_sent_all;
    }

    /// Compares the follower's durable end with the leader's, which is `own`.
    pub fn compare(&mut self, durable: Offset, own: Offset, round_trip: Duration, now: Monotonic) {
        if durable >= own {
            (self.caught_up_at, self.goal) = (now, (own, now));
        } else if durable >= self.goal.0 {
            self.end_round(now.since(self.goal.1), round_trip);
            (self.caught_up_at, self.goal) = (self.goal.1, (own, now));
        }
    }

    fn end_round(&mut self, round: Duration, round_trip: Duration) {
        let is_short = round <= ROUND_TIME_MAX + ROUND_TRIPS_PER_ROUND_MAX * round_trip;
        let is_alike = |earlier: &Duration| earlier.abs_diff(round) <= NEAR + round / ALIKE_PART;
        self.near_lag_max = NEAR;
        if self.is_sent_all && is_short && self.rounds.iter().any(is_alike) {
            self.near_lag_max += STEADY_LAG_ROUND_COUNT * round;
        }
        self.rounds.rotate_right(1);
        self.rounds[0] = round;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays rounds of these lengths. Returns for each round how long the follower is near after
    /// it, in steps of 10 ms, if it acknowledges nothing more.
    fn near_ms<const N: usize>(rounds_ms: [u64; N], is_sent_all: bool) -> [u64; N] {
        let (mut own, mut now) = (Offset(1), Monotonic::ZERO);
        let mut lag = FollowerLag::new(own, now);
        lag.set_sent_all(is_sent_all);
        rounds_ms.map(|round_ms| {
            (own, now) = (own.plus(1), now + Duration::from_millis(round_ms));
            lag.compare(own.plus(-1), own, Duration::from_millis(250), now);
            let is_gone = |ms: &u64| !lag.is_near(now + Duration::from_millis(*ms + 1));
            (0..).step_by(10).find(is_gone).unwrap()
        })
    }

    #[test]
    fn a_follower_with_steady_rounds_is_awaited_for_two_rounds() {
        assert_eq!(near_ms([5_000, 250, 250], true), [0, 0, 550]);
        assert_eq!(near_ms([300, 700, 300, 700], true), [0, 0, 650, 1_450]);
    }

    #[test]
    fn a_follower_that_still_gains_or_falls_behind_is_not_awaited() {
        assert_eq!(near_ms([8_000, 4_000, 2_000, 1_000], true), [0; 4]);
        assert_eq!(near_ms([1_000, 1_500, 2_250, 3_375], true), [0; 4]);
    }

    #[test]
    fn steady_rounds_that_distance_does_not_explain_stall_no_producer() {
        assert_eq!(near_ms([20_000, 18_000, 8_000, 8_000], true), [0; 4]);
    }

    #[test]
    fn one_stall_does_not_lengthen_the_wait() {
        assert_eq!(near_ms([250, 250, 10_000, 4_000], true), [0, 550, 0, 0]);
    }

    #[test]
    fn a_follower_with_a_backlog_is_awaited_only_within_50_ms() {
        assert_eq!(near_ms([5_000, 5_000, 20, 20], false), [0, 0, 30, 30]);
    }
}
