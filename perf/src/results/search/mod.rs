//! The search for the highest sustainable rate. It is a state machine that takes a trial's outcome and returns the next trial.
//!
//! This module chooses the rates and decides when to stop. It never blocks, and does not know how a step is run or shown. A rate "holds" if
//! its step meets the `--hold` condition.
//!
//! A trial at the maximum rate (closed loop) gives a rough upper bound. The fixed-rate trials start at half of that, and rise or fall until one
//! rate holds and a higher rate does not.
//! The search then bisects the gap until it is narrow, and verifies the highest rate that held in a full-length step. A short trial may hold
//! by luck, so if the verification fails, the search verifies a slightly lower rate.

#[cfg(test)]
mod tests;
mod verdict;

pub use verdict::Miss;

use crate::input::quantity::Rate;
use crate::setup::offer::RateUnit;

/// The search ends when the lowest failed rate is at most this fraction above the highest rate that passed.
pub const WITHIN_SHARE: f64 = 0.05;
/// The rate of the first open-loop trial, as a fraction of the closed loop's rate.
const FIRST_TRY_SHARE: f64 = 0.5;
/// Until a trial fails, the rate grows by this factor.
const GROWTH: f64 = 1.5;
/// Until a trial holds, the rate shrinks by this factor, down to `FLOOR_SHARE` of the first rate.
const SHRINKAGE: f64 = 4.0;
const FLOOR_SHARE: f64 = 1.0 / 100.0;
/// The maximum number of short fixed-rate trials, including repeats.
const TRIES_MAX: u32 = 16;
/// The maximum number of full-length verification steps. Each has a rate that is `WITHIN_SHARE` lower than the previous rate.
const CONFIRMATIONS_MAX: u32 = 3;
/// How often a trial is repeated if generator lag made it inconclusive.
const REPEATS_MAX: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Trial {
    /// A short step at the maximum rate, to find a starting rate.
    ClosedLoop,
    /// A short step at this fixed rate.
    Try(Rate),
    /// A full-length step at this fixed rate, which verifies that the rate is sustainable.
    Confirm(Rate),
}

impl Trial {
    pub fn rate(self) -> Rate {
        match self {
            Self::ClosedLoop => Rate::Max,
            Self::Try(rate) | Self::Confirm(rate) => rate,
        }
    }
}

/// The result of a trial.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The acknowledged rate that can last, in the search's `RateUnit`.
    pub acked_per_s: f64,
    /// Why the trial failed the `--hold` condition, or None if it passed. Ignored for a closed loop.
    pub miss: Option<Miss>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Finding {
    Found {
        rate: Rate,
        /// The lowest rate that did not hold. None if the trials ran out before any rate failed.
        not_held: Option<Rate>,
    },
    NotFound {
        reason: String,
    },
}

#[derive(Clone, Debug)]
enum Stage {
    ClosedLoop,
    Trying {
        per_s: u64,
        repeats: u32,
    },
    Confirming {
        per_s: u64,
        confirmation: u32,
        repeats: u32,
    },
    Ended(Finding),
}

pub struct RateSearch {
    unit: RateUnit,
    stage: Stage,
    first_per_s: u64,
    tries: u32,
    /// The highest rate that met the `--hold` condition.
    held_per_s: Option<u64>,
    /// The lowest rate that failed the `--hold` condition, and why. It is above every rate that passed.
    not_held: Option<(u64, Miss)>,
}

impl RateSearch {
    /// Returns the search and its first trial. `start_per_s` is in `unit`s and must not be 0.
    pub fn new(unit: RateUnit, start_per_s: Option<u64>) -> (Self, Trial) {
        let mut search = Self {
            unit,
            stage: Stage::ClosedLoop,
            first_per_s: 0,
            tries: 0,
            held_per_s: None,
            not_held: None,
        };
        let first = match start_per_s {
            Some(per_s) => search.first_try(per_s),
            None => Trial::ClosedLoop,
        };
        (search, first)
    }

