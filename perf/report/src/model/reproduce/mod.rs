//! The report of `reproduce`, as it is written to JSON. `perf/REPORT.md` documents the fields.

mod full_load;
mod plan;

pub use self::full_load::*;
pub use self::plan::*;

use std::collections::BTreeMap;
use std::path::PathBuf;

use corelog_perf_engine::probe::broker_metrics::BrokerMachine;
use corelog_perf_engine::probe::histogram::LatencySummary;
use corelog_sizing::defaults::UTILISATION_MAX;
use corelog_sizing::estimate::Estimate;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::run::{AuditReport, Machine, Report, Sustainability, Tool, WorkerReport};
use super::schema::{SCHEMA_VERSION, Schema};
use super::unit_costs::ReplicaCost;

/// The keys of `ReproduceReport::sizings`: one for the disk write rate that `size --reference` assumes, and one for the measured rate.
pub const REFERENCE_DISK: &str = "the text's disk";
pub const MEASURED_DISK: &str = "this machine's disk";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReproduceReport {
    pub schema: String,
    pub schema_version: u32,
    pub verdict: Verdict,
    /// The checks that failed. Byte and record counts are the same on any machine, so a deviation in them is a failure.
    pub failures: Vec<String>,
    /// The warnings. CPU use and catch-up rates vary between runs, so a deviation in them is only a warning.
    pub doubts: Vec<String>,
    pub not_run: Vec<String>,
    /// Why the run stopped early.
    pub partial: Option<String>,
    pub provenance: Provenance,
    pub full_load: Option<FullLoad>,
    /// Whether this run compares each broker's predicted and measured load. False with `--full-load only`, in which case `plan` is unused.
    pub checks_prediction: bool,
    pub plan: Plan,
    pub brokers: Vec<BrokerMachine>,
    pub io_backend: Option<String>,
    pub shares_disk: bool,
    pub workers: Vec<WorkerReport>,
    /// The steps of the sizing example that `size --reference` prints, each with a name, a value and a unit.
    pub text: Vec<ReferenceLine>,
    pub replicas: BTreeMap<String, Vec<Vec<i32>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub costs: Option<UnitCosts>,
    pub sizings: BTreeMap<String, StoredSizing>,
    #[serde(rename = "stretches")]
    pub windows: BTreeMap<Phase, Window>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "refill")]
    pub rebuild: Option<CatchUp>,
    pub loads: BTreeMap<String, TopicLoad>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    pub question: String,
    pub answer: Answer,
    /// The verdict in words, for the top of the report.
    pub summary: String,
    /// The brokers that the reference estimate needs.
    pub brokers: Option<Advice>,
    pub measured: Vec<String>,
    pub extrapolated: Vec<String>,
    pub not_measured: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Six brokers carried 1 GB/s.
    #[serde(rename = "yes")]
    Measured,
    /// The cluster did not have six brokers, but each broker carried the load that it would have in a six-broker cluster at 1 GB/s.
    #[serde(rename = "yes_extrapolated")]
    Extrapolated,
    /// The cluster sustained the full load (per broker, a sixth of 1 GB/s) with only some of the batch sizes.
    Partly,
    /// The cluster did not sustain the full load. Faster machines may.
    NotReached,
    /// No run attempted the full load.
    NotTested,
    AuditFailed,
    #[default]
    Incomplete,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Provenance {
    pub started_unix_ms: u64,
    pub argv: Vec<String>,
    pub tool: Tool,
    pub machine: Machine,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    #[serde(rename = "whole")]
    AllRunning,
    #[serde(rename = "one killed")]
    BrokerKilled,
    #[serde(rename = "rack lost")]
    RackKilled,
}

/// Each broker's predicted and measured load in the measured part of one `Phase`, during which the brokers in `down` were down.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Window {
    pub down: Vec<i32>,
    pub seconds: f64,
    pub predicted: BrokerLoads,
    pub measured: BrokerLoads,
}

/// Each broker's load, by node id.
pub type BrokerLoads = BTreeMap<i32, BrokerLoad>;

/// One broker's predicted or measured load. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerLoad {
    pub leaders: u32,
    /// In-sync replicas that do not lead.
    pub followers: u32,
    /// The bytes of Produce requests received.
    pub taken_in: f64,
    pub disk_writes: f64,
    /// The bytes received from clients and from other brokers.
    pub network_in: f64,
    pub network_out: f64,
    /// The part of `network_in` that comes from other brokers.
    pub replication_in: f64,
    pub replication_out: f64,
    /// The rate at which the broker's logs grow.
    pub storage: f64,
    /// The CPU use in cores.
    pub cpu: f64,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CatchUp {
    /// The estimated bytes that the broker missed while it was down.
    pub bytes: f64,
    /// The broker's disk bandwidth that other brokers do not use. In bytes per second, like the `predicted` and `measured` catch-up rates.
    pub spare_disk: f64,
    pub predicted: f64,
    /// None if the catch-up was too short to measure.
    pub measured: Option<f64>,
    /// The time from the start of the restart command until all replicas were in the ISR again.
    pub in_sync_after_s: f64,
}

