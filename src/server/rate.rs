//! A rate limit that allows a burst of one second's events.

use std::time::Duration;

use corelog_io::clock::Monotonic;

const BURST: Duration = Duration::from_secs(1);

/// A rate limiter. Each event advances `paid_until` by `1 / per_second` seconds. An event is within the limit if `paid_until` stays less
/// than [`BURST`] ahead of the current time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    paid_until: Option<Monotonic>,
}

impl Rate {
    /// Counts an event, and returns how long it must wait to stay within the limit. A limit below 1 counts as 1.
    pub fn reserve(&mut self, per_second: u32, now: Monotonic) -> Duration {
        let start = self.paid_until.map_or(now, |until| until.max(now));
        let until = start + BURST / per_second.max(1);
        self.paid_until = Some(until);
        until.since(now).saturating_sub(BURST)
    }

    /// Counts an event if it is within the limit. Otherwise returns how long it would have to wait.
    pub fn admit(&mut self, per_second: u32, now: Monotonic) -> Result<(), Duration> {
        let mut next = *self;
        let wait = next.reserve(per_second, now);
        if !wait.is_zero() {
            return Err(wait);
        }
        *self = next;
        Ok(())
    }

    /// Whether past events no longer count against the rate, so that this limiter behaves like a new one.
    pub fn is_idle(&self, now: Monotonic) -> bool {
        self.paid_until.is_none_or(|until| until <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_second_of_events_passes_at_once_and_later_events_are_spaced() {
        let (mut rate, now) = (Rate::default(), Monotonic::ZERO);
        let waits_ms: Vec<_> = (0..6).map(|_| rate.reserve(4, now).as_millis()).collect();
        assert_eq!(waits_ms, [0, 0, 0, 0, 250, 500]);
        assert!(!rate.is_idle(now + BURST) && rate.is_idle(now + 2 * BURST));
    }

    #[test]
    fn a_refused_event_is_not_counted() {
        let (mut rate, now) = (Rate::default(), Monotonic::ZERO);
        let admitted = (0..100).filter(|_| rate.admit(2, now).is_ok());
        assert_eq!(admitted.count(), 2);
        assert_eq!(rate.admit(2, now + BURST / 2), Ok(()));
    }
}
