//! The series as JSON: schema `corelog-perf-series`, which `perf/REPORT.md` documents.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::comparison::Comparison;
use super::run::{Machine, Tool};
use super::sweep::SweepTable;
use super::warm_up::WarmUpReport;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SeriesReport {
    pub schema: String,
    pub schema_version: u32,
    /// False if the series was interrupted.
    pub complete: bool,
    pub started_unix_ms: u64,
    pub argv: Vec<String>,
    pub tool: Tool,
    pub machine: Machine,
    /// Runs per case and cluster.
    pub runs: u32,
    /// From `--note`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    pub cases: Vec<CaseReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sweep: Option<SweepTable>,
    /// Each way in which a run met a condition of its `--fail-on`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_conditions: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CaseReport {
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub what: String,

    /// The arguments after the subcommand.
    pub run: Vec<String>,
    /// The flags of the case file that the command line replaced, with their values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overridden: Vec<String>,
    pub contenders: Vec<ContenderReport>,
    /// Warm-ups and runs that failed, and why.
    pub failures: Vec<String>,
    pub audit_failed: bool,
    pub comparison: Comparison,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContenderReport {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<String>,
    /// None for `run --runs`, which has no warm-up of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<WarmUpReport>,
    /// Directories of the completed runs, relative to the directory of the series.
    pub reports: Vec<PathBuf>,
}

impl SeriesReport {
    /// The command that repeats one run of `case`.
    pub fn command_line(&self, case: &CaseReport) -> String {
        let is_local = self
            .argv
            .get(1)
            .is_some_and(|subcommand| subcommand == "local");
        let subcommand = if is_local { "local" } else { "run" };
        format!("corelog-perf {subcommand} {}", case.run.join(" "))
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        // A sweep's table already names the points that were not sustainable.
        let unsustainable = self
            .unsustainable_warning()
            .filter(|_| self.sweep.is_none());
        let conditions = self.failed_conditions.iter();
        let conditions =
            Vec::from_iter(conditions.map(|text| format!("FAILED --fail-on: {text}.")));
        let warnings = [self.unsteady_warning(), unsustainable];
        warnings.into_iter().flatten().chain(conditions)
    }

    fn unsustainable_warning(&self) -> Option<String> {
        let mut behind = Vec::new();
        for case in &self.cases {
            for side in &case.comparison.sides {
                if side.checks.iter().any(|step| step.fell_behind()) {
                    behind.push(format!("{} in {}", side.name, case.name));
                }
            }
        }
        let sides = behind.join(", ");
        (!behind.is_empty()).then(|| {
            format!(
                "NOT SUSTAINABLE, so the acknowledged rate does not count as throughput: {sides}."
            )
        })
    }

    /// Returns a warning that names each cluster and case whose warm-up ended before its performance was steady.
    fn unsteady_warning(&self) -> Option<String> {
        let mut unsteady = Vec::new();
        for case in &self.cases {
            for side in &case.contenders {
                if side.warm_up.as_ref().is_some_and(WarmUpReport::is_unsteady) {
                    unsteady.push(format!("{} in {}", side.name, case.name));
                }
            }
        }
        let sides = unsteady.join(", ");
        (!unsteady.is_empty()).then(|| {
            format!("NOT STEADY after the warm-up, so the comparison may be unfair: {sides}.")
        })
    }

    pub fn failure_count(&self) -> usize {
        self.cases.iter().map(|case| case.failures.len()).sum()
    }

    pub fn audit_failed(&self) -> bool {
        self.cases.iter().any(|case| case.audit_failed)
    }
}

pub fn override_note(overridden: &[String]) -> Option<String> {
    let flags = overridden.join(" ");
    (!flags.is_empty()).then(|| format!("The command line overrides the case file's {flags}."))
}
