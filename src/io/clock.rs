//! The wall clock and the monotonic clock, with a manual variant that tests can set.

use std::ops::Add;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use corelog_base::model::TimestampMs;

/// A reading of the monotonic clock, counted from the creation of its `Clock`. Timeouts and sessions use it, because it never jumps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic {
    ns: u64,
}

impl Monotonic {
    pub const ZERO: Self = Self { ns: 0 };

    pub fn as_ns(self) -> u64 {
        self.ns
    }

    pub fn as_ms(self) -> u64 {
        self.ns / 1_000_000
    }

    /// Returns zero if `earlier` is later than `self`.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.ns.saturating_sub(earlier.ns))
    }
}

/// Saturates at about 584 years.
impl Add<Duration> for Monotonic {
    type Output = Self;

    #[inline]
    fn add(self, duration: Duration) -> Self {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self {
            ns: self.ns.saturating_add(ns),
        }
    }
}

/// The kernel's monotonic clock. A request reads it dozens of times, and the arithmetic of `Instant` costs more than the reading.
#[inline]
pub(crate) fn since_boot() -> Monotonic {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for the write. The call cannot fail with this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    Monotonic {
        ns: time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64,
    }
}

/// The wall clock, which may jump, and the monotonic clock. Clones show the same time, on any thread.
#[derive(Clone, Debug)]
pub struct Clock(Source);

#[derive(Clone, Debug)]
enum Source {
    System { start: Monotonic },
    Manual(Arc<ManualTime>),
}

#[derive(Debug)]
struct ManualTime {
    /// The wall clock time that corresponds to monotonic time zero.
    wall_at_zero_ms: AtomicI64,
    monotonic_ns: AtomicU64,
}

impl Clock {
    /// The clocks of this machine.
    pub fn system() -> Self {
        #[cfg(feature = "simulation")]
        if let Some(clock) = super::simulation::clock() {
            return clock;
        }
        Self(Source::System {
            start: since_boot(),
        })
    }

    /// Creates a clock that moves only through `advance` and `set_wall`.
    pub fn manual(wall: TimestampMs) -> Self {
        Self(Source::Manual(Arc::new(ManualTime {
            wall_at_zero_ms: AtomicI64::new(wall.0),
            monotonic_ns: AtomicU64::new(0),
        })))
    }

    pub fn now(&self) -> TimestampMs {
        match &self.0 {
            Source::System { .. } => {
                // A time before 1970 is clamped to 1970, because a negative record timestamp means "no timestamp".
                let since_epoch = SystemTime::now()
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default();
                TimestampMs(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
            }
            Source::Manual(manual_time) => {
                let passed_ms = i64::try_from(self.monotonic().as_ms()).unwrap_or(i64::MAX);
                TimestampMs(manual_time.wall_at_zero_ms.load(Ordering::Relaxed) + passed_ms)
            }
        }
    }

    pub fn monotonic(&self) -> Monotonic {
        match &self.0 {
            Source::System { start } => Monotonic {
                ns: since_boot().ns.saturating_sub(start.ns),
            },
            Source::Manual(manual_time) => Monotonic {
                ns: manual_time.monotonic_ns.load(Ordering::Relaxed),
            },
        }
    }

    /// The time since the machine booted. Unlike `monotonic`, it compares between the processes of one boot.
    pub fn uptime(&self) -> Duration {
        let reading = match &self.0 {
            Source::System { .. } => since_boot(),
            Source::Manual(_) => self.monotonic(),
        };
        reading.since(Monotonic::ZERO)
    }

    /// Advances the wall time and the monotonic time of a manual clock. Panics on a system clock.
    pub fn advance(&self, duration: Duration) {
        self.manual_time()
            .monotonic_ns
            .store((self.monotonic() + duration).as_ns(), Ordering::Relaxed);
    }

    /// Sets the wall time of a manual clock, without changing its monotonic time. Panics on a system clock.
    pub fn set_wall(&self, wall: TimestampMs) {
        let passed_ms = i64::try_from(self.monotonic().as_ms()).unwrap_or(i64::MAX);
        let at_zero_ms = wall.0.saturating_sub(passed_ms);
        self.manual_time()
            .wall_at_zero_ms
            .store(at_zero_ms, Ordering::Relaxed);
    }

    fn manual_time(&self) -> &ManualTime {
        match &self.0 {
            Source::Manual(manual_time) => manual_time,
            Source::System { .. } => panic!("the system clock cannot be moved"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manual_clock_moves_only_when_advanced_and_all_clones_agree() {
        let clock = Clock::manual(TimestampMs(1000));
        let seen_elsewhere = clock.clone();
        assert_eq!(
            (clock.now(), clock.monotonic()),
            (TimestampMs(1000), Monotonic::ZERO)
        );
        clock.advance(Duration::from_millis(5));
        assert_eq!(
            (seen_elsewhere.now(), seen_elsewhere.monotonic().as_ms()),
            (TimestampMs(1005), 5)
        );
    }

    #[test]
    fn many_short_steps_move_the_wall_clock_as_far_as_one_long_one() {
        let clock = Clock::manual(TimestampMs(1000));
        for _ in 0..1_000 {
            clock.advance(Duration::from_micros(7));
        }
        assert_eq!(clock.now(), TimestampMs(1007));
    }

    #[test]
    fn a_wall_clock_jump_does_not_move_the_monotonic_clock() {
        let clock = Clock::manual(TimestampMs(1000));
        let before = clock.monotonic();
        clock.set_wall(TimestampMs(0));
        assert_eq!((clock.now(), clock.monotonic()), (TimestampMs(0), before));
    }

    #[test]
    fn the_system_clock_never_runs_backwards() {
        let clock = Clock::system();
        let (first, second) = (clock.monotonic(), clock.monotonic());
        assert!(second >= first);
        assert!(clock.now() > TimestampMs(1_600_000_000_000));
    }

    #[test]
    fn monotonic_times_add_and_subtract_without_overflow() {
        let late = Monotonic::ZERO + Duration::MAX;
        assert_eq!(late.as_ns(), u64::MAX);
        assert_eq!(Monotonic::ZERO.since(late), Duration::ZERO);
        assert_eq!(
            (Monotonic::ZERO + Duration::from_millis(3)).since(Monotonic::ZERO),
            Duration::from_millis(3)
        );
    }
}
