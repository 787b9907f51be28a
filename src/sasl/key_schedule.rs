//! Decides when the token issuer's key set (JWKS) is loaded next: after the refresh interval, after a failure, or for a token with an unknown key.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// Tokens with an unknown key cause at most one reload in this time, so clients cannot flood the issuer through the broker. A reload that is
/// requested sooner is postponed.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(10);

pub(super) struct KeySchedule {
    refresh: Duration,
    backoff_limits: RangeInclusive<Duration>,
    backoff: Duration,
    /// The next refresh or retry.
    scheduled_at: Monotonic,
    /// When the reload for an unknown key is due. Only a load that starts at this time or later clears it, because an earlier load may
    /// miss the key.
    requested_at: Option<Monotonic>,
    next_request_at: Monotonic,
}

impl KeySchedule {
    pub fn new(refresh: Duration, backoff_limits: RangeInclusive<Duration>) -> Self {
        Self {
            refresh,
            backoff: *backoff_limits.start(),
            backoff_limits,
            scheduled_at: Monotonic::ZERO,
            requested_at: None,
            next_request_at: Monotonic::ZERO,
        }
    }

    pub fn due_at(&self) -> Monotonic {
        let requested_at = self.requested_at.unwrap_or(self.scheduled_at);
        requested_at.min(self.scheduled_at)
    }

    pub fn request(&mut self, now: Monotonic) {
        if self.requested_at.is_none() {
            let due_at = now.max(self.next_request_at);
            self.requested_at = Some(due_at);
            self.next_request_at = due_at + REQUEST_INTERVAL_MIN;
        }
    }

    pub fn note_load(&mut self, time: Range<Monotonic>, has_succeeded: bool) {
        self.requested_at.take_if(|due_at| *due_at <= time.start);
        if has_succeeded {
            self.scheduled_at = time.end + self.refresh;
            self.backoff = *self.backoff_limits.start();
        } else {
            let pause = self.backoff.min(*self.backoff_limits.end());
            self.scheduled_at = time.end + pause;
            self.backoff = pause.saturating_mul(2);
        }
    }

    /// How much longer a login should wait for the requested reload. No login waits for a postponed reload or for a retry.
    pub fn remaining_wait(&self, now: Monotonic, wait_max: Duration) -> Duration {
        let due_at = self.requested_at.filter(|due_at| *due_at <= now);
        due_at.map_or(Duration::ZERO, |due_at| (due_at + wait_max).since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn at(second: u64) -> Monotonic {
        Monotonic::ZERO + seconds(second)
    }

    fn loaded_schedule() -> KeySchedule {
        let mut schedule = KeySchedule::new(seconds(3600), seconds(1)..=seconds(4));
        schedule.note_load(at(0)..at(0), true);
        schedule
    }

    #[test]
    fn a_failed_reload_for_an_unknown_key_is_retried_with_backoff_until_it_succeeds() {
        let mut schedule = loaded_schedule();
        schedule.request(at(100));
        for second in [100, 101, 103, 107, 111] {
            assert_eq!(schedule.due_at(), at(second));
            schedule.note_load(at(second)..at(second), second == 111);
        }
        assert_eq!(schedule.due_at(), at(3711));
        schedule.note_load(at(3711)..at(3711), false);
        assert_eq!(schedule.due_at(), at(3712));
    }

    #[test]
    fn a_request_within_the_interval_is_postponed_and_no_login_waits_for_it() {
        let mut schedule = loaded_schedule();
        schedule.request(at(100));
        schedule.note_load(at(100)..at(101), true);
        for second in 102..110 {
            schedule.request(at(second));
            assert_eq!(schedule.due_at(), at(110));
            assert!(schedule.remaining_wait(at(second), seconds(5)).is_zero());
        }
    }

    #[test]
    fn a_load_that_started_before_a_request_does_not_satisfy_it() {
        let mut schedule = loaded_schedule();
        schedule.request(at(3601));
        schedule.note_load(at(3600)..at(3603), true);
        assert_eq!(schedule.due_at(), at(3601));
        assert_eq!(schedule.remaining_wait(at(3603), seconds(5)), seconds(3));
        assert!(schedule.remaining_wait(at(3606), seconds(5)).is_zero());
    }
}
