//! What one node can tell about its wall clock, by comparing it with the monotonic clock and with
//! its last run. A jump is ignored until it has lasted for `log.retention.clock.jump.hold.ms` of
//! running time. A backward jump first cancels the forward jumps that are being ignored.

use std::time::Duration;

use super::TOLERANCE_MS;
use corelog_peer::ClockReport;

/// Beyond this many ignored jumps, the oldest joins the next one.
const JUMPS_MAX: usize = 16;

/// A reboot within this time is routine, and is not reported while retention waits it out.
const ROUTINE_DOWNTIME_MS: i64 = 3_600_000;

/// One reading of a machine's clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub(super) struct Reading {
    pub wall_ms: i64,
    pub uptime_ms: i64,
}

/// When the node noticed a forward jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
enum Noticed {
    WhileRunning,
    AtRestart,
    /// The jump may be the time for which the machine was off. It is ignored for no longer than
    /// its own length, so that a short reboot does not delay retention for a day.
    AtReboot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct Jump {
    ms: i64,
    lasted_ms: i64,
    noticed: Noticed,
}

/// The jumps that are being ignored.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
struct Jumps {
    /// Oldest first.
    forward: Vec<Jump>,
    back_ms: i64,
    back_lasted_ms: i64,
}

/// What a node stores about its clock for its next start. The archived layout is the file format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ClockMemory {
    boot_id: u128,
    reading: Reading,
    jumps: Jumps,
}

#[derive(Debug, Default)]
pub(super) struct OwnClock {
    last: Option<Reading>,
    jumps: Jumps,
    /// How many jumps have happened or have taken effect.
    step_count: u64,
}

impl OwnClock {
    /// Continues from the last run. Within one boot, the uptime says how much time has passed.
    pub fn resume(memory: ClockMemory, boot_id: u128, now: Reading) -> Self {
        let mut clock = Self {
            last: Some(now),
            jumps: memory.jumps,
            step_count: 0,
        };
        let (passed_ms, noticed) = match now.uptime_ms - memory.reading.uptime_ms {
            passed_ms @ 0.. if memory.boot_id == boot_id => (passed_ms, Noticed::AtRestart),
            _ => (0, Noticed::AtReboot),
        };
        clock.note_step(now.wall_ms - memory.reading.wall_ms - passed_ms, noticed);
        clock
    }

    /// `unconfirmed_ms` is left out of the stored time, so that the next start doubts it again.
    pub fn memory(&self, boot_id: u128, unconfirmed_ms: i64) -> Option<ClockMemory> {
        let mut reading = self.last?;
        reading.wall_ms -= unconfirmed_ms;
        Some(ClockMemory {
            boot_id,
            reading,
            jumps: self.jumps.clone(),
        })
    }

    /// Takes a reading. While other nodes contradict the clock, its forward jumps do not age.
    pub fn observe(&mut self, now: Reading, hold: Duration, is_contradicted: bool) {
        let before = self.last.replace(now).unwrap_or(now);
        let passed_ms = now.uptime_ms - before.uptime_ms;
        self.jumps.back_lasted_ms += passed_ms;
        for jump in self.jumps.forward.iter_mut().filter(|_| !is_contradicted) {
            jump.lasted_ms += passed_ms;
        }
        self.note_step(
            now.wall_ms - before.wall_ms - passed_ms,
            Noticed::WhileRunning,
        );
        let hold_ms = i64::try_from(hold.as_millis()).unwrap_or(i64::MAX);
        if self.jumps.back_lasted_ms >= hold_ms {
            self.jumps.back_ms = 0;
        }
        let has_lasted = |jump: &mut Jump| {
            jump.lasted_ms >= hold_ms
                || jump.noticed == Noticed::AtReboot && jump.lasted_ms >= jump.ms
        };
        for jump in self.jumps.forward.extract_if(.., has_lasted) {
            if jump.noticed == Noticed::WhileRunning {
                self.step_count += 1;
                tracing::warn!(
                    step_ms = jump.ms,
                    "time-based retention follows the wall clock again"
                );
            }
        }
    }

    /// Accepts the time that has passed since the last run, because other nodes confirm it.
    pub fn confirm_start(&mut self) {
        let forward = &mut self.jumps.forward;
        forward.retain(|jump| jump.noticed == Noticed::WhileRunning);
    }

    /// The node's times when its wall clock shows `wall_ms`.
    pub fn report(&self, wall_ms: i64) -> ClockReport {
        ClockReport {
            wall_ms,
            steady_ms: wall_ms - self.ignored_ms(|jump| jump.noticed == Noticed::WhileRunning),
            certain_ms: wall_ms - self.ignored_ms(|_| true),
        }
    }

    /// The ignored time that routine reboots explain.
    pub fn routine_ms(&self) -> i64 {
        self.ignored_ms(|jump| jump.noticed == Noticed::AtReboot && jump.ms <= ROUTINE_DOWNTIME_MS)
    }

    /// The backward jumps that new timestamps ignore.
    pub fn back_ms(&self) -> i64 {
        self.jumps.back_ms
    }

    pub fn step_count(&self) -> u64 {
        self.step_count
    }

    fn ignored_ms(&self, counts: impl Fn(&Jump) -> bool) -> i64 {
        let jumps = self.jumps.forward.iter().filter(|jump| counts(jump));
        jumps.map(|jump| jump.ms).sum()
    }

    fn note_step(&mut self, step_ms: i64, noticed: Noticed) {
        if step_ms.abs() <= TOLERANCE_MS {
            return;
        }
        self.step_count += u64::from(noticed == Noticed::WhileRunning);
        if step_ms < 0 {
            tracing::warn!(step_ms = -step_ms, "the wall clock jumped backward");
            return self.jumps.step_back(-step_ms);
        }
        if noticed == Noticed::WhileRunning {
            tracing::warn!(step_ms, "the wall clock jumped forward");
        }
        self.jumps.step_forward(step_ms, noticed);
    }
}

impl Jumps {
    fn step_forward(&mut self, ms: i64, noticed: Noticed) {
        // A reboot corrects an earlier backward jump only as a whole. Anything less is downtime.
        let left_ms = zero_if_negligible(self.back_ms - ms);
        if noticed != Noticed::AtReboot || left_ms == 0 {
            self.back_ms = left_ms;
        }
        if self.forward.len() == JUMPS_MAX {
            let oldest = self.forward.remove(0);
            self.forward[0].ms += oldest.ms;
        }
        self.forward.push(Jump {
            ms,
            lasted_ms: 0,
            noticed,
        });
    }

    fn step_back(&mut self, mut ms: i64) {
        while ms > 0
            && let Some(newest) = self.forward.pop()
        {
            let left_ms = zero_if_negligible(newest.ms - ms);
            self.forward.extend((left_ms > 0).then_some(Jump {
                ms: left_ms,
                ..newest
            }));
            ms = zero_if_negligible(ms - newest.ms);
        }
        if ms > 0 {
            (self.back_ms, self.back_lasted_ms) = (self.back_ms + ms, 0);
        }
    }
}

/// A jump that corrects an earlier jump rarely matches it to the millisecond.
fn zero_if_negligible(ms: i64) -> i64 {
    if ms <= TOLERANCE_MS { 0 } else { ms }
}
