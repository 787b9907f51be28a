//! The report of `reproduce`, as it is written to JSON. `perf/REPORT.md` documents the fields.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::costs::UnitCosts;
use super::full_load::report::FullLoad;
use super::plan::Plan;
use super::sizings::Advice;
use crate::probe::histogram::LatencySummary;
use crate::results::report::provenance::{BrokerMachine, Machine, Tool, unix_ms_now};
use crate::results::report::{AuditReport, Report, Sustainability, WorkerReport};

const SCHEMA: &str = "corelog-perf-reproduce";
const SCHEMA_VERSION: u32 = 1;

/// The keys of `ReproduceReport::sizings`: one for the disk write rate that `size --reference` assumes, and one for the measured rate.
pub const REFERENCE_DISK: &str = "the text's disk";
pub const MEASURED_DISK: &str = "this machine's disk";

#[derive(Clone, Debug, Serialize)]
pub struct ReproduceReport {
    pub schema: &'static str,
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
    pub text: Vec<Value>,
    pub replicas: BTreeMap<&'static str, Vec<Vec<i32>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub costs: Option<UnitCosts>,
    pub sizings: BTreeMap<&'static str, Value>,
    #[serde(rename = "stretches")]
    pub windows: BTreeMap<Phase, Window>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "refill")]
    pub rebuild: Option<CatchUp>,
    pub loads: BTreeMap<&'static str, TopicLoad>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdict {
    pub question: &'static str,
    pub answer: Answer,
    /// The verdict in words, for the top of the report.
    pub summary: String,
    /// The brokers that the reference estimate needs.
    pub brokers: Option<Advice>,
    pub measured: Vec<String>,
    pub extrapolated: Vec<String>,
    pub not_measured: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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

#[derive(Clone, Debug, Serialize)]
pub struct Provenance {
    pub started_unix_ms: u64,
    pub argv: Vec<String>,
    pub tool: Tool,
    pub machine: Machine,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Phase {
    #[serde(rename = "whole")]
    AllRunning,
    #[serde(rename = "one killed")]
    BrokerKilled,
    #[serde(rename = "rack lost")]
    RackKilled,
}

/// Each broker's predicted and measured load in the measured part of one `Phase`, during which the brokers in `down` were down.
#[derive(Clone, Debug, Serialize)]
pub struct Window {
    pub down: Vec<i32>,
    pub seconds: f64,
    pub predicted: BrokerLoads,
    pub measured: BrokerLoads,
}

/// Each broker's load, by node id.
pub type BrokerLoads = BTreeMap<i32, BrokerLoad>;

/// One broker's predicted or measured load. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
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

#[derive(Clone, Copy, Debug, Serialize)]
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
#[derive(Clone, Debug, Serialize)]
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
    pub fn new(argv: Vec<String>, plan: Plan) -> Self {
        Self {
            schema: SCHEMA,
            schema_version: SCHEMA_VERSION,
            verdict: Verdict::default(),
            failures: Vec::new(),
            doubts: Vec::new(),
            not_run: Vec::new(),
            partial: None,
            provenance: Provenance {
                started_unix_ms: unix_ms_now(),
                argv,
                tool: Tool::this(),
                machine: Machine::this(),
            },
            full_load: None,
            checks_prediction: true,
            plan,
            brokers: Vec::new(),
            io_backend: None,
            shares_disk: false,
            workers: Vec::new(),
            text: Vec::new(),
            replicas: BTreeMap::new(),
            costs: None,
            sizings: BTreeMap::new(),
            windows: BTreeMap::new(),
            rebuild: None,
            loads: BTreeMap::new(),
        }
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
