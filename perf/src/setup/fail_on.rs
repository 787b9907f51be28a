//! The conditions of `--fail-on`, which turn a result into an exit code for a CI job.

use std::str::FromStr;

use crate::input::quantity;
use crate::setup::offer::{Hold, LatencyBound};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FailOn {
    Unsustainable,
    Errors,
    /// The produce latency of a step with a fixed rate exceeds the bound.
    Latency(LatencyBound),
    EndToEndLatency(LatencyBound),
    /// No step shows that this rate lasts.
    Below {
        bytes_per_s: u64,
    },
}

impl FailOn {
    pub fn needs_fixed_rate(self) -> bool {
        matches!(self, Self::Latency(_) | Self::EndToEndLatency(_))
    }
}

impl FromStr for FailOn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let bound = |text: &str| match text.parse() {
            Ok(Hold::Latency(bound)) => Ok(bound),
            Err(error) if text.contains(':') => Err(error.to_string()),
            _ => {
                Err("use unsustainable, errors, p99:10ms, e2e-p99:20ms or below:100MB/s".to_owned())
            }
        };
        if let Some(rate) = text.strip_prefix("below:") {
            let bytes_per_s = quantity::bytes_per_s(rate).map_err(|error| error.to_string())?;
            return Ok(Self::Below { bytes_per_s });
        }
        match (text, text.strip_prefix("e2e-")) {
            ("unsustainable", _) => Ok(Self::Unsustainable),
            ("errors", _) => Ok(Self::Errors),
            (_, Some(rest)) => bound(rest).map(Self::EndToEndLatency),
            (_, None) => bound(text).map(Self::Latency),
        }
    }
}
