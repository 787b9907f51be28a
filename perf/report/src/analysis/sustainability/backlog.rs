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

/// A sample at the window's edge is taken slightly after it.
const EDGE_S: f64 = 0.1;

/// The records that had entered a queue and had left it, at a time since the step's start.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Level {
    pub at_s: f64,
    pub entered_records: f64,
    pub left_records: f64,
}

impl Level {
    fn waiting_records(&self) -> f64 {
        self.entered_records - self.left_records
    }

    /// The levels within the measured window. If there are too few to compare, returns all levels
    /// up to its end, from the empty queue at the step's start on.
    pub fn within((from_s, to_s): (f64, f64), levels: impl Iterator<Item = Self>) -> Vec<Self> {
        let mut levels = Vec::from_iter(levels.filter(|level| level.at_s <= to_s + EDGE_S));
        let first = levels.partition_point(|level| level.at_s < from_s - EDGE_S);
        if levels.len() - first >= 2 {
            return levels.split_off(first);
        }
        levels.retain(|level| level.at_s > 0.0);
        levels.insert(0, Self::default());
        levels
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
    /// The rates since the backlog began to grow.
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
        if !has_grown(late, GROWTH_S_ALLOWED) && !has_grown(last, FINAL_GROWTH_S_MAX) {
            return None;
        }
        let normal_records = early.waiting_records() + GROWTH_S_ALLOWED * records_per_s;
        let is_normal = |level: &Level| level.waiting_records() <= normal_records;
        let start = self.levels[..self.levels.len() - 1]
            .iter()
            .rposition(is_normal);
        let growing = &self.levels[start.unwrap_or(0)..];
        Some(Growth {
            behind_s: last.waiting_records() / records_per_s,
            left_records_per_s: rate(between_departures(growing), |level| level.left_records),
            entered_records_per_s: rate(growing, |level| level.entered_records),
        })
    }
}

/// Records leave in whole fetches, and one of those can take seconds. A rate is then exact only
/// from the end of one fetch to the end of another.
fn between_departures(levels: &[Level]) -> &[Level] {
    let has_departure =
        |index: &usize| levels[*index].left_records > levels[index - 1].left_records;
    let departures = Vec::from_iter((1..levels.len()).filter(has_departure));
    match departures[..] {
        [first, .., last] if departures.len() <= last - first => &levels[first..=last],
        _ => levels,
    }
}

fn rate(levels: &[Level], records: fn(&Level) -> f64) -> f64 {
    let (first, last) = (&levels[0], &levels[levels.len() - 1]);
    (records(last) - records(first)) / (last.at_s - first.at_s)
}

fn lowest(levels: &[Level]) -> Level {
    let by_size =
        |one: &&Level, other: &&Level| one.waiting_records().total_cmp(&other.waiting_records());
    *levels.iter().min_by(by_size).expect("a third is not empty")
}
