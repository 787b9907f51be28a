//! The results of a sweep: one row for each step, point and cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::comparison::Cell;
use super::metric::Metric;

/// The metrics of the table with their headings, in the order of its columns.
pub const COLUMNS: [(Metric, &str); 6] = [
    (Metric::Throughput, "MB/s"),
    (Metric::Fetch, "read MB/s"),
    (Metric::P50, "p50 ms"),
    (Metric::P99, "p99 ms"),
    (Metric::EndToEndP99, "e2e p99"),
    (Metric::BrokerCpu, "CPU-s/GB"),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Measured,
    /// The runs ended without a result, as a search that finds no rate does.
    NoResult,
    Failed,
    Interrupted,
    #[default]
    NotRun,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SweepTable {
    /// The swept flags or configs.
    pub names: Vec<String>,
    pub rows: Vec<SweepRow>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SweepRow {
    pub case: String,
    /// One for each of the table's `names`.
    pub values: Vec<String>,
    /// None unless the series has several clusters.
    pub cluster: Option<String>,
    #[serde(rename = "stretch")]
    pub phase: Option<String>,
    pub outcome: Outcome,
    pub sustainable: Option<bool>,
    pub why_not_sustainable: Option<String>,
    pub results: BTreeMap<Metric, Cell>,
    /// The case of a `--set` file that the point belongs to.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// The point as text, such as `acks=1, partitions=16`.
    pub settings: String,
    /// The step's index in its run.
    pub step: usize,
}

impl SweepRow {
    /// The offered rate, such as `max` or `10.0 MB/s`. None for a read or without a result.
    pub fn rate(&self) -> Option<&str> {
        self.phase.as_ref()?.strip_prefix("produce, ")
    }

    /// The metric that the step was made to measure. A fixed rate decides the throughput itself.
    pub fn main_metric(&self) -> Metric {
        match self.rate() {
            None => Metric::Fetch,
            Some(rate) if rate == "max" || rate.starts_with("search") => Metric::Throughput,
            Some(_) => Metric::P99,
        }
    }

    /// Names the row in a sentence, such as `kafka with acks=1, partitions=16`.
    pub fn label(&self) -> String {
        let workload = Some(self.workload.as_str()).filter(|name| !name.is_empty());
        let owners = Vec::from_iter(self.cluster.as_deref().into_iter().chain(workload));
        if owners.is_empty() {
            return self.settings.clone();
        }
        format!("{} with {}", owners.join(" in "), self.settings)
    }
}
