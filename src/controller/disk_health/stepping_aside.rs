//! Decides when a broker steps aside (stops leading and asks to be fenced) because its disk hangs, and when it returns to service.
//!
//! - A disk that completes writes is only slow, however long its queue is.
//! - The broker steps aside after a stall of `log.dirs.hang.timeout.ms` (the timeout), if other nodes can take over.
//! - It returns when no stall has reached half of the timeout for a probation period. If no other broker is healthy, it returns as soon as its
//!   current stall is below half of the timeout.
//! - The probation lasts as long as the timeout. It doubles, up to 8 timeouts, each time the disk hangs again soon after a return.

use std::time::Duration;

use corelog_io::clock::Monotonic;

/// An operation that is stuck while other writes complete counts as a hang after this many times `log.dirs.hang.timeout.ms`.
const STUCK_OPERATION_TIMEOUTS: u32 = 6;

const PROBATION_TIMEOUTS_MAX: u32 = 8;

/// A new hang within this many times `log.dirs.hang.timeout.ms` of the broker's return to service doubles the probation period.
const RELAPSE_TIMEOUTS: u32 = 60;

/// A gap this long between two measurements means that the process was paused. That time does not count against the disk.
const PAUSE_MIN: Duration = Duration::from_secs(1);

pub(super) struct SteppingAside {
    timeout: Duration,
    measured_at: Monotonic,
    awake_since: Monotonic,
    /// Set while the broker is out of service: since when its disk has had no stall of half the hang timeout. The probation period runs from then.
    prompt_since: Option<Monotonic>,
    probation: Duration,
    returned_at: Option<Monotonic>,
}

/// Whether the cluster can do without this node: the other nodes have a majority of the controller quorum, and include a healthy broker.
#[derive(Clone, Copy)]
pub(super) struct Others {
    pub have_majority: bool,
    pub have_broker: bool,
}

impl SteppingAside {
    pub fn new(timeout: Duration, now: Monotonic) -> Self {
        Self {
            timeout,
            measured_at: now,
            awake_since: now,
            prompt_since: None,
            probation: timeout,
            returned_at: None,
        }
    }

    pub fn is_aside(&self) -> bool {
        self.prompt_since.is_some()
    }

    /// Returns how long the disk has made no progress.
    pub fn measure(
        &mut self,
        waits_since: Option<Monotonic>,
        written_at: Monotonic,
        now: Monotonic,
    ) -> Duration {
        if now.since(self.measured_at) >= PAUSE_MIN {
            self.awake_since = now;
        }
        self.measured_at = now;
        let since = waits_since.unwrap_or(now).max(self.awake_since).min(now);
        let without_writes = now.since(written_at.clamp(since, now));
        without_writes.max(now.since(since) / STUCK_OPERATION_TIMEOUTS)
    }

    pub fn decide(&mut self, stall: Duration, others: Others, now: Monotonic) {
        match self.prompt_since {
            None if stall >= self.timeout && others.have_majority && others.have_broker => {
                let is_recent = |at| now.since(at) < RELAPSE_TIMEOUTS * self.timeout;
                self.probation = if self.returned_at.is_some_and(is_recent) {
                    (2 * self.probation).min(PROBATION_TIMEOUTS_MAX * self.timeout)
                } else {
                    self.timeout
                };
                self.prompt_since = Some(now);
            }
            Some(_) if stall >= self.timeout / 2 => self.prompt_since = Some(now),
            Some(since) if now.since(since) >= self.probation || !others.have_broker => {
                (self.prompt_since, self.returned_at) = (None, Some(now));
            }
            None | Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(200);
    const SOUND: Others = Others {
        have_majority: true,
        have_broker: true,
    };

    #[derive(Clone, Copy)]
    enum Disk {
        Idle,
        Hung,
        /// One operation is stuck, and other writes complete.
        Crowded,
    }

    struct Broker {
        rule: SteppingAside,
        now: Monotonic,
    }

    impl Broker {
        fn new() -> Self {
            let now = Monotonic::ZERO;
            let rule = SteppingAside::new(Duration::from_secs(5), now);
            Self { rule, now }
        }

        /// Simulates up to `seconds` of time. Returns after how many seconds the broker left service or returned to it, if it did.
        fn pass(&mut self, seconds: u64, disk: Disk, others: Others) -> Option<u64> {
            let (start, was_aside) = (self.now, self.rule.is_aside());
            while self.now.since(start).as_secs() < seconds {
                self.now = self.now + STEP;
                let (waits_since, written_at) = match disk {
                    Disk::Idle => (None, start),
                    Disk::Hung => (Some(start), start),
                    Disk::Crowded => (Some(start), self.now),
                };
                let stall = self.rule.measure(waits_since, written_at, self.now);
                self.rule.decide(stall, others, self.now);
                if self.rule.is_aside() != was_aside {
                    return Some(self.now.since(start).as_secs());
                }
            }
            None
        }
    }

    #[test]
    fn each_relapse_doubles_the_probation_up_to_a_limit_until_the_disk_has_long_been_sound() {
        let mut broker = Broker::new();
        for (calm_s, probation_s) in [(0, 5), (9, 10), (9, 20), (9, 40), (9, 40), (300, 5)] {
            assert_eq!(broker.pass(calm_s, Disk::Idle, SOUND), None);
            assert_eq!(broker.pass(99, Disk::Hung, SOUND), Some(5));
            assert_eq!(broker.pass(99, Disk::Hung, SOUND), None);
            assert_eq!(broker.pass(99, Disk::Idle, SOUND), Some(probation_s));
        }
    }

    #[test]
    fn stalls_below_the_timeout_neither_remove_a_broker_nor_let_it_return() {
        let mut broker = Broker::new();
        assert!((0..50).all(|_| broker.pass(4, Disk::Hung, SOUND).is_none()));
        assert_eq!(broker.pass(99, Disk::Hung, SOUND), Some(5));
        assert!((0..50).all(|_| broker.pass(4, Disk::Hung, SOUND).is_none()));
    }

    #[test]
    fn an_operation_that_waits_while_writes_complete_gets_six_timeouts() {
        assert_eq!(Broker::new().pass(99, Disk::Crowded, SOUND), Some(30));
    }

    #[test]
    fn a_broker_is_aside_only_if_others_can_take_over() {
        let (mut broker, mut no_majority, mut no_broker) = (Broker::new(), SOUND, SOUND);
        (no_majority.have_majority, no_broker.have_broker) = (false, false);
        assert_eq!(broker.pass(99, Disk::Hung, no_majority), None);
        assert_eq!(broker.pass(99, Disk::Hung, no_broker), None);
        assert_eq!(broker.pass(99, Disk::Hung, SOUND), Some(5));
        assert_eq!(broker.pass(99, Disk::Idle, no_broker), Some(0));
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let (start, mut broker) = (Monotonic::ZERO, Broker::new());
        let resumed_at = start + Duration::from_secs(60);
        let stall = broker.rule.measure(Some(start), start, resumed_at);
        assert_eq!(stall, Duration::ZERO);
    }
}
