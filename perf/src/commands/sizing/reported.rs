//! The reports of one kind of broker, and the median of a value over them.

use std::path::PathBuf;

use corelog_sizing::source::{Reports, Source, Sourced};

use super::error::MeasuredError;
use super::lasting_rate;
use super::run_report::RunReport;
use super::unit_cost_report::UnitCostReport;
use crate::results::report::{Schema, StoredReport};

/// JSON fields that must match in all run reports, and in all unit-cost reports. Otherwise the reports measured different things.
const SAME_IN_ALL: [&str; 10] = [
    "/provenance/machine/cpu_model",
    "/provenance/machine/cores",
    "/provenance/storage/device",
    "/provenance/broker/process/executable",
    "/workload/name",
    "/workload/messageSize",
    "/workload/partitionsPerTopic",
    "/workload/producerConfig/batch.size",
    "/workload/durability",
    "/provenance/broker/security_protocol",
];

/// Fields that must also match between run reports and unit-cost reports.
const SAME_IN_BOTH: [&str; 4] = [
    SAME_IN_ALL[0],
    SAME_IN_ALL[1],
    SAME_IN_ALL[3],
    SAME_IN_ALL[9],
];

/// The reports that were read, by their kind.
#[derive(Default)]
pub struct Reported {
    pub runs: Vec<(PathBuf, RunReport)>,
    pub units: Vec<(PathBuf, UnitCostReport)>,
    /// Whether the load generator lagged in a run.
    pub has_lagged: bool,
    /// Warnings about which reports were used or skipped.
    pub warnings: Vec<String>,
    /// The warnings about loads that did not last.
    pub first_warnings: Vec<String>,
}

impl Reported {
    /// The path of the first report, preferring run reports. None if there are no reports.
    pub fn first_path(&self) -> Option<&PathBuf> {
        let of_runs = self.runs.iter().map(|(path, _)| path);
        of_runs
            .chain(self.units.iter().map(|(path, _)| path))
            .next()
    }

    pub fn of(stored: &[StoredReport]) -> Result<Self, MeasuredError> {
        let (mut first_run, mut first_units) = (None, None);
        let mut reports = Self::default();
        for report in stored {
            reports.has_lagged |= report.why_late().is_some();
            let path = report.path().to_owned();
            let first = if report.schema() == Schema::RUN {
                let run = RunReport::read(report)?;
                let verdict = run.verdict();
                let warnings = verdict.map(|verdict| lasting_rate::warnings(&path, verdict));
                reports
                    .first_warnings
                    .extend(warnings.transpose()?.into_iter().flatten());
                reports.runs.push((path, run));
                *first_run.get_or_insert(report)
            } else {
                reports.units.push((path, report.fields()?));
                *first_units.get_or_insert(report)
            };
            compare(first, report, &SAME_IN_ALL)?;
        }
        if let (Some(run), Some(units)) = (first_run, first_units) {
            // Compare the executable only if both reports have it. It is null for a broker measured through its metrics endpoint, as by `reproduce`.
            let is_known = |pointer: &&str| {
                *pointer != SAME_IN_ALL[3]
                    || [run, units]
                        .iter()
                        .all(|report| !report.at(pointer).is_null())
            };
            let same: Vec<_> = SAME_IN_BOTH.into_iter().filter(is_known).collect();
            compare(run, units, &same)?;
        }
        Ok(reports)
    }
}

/// The median of `value_of` over the reports, multiplied by `unit` and rounded. Values of 0 or less are skipped as too small to measure.
pub fn median<R>(
    reports: &[(PathBuf, R)],
    what: &str,
    unit: f64,
    value_of: impl Fn(&R) -> Option<f64>,
) -> Option<Sourced<u64>> {
    let measurable = |report: &R| value_of(report).filter(|value| *value > 0.0);
    let mut median = median_with_zeros(reports, what, unit, measurable)?;
    median.value = median.value.max(1);
    Some(median)
}

/// Like `median`, but 0 is a valid result: a cost too small to measure counts as free.
pub fn median_with_zeros<R>(
    reports: &[(PathBuf, R)],
    what: &str,
    unit: f64,
    value_of: impl Fn(&R) -> Option<f64>,
) -> Option<Sourced<u64>> {
    let mut found: Vec<(f64, &PathBuf)> = reports
        .iter()
        .filter_map(|(path, report)| Some((value_of(report)?, path)))
        .collect();
    let files = found.iter().map(|(_, path)| (*path).clone()).collect();
    found.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let (least, most) = (found.first()?.0, found.last()?.0);
    let middle = found.len() / 2;
    let value = if found.len().is_multiple_of(2) {
        f64::midpoint(found[middle - 1].0, found[middle].0)
    } else {
        found[middle].0
    };
    let source = Source::Report(Reports {
        what: what.to_owned(),
        files,
        least,
        most,
    });
    Some(Sourced::new((value * unit).round() as u64, source))
}

fn compare(
    first: &StoredReport,
    second: &StoredReport,
    same: &[&'static str],
) -> Result<(), MeasuredError> {
    let different = same
        .iter()
        .copied()
        .find(|pointer| first.at(pointer) != second.at(pointer));
    match different {
        None => Ok(()),
        Some(what) => Err(MeasuredError::Different {
            first: first.path().to_owned(),
            second: second.path().to_owned(),
            what,
            of_first: first.at(what).to_string(),
            of_second: second.at(what).to_string(),
        }),
    }
}
