//! Parses `--rate`: a list of rates and ramps, or a search.
//!
//! This module defines the syntax and its valid combinations, and does not know how the load is generated.

mod ramp;

pub use ramp::{Ramp, RampError};

use std::str::FromStr;
use std::time::Duration;

use corelog_report::model::run::Hold;

use crate::input::quantity::{QuantityError, Rate};

const TERM_EXAMPLES: &str =
    "200MB/s, 50000msg/s, max, 20% (of this run's max), ramp:50MB/s..400MB/s:8 or search";

/// One comma-separated term of `--rate`.
#[derive(Clone, Debug, PartialEq)]
pub enum RateTerm {
    One(Rate),
    Ramp(Ramp),
    /// A search for the highest sustainable rate, starting at this rate. Without one, a short run at the maximum rate finds a start.
    Search(Option<SearchStart>),
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum RateTermError {
    #[error("'{0}' is not a rate; use a value such as {TERM_EXAMPLES}")]
    Unknown(String),
    #[error(
        "'search:{0}': the starting rate must be at least one byte or message per second, such as search:50MB/s"
    )]
    SearchStart(String),
    #[error(transparent)]
    Ramp(#[from] RampError),
    #[error(transparent)]
    Quantity(#[from] QuantityError),
}

impl FromStr for RateTerm {
    type Err = RateTermError;

    fn from_str(text: &str) -> Result<Self, RateTermError> {
        match text.split_once(':') {
            Some(("ramp", range)) => return Ok(Self::Ramp(range.parse()?)),
            Some(("search", start)) => {
                let start_rate = start.parse()?;
                let start = SearchStart::of(start_rate)
                    .ok_or_else(|| RateTermError::SearchStart(start.to_owned()))?;
                return Ok(Self::Search(Some(start)));
            }
            _ => {}
        }
        match text {
            "search" => Ok(Self::Search(None)),
            "max" => Ok(Self::One(Rate::Max)),
            word if word.starts_with(char::is_alphabetic) => {
                Err(RateTermError::Unknown(text.to_owned()))
            }
            rate => Ok(Self::One(rate.parse()?)),
        }
    }
}

/// The unit of a search. Its rates are whole numbers of this unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateUnit {
    BytesPerS,
    RecordsPerS,
}

impl RateUnit {
    pub fn rate(self, per_s: u64) -> Rate {
        match self {
            Self::BytesPerS => Rate::Bytes(per_s),
            Self::RecordsPerS => Rate::Records(per_s as f64),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchStart {
    pub unit: RateUnit,
    pub per_s: u64,
}

impl SearchStart {
    fn of(rate: Rate) -> Option<Self> {
        match rate {
            Rate::Bytes(per_s) => Some(Self {
                unit: RateUnit::BytesPerS,
                per_s,
            }),
            Rate::Records(per_s) => (per_s >= 1.0).then(|| Self {
                unit: RateUnit::RecordsPerS,
                per_s: per_s.round() as u64,
            }),
            Rate::Max | Rate::PercentOfMax(_) => None,
        }
    }
}

/// The rates that a run offers.
#[derive(Clone, Debug, PartialEq)]
pub enum Offer {
    Rates(Vec<Rate>),
    Search(SearchPlan),
}

/// A search for the highest rate that meets `hold`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SearchPlan {
    pub hold: Hold,
    pub unit: RateUnit,
    /// The first rate to try, in `unit`s. If None, a short run at the maximum rate (closed loop) determines it.
    pub start_per_s: Option<u64>,
    /// The warm-up and duration of each short trial. The final rate is verified with the run's own warm-up and duration.
    pub try_warmup: Duration,
    pub try_duration: Duration,
}

impl Offer {
    /// The rates that are known before the run, in order.
    pub fn rates(&self) -> &[Rate] {
        match self {
            Self::Rates(rates) => rates,
            Self::Search(_) => &[],
        }
    }

    pub fn search(&self) -> Option<SearchPlan> {
        match self {
            Self::Rates(_) => None,
            Self::Search(plan) => Some(*plan),
        }
    }

    /// The requested rates, as the report lists them.
    pub fn names(&self) -> Vec<String> {
        match self {
            Self::Rates(rates) => rates.iter().map(ToString::to_string).collect(),
            Self::Search(plan) => vec![format!("search ({})", plan.hold)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> String {
        text.parse::<RateTerm>().unwrap_err().to_string()
    }

    #[test]
    fn a_search_begins_with_a_closed_loop_or_at_a_rate_with_its_unit() {
        assert_eq!("search".parse(), Ok(RateTerm::Search(None)));
        let start = SearchStart {
            unit: RateUnit::RecordsPerS,
            per_s: 50_000,
        };
        assert_eq!("search:50kmsg/s".parse(), Ok(RateTerm::Search(Some(start))));
        assert!(message("search:20%").contains("such as search:50MB/s"));
        assert!(message("search:max").contains("such as search:50MB/s"));
        assert!(message("search:200").contains("no unit"));
        assert!(message("search:0MB/s").contains("greater than zero"));
    }

    #[test]
    fn an_invalid_rate_gets_the_list_of_valid_forms() {
        for text in ["serach", "Max", "ramp", "rampe:1MB/s..2MB/s"] {
            assert!(message(text).contains("ramp:50MB/s..400MB/s:8"), "{text}");
        }
        assert!(message("200").contains("no unit"));
    }
}
