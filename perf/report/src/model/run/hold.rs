//! The `--hold` condition that each trial of a rate search must meet: the broker keeps up, optionally within a latency bound.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use corelog_perf_engine::input::quantity::{self, QuantityError};
use corelog_perf_engine::probe::histogram::LatencySummary;
use serde::{Deserialize, Serialize};

/// The largest accepted latency bound. A larger bound would be meaningless.
const LATENCY_MAX_S: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantile {
    P50,
    P90,
    P99,
    P999,
    Max,
}

impl Quantile {
    const ALL: [Self; 5] = [Self::P50, Self::P90, Self::P99, Self::P999, Self::Max];

    pub fn name(self) -> &'static str {
        match self {
            Self::P50 => "p50",
            Self::P90 => "p90",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::Max => "max",
        }
    }

    pub fn of_ms(self, latency: &LatencySummary) -> f64 {
        match self {
            Self::P50 => latency.p50_ms,
            Self::P90 => latency.p90_ms,
            Self::P99 => latency.p99_ms,
            Self::P999 => latency.p999_ms,
            Self::Max => latency.max_ms,
        }
    }
}

/// A bound on a latency, which counts from a record's intended send.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "StoredBound", try_from = "StoredBound")]
pub struct LatencyBound {
    pub quantile: Quantile,
    pub latency_max: Duration,
}

impl LatencyBound {
    pub fn max_ms(self) -> f64 {
        self.latency_max.as_secs_f64() * 1e3
    }
}

impl fmt::Display for LatencyBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} <= {} ms", self.quantile.name(), self.max_ms())
    }
}

/// A bound as JSON has it.
#[derive(Serialize, Deserialize)]
struct StoredBound {
    quantile: String,
    max_ms: f64,
}

impl From<LatencyBound> for StoredBound {
    fn from(bound: LatencyBound) -> Self {
        Self {
            quantile: bound.quantile.name().to_owned(),
            max_ms: bound.max_ms(),
        }
    }
}

impl TryFrom<StoredBound> for LatencyBound {
    type Error = HoldError;

    fn try_from(stored: StoredBound) -> Result<Self, HoldError> {
        format!("{}:{}ms", stored.quantile, stored.max_ms).parse()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// No backlog grows, at the producers or at the consumers.
    #[default]
    KeepUp,
    /// No backlog grows, and the time until the ack stays within the bound.
    Latency(LatencyBound),
    /// The same for the time until a consumer has the record.
    EndToEndLatency(LatencyBound),
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeepUp => f.write_str("no growing backlog"),
            Self::Latency(bound) => bound.fmt(f),
            Self::EndToEndLatency(bound) => write!(f, "end-to-end {bound}"),
        }
    }
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum HoldError {
    #[error("'{0}' is not keep-up or QUANTILE:TIME, such as p99:10ms or e2e-p99:20ms")]
    Form(String),
    #[error("unknown quantile '{0}'; use p50, p90, p99, p99.9 or max")]
    Quantile(String),
    #[error("the latency in '{0}' must be greater than 0 and at most {LATENCY_MAX_S} s")]
    Latency(String),
    #[error(transparent)]
    Quantity(#[from] QuantityError),
}

impl FromStr for Hold {
    type Err = HoldError;

    fn from_str(text: &str) -> Result<Self, HoldError> {
        match text.strip_prefix("e2e-") {
            Some(bound) => bound.parse().map(Self::EndToEndLatency),
            None if text == "keep-up" => Ok(Self::KeepUp),
            None => text.parse().map(Self::Latency),
        }
    }
}

impl FromStr for LatencyBound {
    type Err = HoldError;

    fn from_str(text: &str) -> Result<Self, HoldError> {
        let (name, time) = text
            .split_once(':')
            .ok_or_else(|| HoldError::Form(text.to_owned()))?;
        let quantile = Quantile::ALL
            .into_iter()
            .find(|quantile| quantile.name() == name)
            .ok_or_else(|| HoldError::Quantile(name.to_owned()))?;
        let latency_max = quantity::duration(time)?;
        if latency_max.is_zero() || latency_max > Duration::from_secs(LATENCY_MAX_S) {
            return Err(HoldError::Latency(text.to_owned()));
        }
        Ok(Self {
            quantile,
            latency_max,
        })
    }
}

impl Hold {
    /// None if the load only has to keep up.
    pub fn bound(self) -> Option<LatencyBound> {
        match self {
            Self::KeepUp => None,
            Self::Latency(bound) | Self::EndToEndLatency(bound) => Some(bound),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_bound_is_a_quantile_and_a_time_with_its_unit() {
        let bound = "p99.9:2.5ms".parse::<Hold>().expect("a bound");
        assert_eq!(bound.to_string(), "p99.9 <= 2.5 ms");
        assert_eq!("keep-up".parse(), Ok(Hold::KeepUp));
        let message = |text: &str| text.parse::<Hold>().unwrap_err().to_string();
        assert!(message("p98:10ms").contains("use p50, p90, p99, p99.9 or max"));
        assert!(message("p99:10").contains("no unit"));
        assert!(message("p99:0ms").contains("greater than 0"));
        assert!(message("p99:2h").contains("at most 60 s"));
        assert!(message("p99:ms").contains("number"));
        for form in ["p99", "10ms", ""] {
            assert!(message(form).contains("such as p99:10ms"), "{form}");
        }
    }
}