    /// Takes the last trial's outcome and returns the next trial, or None if the search is over.
    pub fn next(&mut self, outcome: &Outcome) -> Option<Trial> {
        let late = matches!(outcome.miss, Some(Miss::GeneratorNotValid { .. }));
        match self.stage {
            Stage::ClosedLoop if outcome.acked_per_s < 1.0 => self.end_without(
                "the broker acknowledged no records, even in a closed loop".to_owned(),
            ),
            Stage::ClosedLoop => {
                let per_s = readable(outcome.acked_per_s * FIRST_TRY_SHARE);
                Some(self.first_try(per_s))
            }
            Stage::Trying { per_s, repeats } => {
                if late && repeats < REPEATS_MAX && self.tries < TRIES_MAX {
                    return Some(self.try_rate(per_s, repeats + 1));
                }
                match &outcome.miss {
                    None => self.held_per_s = Some(per_s),
                    Some(miss) => self.not_held = Some((per_s, miss.clone())),
                }
                let candidate = self.candidate_per_s().filter(|_| self.tries < TRIES_MAX);
                match (candidate, self.held_per_s) {
                    (Some(per_s), _) => Some(self.try_rate(per_s, 0)),
                    (None, Some(held)) => Some(self.confirm(held, 1, 0)),
                    (None, None) => {
                        let reason = match &self.not_held {
                            Some((per_s, miss)) => {
                                let rate = self.unit.rate(*per_s);
                                let advice = match late {
                                    true => "the load generator needs more CPU on this machine",
                                    false => "set another starting rate with --rate search:RATE",
                                };
                                format!("even {rate} failed: {miss}; {advice}")
                            }
                            None => "no trial was run".to_owned(),
                        };
                        self.end_without(reason)
                    }
                }
            }
            Stage::Confirming {
                per_s,
                confirmation,
                repeats,
            } => match &outcome.miss {
                None => {
                    let not_held = self.not_held.as_ref();
                    self.stage = Stage::Ended(Finding::Found {
                        rate: self.unit.rate(per_s),
                        not_held: not_held.map(|(per_s, _)| self.unit.rate(*per_s)),
                    });
                    None
                }
                Some(_) if late && repeats < REPEATS_MAX => {
                    Some(self.confirm(per_s, confirmation, repeats + 1))
                }
                Some(miss) if confirmation < CONFIRMATIONS_MAX => {
                    self.not_held = Some((per_s, miss.clone()));
                    let less = readable(per_s as f64 * (1.0 - WITHIN_SHARE));
                    Some(self.confirm(less, confirmation + 1, 0))
                }
                Some(miss) => {
                    let rate = self.unit.rate(per_s);
                    self.end_without(format!(
                        "short trials passed, but no full-duration step did; the last ran at {rate}: {miss}"
                    ))
                }
            },
            Stage::Ended(_) => None,
        }
    }

    /// The search's result. None before the search has ended.
    pub fn finding(&self) -> Option<&Finding> {
        match &self.stage {
            Stage::Ended(finding) => Some(finding),
            _ => None,
        }
    }

    fn first_try(&mut self, per_s: u64) -> Trial {
        self.first_per_s = per_s;
        self.try_rate(per_s, 0)
    }

    fn try_rate(&mut self, per_s: u64, repeats: u32) -> Trial {
        self.tries += 1;
        self.stage = Stage::Trying { per_s, repeats };
        Trial::Try(self.unit.rate(per_s))
    }

    fn confirm(&mut self, per_s: u64, confirmation: u32, repeats: u32) -> Trial {
        self.stage = Stage::Confirming {
            per_s,
            confirmation,
            repeats,
        };
        Trial::Confirm(self.unit.rate(per_s))
    }

    fn end_without(&mut self, reason: String) -> Option<Trial> {
        self.stage = Stage::Ended(Finding::NotFound { reason });
        None
    }

    /// The next rate to try. None if the highest passed rate and the lowest failed rate are within `WITHIN_SHARE` of each other,
    /// or if the next rate would be below `FLOOR_SHARE` of the first rate.
    fn candidate_per_s(&self) -> Option<u64> {
        match (self.held_per_s, &self.not_held) {
            (None, None) => None,
            (Some(held), None) => Some(readable(held as f64 * GROWTH).max(held + 1)),
            (None, Some((not_held, _))) => {
                let lower = readable(*not_held as f64 / SHRINKAGE);
                let floor = self.first_per_s as f64 * FLOOR_SHARE;
                (lower < *not_held && lower as f64 >= floor).then_some(lower)
            }
            (Some(held), Some((not_held, _))) => {
                let (low, high) = (held as f64, *not_held as f64);
                let between = |rate: &u64| *rate > held && *rate < *not_held;
                let middle = (low * high).sqrt();
                (high > low * (1.0 + WITHIN_SHARE))
                    .then(|| {
                        let choices = [readable(middle), middle.round() as u64];
                        choices.into_iter().find(between)
                    })
                    .flatten()
            }
        }
    }
}

/// Rounds to three significant digits, as the report shows it, and to at least 1.
fn readable(per_s: f64) -> u64 {
    let magnitude = 10f64.powi((per_s.max(1.0).log10().floor() as i32 - 2).max(0));
    ((per_s / magnitude).round() * magnitude).max(1.0) as u64
}
