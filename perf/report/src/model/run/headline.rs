//! The main results, each beside what the machine achieves without a real broker.

use serde::{Deserialize, Serialize};

use crate::notation::number;

/// The name of the throughput metric. `Ratio::what` has the form `phase: metric` for other metrics, but only the phase for this one.
pub const THROUGHPUT: &str = "throughput";

/// The replay metric's name in JSON, which must not change because programs look results up by it. Text and HTML show "concurrent replay".
pub const REPLAY: &str = "replay beside it";

/// A result and its baseline, which is what the same machine does without a real broker. On a shared machine, a result alone says little.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ratio {
    pub what: String,

    pub value: f64,
    pub unit: String,
    pub baseline: Option<f64>,
    pub baseline_name: String,
    pub ratio: Option<f64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Headline {
    #[serde(rename = "figures")]
    pub results: Vec<Ratio>,
    /// How much the disk's write rate without a broker changed from before the load to after it: 0.1 is 10 % faster afterwards.
    pub disk_drift: Option<f64>,
    pub network_drift: Option<f64>,
}

impl Ratio {
    /// The name of the load step or read benchmark, and that of the metric.
    pub fn phase_and_metric(&self) -> (&str, String) {
        let (phase, metric) = self
            .what
            .split_once(": ")
            .unwrap_or((&self.what, THROUGHPUT));
        (phase, metric.replace(REPLAY, "concurrent replay"))
    }

    /// The unit as text and HTML show it. JSON keeps `s/GB` for compatibility.
    pub fn shown_unit(&self) -> &str {
        match self.unit.as_str() {
            "s/GB" => "CPU-s/GB",
            unit => unit,
        }
    }

    /// The ratio to the baseline, and a description of the baseline. None if the baseline was not measured.
    pub fn against(&self) -> Option<(f64, String)> {
        let (ratio, baseline) = self.ratio.zip(self.baseline)?;
        let against = format!(
            "{} ({} {})",
            self.baseline_name,
            number(baseline),
            self.shown_unit()
        );
        Some((ratio, against))
    }
}
