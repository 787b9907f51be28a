//! Compares the clocks of several nodes. Whatever one of them shows, the judging time is no later
//! and the stamping time no earlier than a correct clock.

use super::TOLERANCE_MS;
use corelog_metadata::health::WrongClock;
use corelog_peer::ClockReport;

#[derive(Clone, Copy, Debug)]
pub(super) struct Agreement {
    pub judging_ms: i64,
    /// New timestamps must not be earlier than this.
    pub stamping_ms: i64,
    /// Set if this node's wall clock differs from at least half of all clocks.
    pub dissent: Option<WrongClock>,
}

impl Agreement {
    /// All reports must be for the same moment.
    pub fn of(own: ClockReport, others: &[ClockReport]) -> Self {
        let medians = |time: fn(&ClockReport) -> i64| {
            let mut all: Vec<_> = others.iter().chain([&own]).map(time).collect();
            all.sort_unstable();
            (all[(all.len() - 1) / 2], all[all.len() / 2])
        };
        let (earlier, later) = medians(|report| report.wall_ms);
        let difference = |ms: i64| (ms > TOLERANCE_MS).then_some(ms.unsigned_abs() / 1_000);
        let ahead = difference(own.wall_ms.saturating_sub(earlier)).map(WrongClock::Ahead);
        let behind = difference(later.saturating_sub(own.wall_ms)).map(WrongClock::Behind);
        let judging_ms = if others.is_empty() {
            own.certain_ms
        } else {
            medians(|report| report.steady_ms).0
        };
        Self {
            judging_ms: judging_ms.max(0),
            stamping_ms: medians(|report| report.certain_ms).1,
            dissent: ahead.or(behind),
        }
    }
}
