//! Decides whether a backlog grows.
//!
//! A healthy backlog rises and falls with every batch, fetch and commit. A backlog grows only if
//! its lowest level rises, so a pause just before the end of a step does not fail the step.

/// A backlog may grow by this share of the load.
const GROWTH_SHARE_MAX: f64 = 0.01;

/// A backlog may always grow by this much load, which a short window cannot tell from latency.
const GROWTH_S_ALLOWED: f64 = 0.05;

/// A backlog that ends this much load above its first level has grown, however late that began.
const FINAL_GROWTH_S_MAX: f64 = 1.0;

/// The records that had entered a queue and had left it, at a time since the step's start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Level {
    pub at_s: f64,
    pub entered_records: f64,
    pub left_records: f64,
}

impl Level {
    fn waiting_records(&self) -> f64 {
        self.entered_records - self.left_records
    }
}

/// One queue's levels in the measured window, in order.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    pub levels: Vec<Level>,
    /// How many records can wait by design, for example in open batches and transactions.
    pub pending_records: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Growth {
    /// The backlog at the end of the window, in seconds of load.
    pub behind_s: f64,
    /// The rate at which records left the queue.
    pub left_records_per_s: f64,
    pub entered_records_per_s: f64,
}

impl Backlog {
    /// None if the backlog did not grow, or if it has fewer than two levels.
    pub fn growth(&self) -> Option<Growth> {
        let [first, .., last] = self.levels[..] else {
            return None;
        };
        let seconds = last.at_s - first.at_s;
        let records_per_s = (last.entered_records - first.entered_records) / seconds;
        if !records_per_s.is_normal() {
            return None;
        }
        let third = self.levels.len().div_ceil(3);
        let early = lowest(&self.levels[..third]);
        let late = lowest(&self.levels[self.levels.len() - third..]);
        let has_grown = |level: Level, allowed_s: f64| {
            let allowed_s = allowed_s.max(GROWTH_SHARE_MAX * (level.at_s - early.at_s));
            let grown_records = level.waiting_records() - early.waiting_records();
            grown_records > allowed_s * records_per_s + self.pending_records
        };
        (has_grown(late, GROWTH_S_ALLOWED) || has_grown(last, FINAL_GROWTH_S_MAX)).then(|| Growth {
            behind_s: last.waiting_records() / records_per_s,
            left_records_per_s: (last.left_records - first.left_records) / seconds,
            entered_records_per_s: records_per_s,
        })
    }

    /// The rate at which records left the queue after `from_s`.
    pub fn left_records_per_s_from(&self, from_s: f64) -> Option<f64> {
        let first = self.levels.iter().find(|level| level.at_s >= from_s)?;
        let last = self.levels.last().filter(|last| last.at_s > first.at_s)?;
        Some((last.left_records - first.left_records) / (last.at_s - first.at_s))
    }
}

fn lowest(levels: &[Level]) -> Level {
    let by_size =
        |one: &&Level, other: &&Level| one.waiting_records().total_cmp(&other.waiting_records());
    *levels.iter().min_by(by_size).expect("a third is not empty")
}
