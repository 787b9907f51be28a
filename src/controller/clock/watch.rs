//! Shares the judging and stamping times between threads. They are published as distances from the
//! uptime, so a reader takes no lock, and a jump of the wall clock cannot move them unnoticed.

use std::mem::discriminant;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::TOLERANCE_MS;
use super::agreement::Agreement;
use super::own::{ClockMemory, OwnClock, Reading};
use corelog_base::model::TimestampMs;
use corelog_io::clock::Clock;
use corelog_metadata::health::WrongClock;
use corelog_peer::ClockReport;

/// Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct ClockWatch(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    wall_at_boot_ms: AtomicI64,
    judging_at_boot_ms: AtomicI64,
    stamping_at_boot_ms: AtomicI64,
}

#[derive(Debug, Default)]
struct State {
    own: OwnClock,
    /// `log.retention.clock.jump.hold.ms`. `None` until the controller has set it.
    hold: Option<Duration>,
    /// What the other members' clocks showed when this machine booted.
    others_at_boot: Vec<ClockReport>,
    /// How much of the time that this node is certain of the other nodes do not confirm.
    unconfirmed_ms: i64,
    held_ms: u64,
    fault: Option<WrongClock>,
}

impl ClockWatch {
    /// The current time for computing ages.
    pub fn judging(&self, clock: &Clock) -> TimestampMs {
        let now = self.read(clock);
        let judging_ms = now.uptime_ms + self.0.judging_at_boot_ms.load(Ordering::Acquire);
        TimestampMs(judging_ms.min(now.wall_ms))
    }

    /// The current time for a timestamp whose age is computed later.
    #[inline]
    pub fn stamping(&self, clock: &Clock) -> TimestampMs {
        let now = self.read(clock);
        let stamping_ms =
            (now.uptime_ms).saturating_add(self.0.stamping_at_boot_ms.load(Ordering::Acquire));
        if stamping_ms > now.wall_ms + TOLERANCE_MS {
            return TimestampMs(stamping_ms);
        }
        TimestampMs(now.wall_ms)
    }

    pub fn fault(&self) -> Option<WrongClock> {
        self.state().fault
    }

    /// How far the wall clock is ahead of the judging time, or 0 if that is routine.
    pub fn held_ms(&self) -> u64 {
        self.state().held_ms
    }

    /// How many jumps of the wall clock have happened or have taken effect.
    pub fn step_count(&self) -> u64 {
        self.state().own.step_count()
    }

    /// Takes the first reading, and continues from the node's last run if `memory` has one.
    pub fn start(&self, memory: Option<ClockMemory>, boot_id: u128, clock: &Clock) {
        let (mut state, now) = (self.state(), reading(clock));
        match memory {
            Some(memory) => state.own = OwnClock::resume(memory, boot_id, now),
            None => state.own.observe(now, Duration::MAX, false),
        }
    }

    /// What to store for the next start. `None` before the first reading.
    pub fn memory(&self, boot_id: u128) -> Option<ClockMemory> {
        let state = self.state();
        state.own.memory(boot_id, state.unconfirmed_ms)
    }

    /// Takes the other members' current times, and returns this node's.
    pub(crate) fn compare(
        &self,
        clock: &Clock,
        hold: Duration,
        others: impl Iterator<Item = ClockReport>,
    ) -> ClockReport {
        let mut state = self.state();
        let now = reading(clock);
        state.hold = Some(hold);
        state.others_at_boot = others.map(|other| other.plus(-now.uptime_ms)).collect();
        self.update(&mut state, now);
        state.own.report(now.wall_ms)
    }

    /// Reads the clocks, and first accounts for a jump since the last update.
    #[inline]
    fn read(&self, clock: &Clock) -> Reading {
        let now = reading(clock);
        let step_ms = now.wall_ms - now.uptime_ms - self.0.wall_at_boot_ms.load(Ordering::Acquire);
        if step_ms.abs() <= TOLERANCE_MS {
            return now;
        }
        let mut state = self.state();
        let now = reading(clock);
        self.update(&mut state, now);
        now
    }

    fn update(&self, state: &mut State, now: Reading) {
        let is_contradicted = matches!(state.fault, Some(WrongClock::Ahead(_)));
        let hold = state.hold.unwrap_or(Duration::MAX);
        state.own.observe(now, hold, is_contradicted);
        let others = state.others_at_boot.iter();
        let others: Vec<_> = others.map(|other| other.plus(now.uptime_ms)).collect();
        let own = state.own.report(now.wall_ms);
        let agreed = Agreement::of(own, &others);
        if !others.is_empty() && own.steady_ms - agreed.judging_ms <= TOLERANCE_MS {
            state.own.confirm_start();
        }
        state.unconfirmed_ms = (own.certain_ms - agreed.judging_ms).max(0);
        let held_ms = now.wall_ms.saturating_sub(agreed.judging_ms);
        let is_held = held_ms - state.own.routine_ms() > TOLERANCE_MS;
        state.held_ms = if is_held { held_ms.unsigned_abs() } else { 0 };
        let unconfirmed = is_held.then_some(WrongClock::Unconfirmed(state.held_ms / 1_000));
        state.set_fault(agreed.dissent.or(unconfirmed));
        let stamping_ms = agreed.stamping_ms.max(now.wall_ms + state.own.back_ms());
        for (published, time_ms) in [
            (
                &self.0.judging_at_boot_ms,
                agreed.judging_ms.min(now.wall_ms),
            ),
            (&self.0.stamping_at_boot_ms, stamping_ms),
            (&self.0.wall_at_boot_ms, now.wall_ms),
        ] {
            published.store(time_ms.saturating_sub(now.uptime_ms), Ordering::Release);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn set_fault(&mut self, fault: Option<WrongClock>) {
        if fault.as_ref().map(discriminant) != self.fault.as_ref().map(discriminant) {
            match fault {
                Some(fault) => tracing::warn!(
                    "the wall clock {fault}; nothing expires early; correct the clock if it is wrong"
                ),
                None => tracing::info!("the wall clock is trusted again"),
            }
        }
        self.fault = fault;
    }
}

#[inline]
fn reading(clock: &Clock) -> Reading {
    Reading {
        wall_ms: clock.now().0,
        uptime_ms: clock.uptime().as_millis() as i64,
    }
}
