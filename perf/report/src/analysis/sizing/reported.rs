//! The reports of one kind of broker, and the median of a value over them.

use std::path::{Path, PathBuf};

use corelog_sizing::source::{Reports, Source, Sourced};

use super::error::MeasuredError;
use super::run::MeasuredRun;
use super::{lasting_rate, partial_cluster};
use crate::model::run::{Hold, Provenance, WorkloadReport};
use crate::model::shown;
use crate::model::unit_costs::UnitCostsReport;

/// One report that sizing can use.
#[derive(Clone)]
pub enum Input {
    Run(PathBuf, Box<MeasuredRun>),
    UnitCosts(PathBuf, Box<UnitCostsReport>),
}

/// The fields that must match between reports, each with its JSON pointer. Otherwise the reports
/// measured different things.
struct SetUp<'a> {
    path: &'a Path,
    /// These must also match between runs and unit costs.
    of_broker: Vec<(&'static str, String)>,
    of_load: Vec<(&'static str, String)>,
}

const EXECUTABLE: &str = "/provenance/broker/process/executable";

impl<'a> SetUp<'a> {
    fn of(
        path: &'a Path,
        provenance: &Provenance,
        load: &WorkloadReport,
        target: Option<Hold>,
    ) -> Self {
        let (machine, broker) = (&provenance.machine, &provenance.broker);
        let device = provenance.storage.as_ref().map(|storage| &storage.device);
        Self {
            path,
            of_broker: vec![
                ("/provenance/machine/cpu_model", shown(&machine.cpu_model)),
                ("/provenance/machine/cores", shown(&machine.cores)),
                (
                    EXECUTABLE,
                    shown(&broker.process.as_ref().map(|process| &process.executable)),
                ),
                (
                    "/provenance/broker/security_protocol",
                    shown(&broker.security_protocol),
                ),
            ],
            of_load: vec![
                ("/provenance/storage/device", shown(&device)),
                ("/workload/name", shown(&load.name)),
                ("/workload/messageSize", shown(&load.message_size)),
                (
                    "/workload/partitionsPerTopic",
                    shown(&load.partitions_per_topic),
                ),
                (
                    "/workload/producerConfig/batch.size",
                    shown(&load.producer_config.get("batch.size")),
                ),
                ("/workload/durability", shown(&load.durability)),
                ("/search/hold", shown(&target)),
            ],
        }
    }

    fn check_same(&self, other: &Self, is_same_kind: bool) -> Result<(), MeasuredError> {
        let of_load = self
            .of_load
            .iter()
            .zip(&other.of_load)
            .filter(|_| is_same_kind);
        for ((what, own), (_, others)) in self.of_broker.iter().zip(&other.of_broker).chain(of_load)
        {
            // A broker that was measured through its metrics, as by `reproduce`, has no executable.
            let is_unknown =
                !is_same_kind && *what == EXECUTABLE && (own == "null" || others == "null");
            if own != others && !is_unknown {
                return Err(MeasuredError::Different {
                    first: self.path.to_owned(),
                    second: other.path.to_owned(),
                    what,
                    of_first: own.clone(),
                    of_second: others.clone(),
                });
            }
        }
        Ok(())
    }
}

/// The reports that were read, by their kind.
#[derive(Default)]
pub struct Reported {
    pub runs: Vec<(PathBuf, MeasuredRun)>,
    pub units: Vec<(PathBuf, UnitCostsReport)>,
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

    /// The latency limit that the runs searched for.
    pub fn target(&self) -> Option<String> {
        Some(self.runs.first()?.1.target()?.to_string())
    }

    pub fn of(inputs: Vec<Input>) -> Result<Self, MeasuredError> {
        let mut reports = Self::default();
        for input in inputs {
            match input {
                Input::Run(path, run) => {
                    if let Some(search) = run
                        .report
                        .search
                        .as_ref()
                        .filter(|_| run.report.steps.is_empty())
                    {
                        return Err(MeasuredError::Nothing {
                            path,
                            missing: search.conclusion(),
                        });
                    }
                    reports.has_lagged |= run.report.steps.iter().any(|step| !step.generator.valid);
                    if let Some(verdict) = run.verdict() {
                        reports
                            .first_warnings
                            .extend(lasting_rate::warnings(&path, verdict)?);
                    }
                    reports
                        .first_warnings
                        .extend(partial_cluster::warning(&path, &run.report));
                    reports.runs.push((path, *run));
                }
                Input::UnitCosts(path, costs) => reports.units.push((path, *costs)),
            }
        }
        reports.check_set_ups()?;
        Ok(reports)
    }

    fn check_set_ups(&self) -> Result<(), MeasuredError> {
        let runs = self.runs.iter().map(|(path, run)| {
            SetUp::of(
                path,
                &run.report.provenance,
                &run.report.workload,
                run.target(),
            )
        });
        let units = self
            .units
            .iter()
            .map(|(path, costs)| SetUp::of(path, &costs.provenance, &costs.workload, None));
        let (runs, units) = (Vec::from_iter(runs), Vec::from_iter(units));
        for same_kind in [&runs, &units] {
            same_kind
                .iter()
                .try_for_each(|other| same_kind[0].check_same(other, true))?;
        }
        let mut firsts = runs.first().zip(units.first()).into_iter();
        firsts.try_for_each(|(run, costs)| run.check_same(costs, false))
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
