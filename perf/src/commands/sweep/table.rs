//! The results of a sweep: one row for each step, point and cluster.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Point, Sweep};
use crate::results::compare::{Cell, Comparison, Metric, Row};

/// The metrics of the table with their headings, in the order of its columns.
pub(super) const COLUMNS: [(Metric, &str); 6] = [
    (Metric::Throughput, "MB/s"),
    (Metric::Fetch, "read MB/s"),
    (Metric::P50, "p50 ms"),
    (Metric::P99, "p99 ms"),
    (Metric::EndToEndP99, "e2e p99"),
    (Metric::BrokerCpu, "CPU-s/GB"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Measured,
    /// The runs ended without a result, as a search that finds no rate does.
    NoResult,
    Failed,
    Interrupted,
    NotRun,
}

/// What a series knows about one point.
pub struct PointResult<'a> {
    /// The name of the point's case in the series.
    pub case: &'a str,
    /// The case of a `--set` file that the point belongs to. Empty without such a file.
    pub workload: &'a str,
    pub point: &'a Point,
    /// None if the point has not run.
    pub comparison: Option<&'a Comparison>,
    /// The outcome of a cluster that completed no run.
    pub without_runs: Outcome,
}

#[derive(Clone, Debug, Serialize)]
pub struct SweepTable {
    /// The swept flags or configs.
    pub(super) names: Vec<String>,
    pub(super) rows: Vec<SweepRow>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct SweepRow {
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
    #[serde(skip)]
    pub workload: String,
    /// The point as text, such as `acks=1, partitions=16`.
    #[serde(skip)]
    pub settings: String,
    #[serde(skip)]
    pub step: usize,
}

impl SweepTable {
    /// `clusters` are the names of the comparisons' sides.
    pub fn of(sweep: &Sweep, clusters: &[&str], points: &[PointResult<'_>]) -> Self {
        let mut rows = Vec::new();
        for of_workload in points.chunk_by(|one, other| one.workload == other.workload) {
            let start = rows.len();
            for point in of_workload {
                for side in 0..clusters.len() {
                    rows.extend(rows_of(point, clusters, side));
                }
            }
            // Points are compared at the same step, so those rows are neighbours.
            rows[start..].sort_by_key(|row| row.step);
        }
        let names = sweep.names();
        Self { names, rows }
    }
}

/// The load steps. A run without producers has its reads instead.
fn steps(comparison: &Comparison) -> Vec<&[Row]> {
    let phases = || {
        comparison
            .rows
            .chunk_by(|one, other| one.phase == other.phase)
    };
    let named = |kind| Vec::from_iter(phases().filter(|rows| rows[0].phase.starts_with(kind)));
    Some(named("produce"))
        .filter(|steps| !steps.is_empty())
        .unwrap_or_else(|| named("fetch"))
}

fn rows_of(point: &PointResult<'_>, clusters: &[&str], side: usize) -> Vec<SweepRow> {
    let empty = |outcome| SweepRow {
        case: point.case.to_owned(),
        values: point.point.values(),
        cluster: (clusters.len() > 1).then(|| clusters[side].to_owned()),
        phase: None,
        outcome,
        sustainable: None,
        why_not_sustainable: None,
        results: BTreeMap::new(),
        workload: point.workload.to_owned(),
        settings: point.point.to_string(),
        step: 0,
    };
    let has_runs = |comparison: &&Comparison| comparison.sides[side].runs > 0;
    let Some(comparison) = point.comparison.filter(has_runs) else {
        return vec![empty(point.without_runs)];
    };
    let row = |(step, metrics): (usize, &[Row])| {
        let phase = &metrics[0].phase;
        let mut checks = comparison.sides[side].checks.iter();
        let checks = checks.find(|checks| checks.phase == *phase);
        let results: BTreeMap<Metric, Cell> = metrics
            .iter()
            .filter(|row| COLUMNS.iter().any(|(metric, _)| *metric == row.metric))
            .filter_map(|row| Some((row.metric, row.cells[side].clone()?)))
            .collect();
        let outcome = if results.is_empty() {
            Outcome::NoResult
        } else {
            Outcome::Measured
        };
        SweepRow {
            phase: Some(phase.clone()),
            sustainable: checks.and_then(|checks| checks.is_sustainable()),
            why_not_sustainable: checks.and_then(|checks| checks.why_not_sustainable()),
            results,
            step,
            ..empty(outcome)
        }
    };
    let rows = Vec::from_iter(steps(comparison).into_iter().enumerate().map(row));
    if rows.is_empty() {
        return vec![empty(Outcome::NoResult)];
    }
    rows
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
