//! The report of a run. `perf/REPORT.md` documents every field.

mod audit;
mod baseline;
mod headline;
mod histogram;
mod hold;
mod limit;
mod provenance;
mod reads;
mod resources;
mod search;
mod step;
mod sustainability;
mod workers;
mod workload;

pub use self::audit::*;
pub use self::baseline::*;
pub use self::headline::*;
pub use self::histogram::*;
pub use self::hold::*;
pub use self::limit::*;
pub use self::provenance::*;
pub use self::reads::*;
pub use self::resources::*;
pub use self::search::*;
pub use self::step::*;
pub use self::sustainability::*;
pub use self::workers::*;
pub use self::workload::*;

use std::collections::BTreeSet;

use corelog_perf_engine::baseline::sustained::SustainedWrite;
use serde::{Deserialize, Serialize};

/// Why an incomplete report without a failure cannot be used.
pub const INTERRUPTED: &str = "it was interrupted";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub schema: String,
    pub schema_version: u32,
    /// False if the run ended early. The values that are present are still valid.
    pub complete: bool,
    /// The error, if one ended the run early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    pub provenance: Provenance,
    pub workload: WorkloadReport,
    pub baseline_before: Option<Baseline>,
    pub baseline_after: Option<Baseline>,
    /// The disk's sustained write rate without a broker, measured if `--baseline-write` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline_write: Option<SustainedWrite>,
    pub steps: Vec<StepReport>,
    /// Present only for a rate search.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search: Option<SearchReport>,
    pub reads: Vec<ReadReport>,
    pub audit: AuditReport,
    /// The main results, each compared with what the machine achieved without a broker in the same run.
    pub headline: Headline,
    /// The bottleneck at the highest rate. `with_limits` fills in this field and the `limit` of each step.
    pub limit: Option<Limit>,
    /// Each way in which the run met a condition of `--fail-on`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_conditions: Vec<String>,
    /// Why a condition of `--fail-on` passed although a broker failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub condition_notes: Vec<String>,
}

impl Report {
    /// Why the results cannot be used: the run ended early, or its audit failed or did not finish.
    pub fn why_not_whole(&self) -> Option<String> {
        if !self.complete || self.failure.is_some() {
            return Some(self.failure.as_deref().unwrap_or(INTERRUPTED).to_owned());
        }
        let outcome = match self.audit.outcome {
            AuditOutcome::Failed => "failed",
            AuditOutcome::Incomplete => "incomplete",
            AuditOutcome::Passed | AuditOutcome::NotRun => return None,
        };
        Some(format!("its audit outcome is '{outcome}'"))
    }

    /// The benchmarks of the machine from before and after the load.
    pub fn baselines(&self) -> impl Iterator<Item = &Baseline> {
        self.baseline_before.iter().chain(&self.baseline_after)
    }

    /// Whether a broker may still count this run's bytes against a quota.
    pub fn has_used_quota(&self) -> bool {
        let trials = self.search.iter().flat_map(|search| &search.tries);
        let verdicts = self.steps.iter().map(|step| &step.sustainability);
        verdicts
            .chain(trials.map(|trial| &trial.sustainability))
            .any(Sustainability::has_used_quota)
    }

    /// A sentence about what any step's verdict leaves out.
    pub fn unseen(&self) -> Option<String> {
        let unseen = self
            .steps
            .iter()
            .flat_map(|step| &step.sustainability.unseen);
        let unseen = Vec::from_iter(unseen.map(String::as_str).collect::<BTreeSet<_>>());
        (!unseen.is_empty()).then(|| format!("The run could not see: {}.", unseen.join("; ")))
    }
}
