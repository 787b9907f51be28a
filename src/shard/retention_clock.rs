//! Protects retention and expiry from jumps of the wall clock. It provides two times. The *judging* time is used to compute ages, and
//! ignores forward jumps. The *stamping* time is used for timestamps whose age is computed later, and ignores backward jumps.
//!
//! A clock that is set far ahead would expire everything at once, and correcting the clock does not bring deleted data back. So the judging
//! time ignores a forward jump that the monotonic clock did not make, until the jump has lasted for `log.retention.clock.jump.hold.ms` or
//! the broker restarts. A backward jump first cancels the ignored forward jump. Beyond that, the judging time follows the wall clock back,
//! which makes all data younger and expires nothing more. At startup the broker has no earlier reading to compare with, and trusts the wall
//! clock.
//!
//! Conversely, a timestamp taken while the clock is set back would look old as soon as the clock is corrected. So the stamping time ignores
//! a backward jump for the same period. The judging time is never later than the stamping time.
//!
//! ```text
//!   wall       12:00   12:01   +3 days   +3 days 00:01   ...   after a day         or   12:03 (corrected)
//!   judging    12:00   12:01   12:01     12:02           ...   the wall clock again     12:03
//!
//!   wall       12:00   12:01   -3 days   -3 days 00:01   ...   after a day         or   12:03 (corrected)
//!   stamping   12:00   12:01   12:01     12:02           ...   the wall clock again     12:03
//! ```

use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;

/// The wall clock has jumped if it drifts more than this from the monotonic clock between two readings, which are `HOUSEKEEPING_MS` apart.
const CLOCK_STEP_MS_MAX: i64 = 60_000;

#[derive(Debug, Default)]
pub struct RetentionClock {
    last: Option<(TimestampMs, Monotonic)>,
    /// The forward jump that is being ignored: how far the wall clock is ahead of the time used to compute ages (`judging`). Never negative.
    held_ms: i64,
    /// The backward jump that is being ignored: how far the wall clock is behind the time used for new timestamps (`stamping`). Never negative.
    back_ms: i64,
    /// When the wall clock last jumped forward.
    held_since: Monotonic,
    /// When the wall clock last jumped backward.
    back_since: Monotonic,
}

/// A jump of the wall clock, to be logged for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockStep {
    Ahead {
        ms: i64,
    },
    Back {
        ms: i64,
    },
    /// An ignored forward jump has lasted for `log.retention.clock.jump.hold.ms`, and now takes effect.
    Believed {
        ms: i64,
    },
}

impl RetentionClock {
    /// Takes a reading of both clocks, and must be called often. A jump takes effect once it has lasted for `hold`.
    pub fn observe(
        &mut self,
        wall: TimestampMs,
        monotonic: Monotonic,
        hold: Duration,
    ) -> Option<ClockStep> {
        let (wall_before, monotonic_before) = self.last.replace((wall, monotonic))?;
        let passed_ms = i64::try_from(monotonic.since(monotonic_before).as_millis());
        let step_ms = wall
            .0
            .saturating_sub(wall_before.0)
            .saturating_sub(passed_ms.unwrap_or(i64::MAX));
        if step_ms > CLOCK_STEP_MS_MAX {
            self.held_ms = self.held_ms.saturating_add(step_ms);
            self.back_ms = zero_if_negligible(self.back_ms.saturating_sub(step_ms));
            self.held_since = monotonic;
            return Some(ClockStep::Ahead { ms: step_ms });
        }
        if step_ms < -CLOCK_STEP_MS_MAX {
            let left_ms = self.held_ms.saturating_add(step_ms);
            self.held_ms = zero_if_negligible(left_ms);
            let back_ms = zero_if_negligible(left_ms.saturating_neg());
            self.back_ms = self.back_ms.saturating_add(back_ms);
            self.back_since = monotonic;
            return Some(ClockStep::Back {
                ms: step_ms.saturating_neg(),
            });
        }
        if monotonic.since(self.back_since) >= hold {
            self.back_ms = 0;
        }
        if self.held_ms > 0 && monotonic.since(self.held_since) >= hold {
            let ms = std::mem::take(&mut self.held_ms);
            return Some(ClockStep::Believed { ms });
        }
        None
    }

    /// The time against which retention computes ages. It uses the last `observe` reading, because a fresh reading could contain an undetected
    /// jump. Before the first reading it is `NONE`, which expires nothing.
    pub fn judging(&self) -> TimestampMs {
        self.last.map_or(TimestampMs::NONE, |(wall, _)| {
            TimestampMs(wall.0.saturating_sub(self.held_ms))
        })
    }

    /// The timestamp to store when the wall clock shows `wall`. Its age is later computed against `judging`.
    pub fn stamping(&self, wall: TimestampMs) -> TimestampMs {
        TimestampMs(wall.0.saturating_add(self.back_ms))
    }

    pub fn held_ms(&self) -> u64 {
        self.held_ms.unsigned_abs()
    }
}

