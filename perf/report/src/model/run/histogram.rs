//! The latency histograms of a run, which `latency.hlog` stores beside its JSON.

use corelog_perf_engine::probe::histogram::LatencyHistogram;

/// One latency histogram of the run. `tag` is its name in `latency.hlog`, and must have no spaces.
pub struct RawHistogram {
    pub tag: String,
    pub seconds: f64,
    pub histogram: LatencyHistogram,
}

impl RawHistogram {
    /// The tag of a step's histogram. Steps count from 0.
    pub fn tag_of(step: usize, name: &str) -> String {
        format!("step{step}-{name}")
    }

    /// The tag of a search trial's histogram.
    pub fn tag_of_try(number: usize, name: &str) -> String {
        format!("try{number}-{name}")
    }
}
