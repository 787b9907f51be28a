//! Collects the results of a sweep: one row for each step, point and cluster.

use std::collections::BTreeMap;

use corelog_report::model::comparison::{Cell, Comparison, Row};
use corelog_report::model::metric::Metric;
use corelog_report::model::sweep::{COLUMNS, Outcome, SweepRow, SweepTable};

use super::{Point, Sweep};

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

/// `clusters` are the names of the comparisons' sides.
pub fn table(sweep: &Sweep, clusters: &[&str], points: &[PointResult<'_>]) -> SweepTable {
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
    SweepTable { names, rows }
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