/// Treats a small or negative clock difference as 0, because a jump that corrects an earlier jump rarely matches it to the millisecond.
fn zero_if_negligible(ms: i64) -> i64 {
    if ms <= CLOCK_STEP_MS_MAX { 0 } else { ms }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_io::clock::Clock;

    const DAY_MS: i64 = 24 * 3_600_000;
    const NOW: TimestampMs = TimestampMs(20_000 * DAY_MS);
    const HOLD: Duration = Duration::from_secs(24 * 3_600);

    struct Watched {
        clock: Clock,
        retention: RetentionClock,
    }

    impl Watched {
        fn new() -> Self {
            let mut watched = Self {
                clock: Clock::manual(NOW),
                retention: RetentionClock::default(),
            };
            assert_eq!(watched.observe(), None);
            watched
        }

        fn observe(&mut self) -> Option<ClockStep> {
            let (wall, monotonic) = (self.clock.now(), self.clock.monotonic());
            self.retention.observe(wall, monotonic, HOLD)
        }

        fn step(&mut self, ms: i64) -> Option<ClockStep> {
            self.clock.set_wall(TimestampMs(self.clock.now().0 + ms));
            self.observe()
        }

        fn pass(&mut self, time: Duration) -> Option<ClockStep> {
            self.clock.advance(time);
            self.observe()
        }

        /// How far the wall clock is ahead of the time that retention uses to compute ages.
        fn ahead_ms(&self) -> i64 {
            self.clock.now().0 - self.retention.judging().0
        }

        /// How far the wall clock is behind the time that is used for new timestamps.
        fn behind_ms(&self) -> i64 {
            self.retention.stamping(self.clock.now()).0 - self.clock.now().0
        }
    }

    #[test]
    fn nothing_expires_before_the_first_clock_reading() {
        assert_eq!(RetentionClock::default().judging(), TimestampMs::NONE);
    }

    #[test]
    fn without_jumps_the_retention_clock_equals_the_wall_clock() {
        let mut watched = Watched::new();
        for _ in 0..100 {
            assert_eq!(watched.pass(Duration::from_secs(3_600)), None);
        }
        assert_eq!(watched.ahead_ms(), 0);
    }

    #[test]
    fn a_forward_jump_is_ignored_until_the_hold_time_has_passed() {
        let mut watched = Watched::new();
        let ahead = ClockStep::Ahead { ms: 3 * DAY_MS };
        assert_eq!(watched.step(3 * DAY_MS), Some(ahead));
        assert_eq!(watched.ahead_ms(), 3 * DAY_MS);
        assert_eq!(watched.pass(HOLD - Duration::from_secs(1)), None);
        assert_eq!(watched.ahead_ms(), 3 * DAY_MS, "time goes on beside it");
        let believed = ClockStep::Believed { ms: 3 * DAY_MS };
        assert_eq!(watched.pass(Duration::from_secs(1)), Some(believed));
        assert_eq!(watched.ahead_ms(), 0);
    }

    #[test]
    fn forward_jumps_add_up_and_each_restarts_the_hold_time() {
        let mut watched = Watched::new();
        watched.step(DAY_MS);
        watched.pass(HOLD - Duration::from_secs(1));
        watched.step(DAY_MS);
        assert_eq!(watched.pass(HOLD - Duration::from_secs(1)), None);
        assert_eq!(watched.ahead_ms(), 2 * DAY_MS);
        let believed = ClockStep::Believed { ms: 2 * DAY_MS };
        assert_eq!(watched.pass(Duration::from_secs(1)), Some(believed));
    }

    #[test]
    fn correcting_the_clock_cancels_an_ignored_jump() {
        let mut watched = Watched::new();
        watched.step(3 * DAY_MS);
        let ms = 3 * DAY_MS - 70;
        assert_eq!(watched.step(-ms), Some(ClockStep::Back { ms }));
        assert_eq!(watched.ahead_ms(), 0);
        assert_eq!(watched.retention.held_ms(), 0);
    }

    #[test]
    fn a_backward_jump_applies_at_once_and_its_correction_counts_as_a_forward_jump() {
        let mut watched = Watched::new();
        assert_eq!(watched.step(-DAY_MS), Some(ClockStep::Back { ms: DAY_MS }));
        assert_eq!(watched.ahead_ms(), 0, "everything is younger now");
        watched.step(DAY_MS);
        assert_eq!(watched.ahead_ms(), DAY_MS);
    }

    #[test]
    fn a_timestamp_taken_while_the_clock_is_set_back_is_not_old_after_the_correction() {
        let mut watched = Watched::new();
        watched.step(-10 * DAY_MS);
        assert_eq!(watched.behind_ms(), 10 * DAY_MS);
        watched.pass(Duration::from_secs(3_600));
        assert_eq!(watched.behind_ms(), 10 * DAY_MS);
        watched.step(10 * DAY_MS - 70);
        assert_eq!(watched.behind_ms(), 0);
    }

    #[test]
    fn a_lasting_backward_jump_also_applies_to_timestamps() {
        let mut watched = Watched::new();
        watched.step(-10 * DAY_MS);
        watched.pass(HOLD - Duration::from_secs(1));
        assert_eq!(watched.behind_ms(), 10 * DAY_MS);
        watched.pass(Duration::from_secs(1));
        assert_eq!(watched.behind_ms(), 0);
    }

    #[test]
    fn a_backward_jump_that_undoes_a_forward_jump_leaves_timestamps_at_the_wall_clock() {
        let mut watched = Watched::new();
        watched.step(3 * DAY_MS);
        assert_eq!(watched.behind_ms(), 0, "stamps are not held back");
        watched.step(-3 * DAY_MS);
        assert_eq!((watched.ahead_ms(), watched.behind_ms()), (0, 0));
        watched.step(3 * DAY_MS);
        watched.step(-5 * DAY_MS);
        assert_eq!((watched.ahead_ms(), watched.behind_ms()), (0, 2 * DAY_MS));
    }

    #[test]
    fn a_gradual_clock_correction_is_not_a_jump() {
        let mut watched = Watched::new();
        for _ in 0..1_000 {
            assert_eq!(watched.step(CLOCK_STEP_MS_MAX), None);
            assert_eq!(watched.step(-CLOCK_STEP_MS_MAX), None);
        }
        assert_eq!(watched.ahead_ms(), 0);
    }
}