/// The results of one topic's load, taken from the report of its run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLoad {
    pub audit: AuditReport,
    pub seconds: f64,
    pub offered_mb_per_s: f64,
    pub acked_mb_per_s: f64,
    pub consumed_mb_per_s: f64,
    pub sustainability: Sustainability,
    pub errors: BTreeMap<String, u64>,
    pub resent: BTreeMap<String, u64>,
    pub unsent_records: u64,
    pub publish_latency: Option<LatencySummary>,
    pub end_to_end_latency: Option<LatencySummary>,
    /// The largest error in `end_to_end_latency` from clock differences between workers. None if all times came from one clock.
    pub end_to_end_uncertainty_ms: Option<f64>,
}

impl ReproduceReport {
    pub fn new(provenance: Provenance, plan: Plan) -> Self {
        Self {
            schema: Schema::Reproduce.name().to_owned(),
            schema_version: SCHEMA_VERSION,
            provenance,
            checks_prediction: true,
            plan,
            ..Self::default()
        }
    }
}

/// A step of the example that `size --reference` prints.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReferenceLine {
    /// The key by which programs find the step.
    pub what: String,
    pub label: String,
    pub formula: String,
    pub value: f64,
    pub unit: String,
    pub shown: String,
    pub exact: Option<f64>,
    pub remark: Option<String>,
}

/// A copy of what `size --json` prints. The sizing model owns its fields, so all are kept as they are.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredSizing(Value);

impl StoredSizing {
    pub fn of(estimate: &Estimate) -> Self {
        Self(serde_json::to_value(estimate).expect("an estimate is plain data"))
    }

    pub fn advice(&self) -> Option<Advice> {
        Some(Advice {
            lower_bound: self.0["brokers"]["at_full"].as_u64()?,
            to_buy: self.0["answer"]["brokers_needed"].as_u64()?,
        })
    }

    pub fn disk_bytes_per_s(&self) -> Option<f64> {
        self.0["broker"]["disk_bytes_per_s"]["value"].as_f64()
    }

    /// The cores that the whole cluster needs.
    pub fn cores(&self) -> Option<f64> {
        let mut constraints = self.0["constraints"].as_array()?.iter();
        constraints.find(|constraint| constraint["resource"] == "cpu")?["cluster_needs"].as_f64()
    }

    pub fn limit(&self) -> Option<String> {
        Some(self.0["binding"].as_str()?.replace('_', " "))
    }
}
/// A broker's measured CPU costs at the plan's batch size.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnitCosts {
    pub produce_cpu_s_per_gb: f64,
    pub fetch_cpu_s_per_gb: f64,
    #[serde(flatten)]
    pub replica: ReplicaCost,
    /// The CPU use of one idle broker, in cores.
    pub idle_cores: f64,
    pub partition_cores: f64,
    /// The highest rate that the whole cluster reached without replication.
    pub max_bytes_per_s: f64,
    /// Why these costs may be wrong. Set only if `corelog-perf unit-costs` checked them against a measured load and that check failed.
    pub doubt: Option<String>,
    #[serde(skip)]
    pub path: PathBuf,
}

/// The two counts with which every report of `reproduce` leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Advice {
    /// Enough if every broker may be fully used, and none fails.
    pub lower_bound: u64,
    /// What `size` recommends.
    pub to_buy: u64,
}

impl Advice {
    pub fn of(estimate: &Estimate) -> Self {
        Self {
            lower_bound: estimate.brokers.at_full,
            to_buy: estimate.answer.brokers_needed,
        }
    }

    /// `premise` says which brokers the counts are for.
    pub fn sentence(self, premise: &str) -> String {
        format!(
            "{premise}, 1 GB/s needs at least {} brokers. Buy {}, which stay within {} after the loss of a broker or a rack.",
            self.lower_bound, self.to_buy, UTILISATION_MAX
        )
    }
}

impl Phase {
    pub fn title(self) -> &'static str {
        match self {
            Self::AllRunning => "All brokers running",
            Self::BrokerKilled => "One broker killed",
            Self::RackKilled => "One rack killed",
        }
    }
}

impl TopicLoad {
    /// Extracts the results from a run's report. None if the run ended before its load began.
    pub fn of(report: &Report) -> Option<Self> {
        let step = report.steps.first()?;
        Some(Self {
            audit: report.audit.clone(),
            seconds: step.seconds,
            offered_mb_per_s: step.offered_mb_per_s?,
            acked_mb_per_s: step.acked_mb_per_s,
            consumed_mb_per_s: step.consumed_mb_per_s,
            sustainability: step.sustainability.clone(),
            errors: step.errors.clone(),
            resent: step.resent.clone(),
            unsent_records: step.unsent_records,
            publish_latency: step.publish_latency,
            end_to_end_latency: step.end_to_end_latency,
            end_to_end_uncertainty_ms: step.end_to_end_uncertainty_ms,
        })
    }

    pub fn failed_records(&self) -> u64 {
        self.errors.values().sum::<u64>() + self.unsent_records
    }
}
