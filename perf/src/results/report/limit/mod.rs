//! Finds the limit (bottleneck) of a load step from the measurements in its report.
//!
//! A new report is converted to JSON and analysed like a stored report, so that the two cannot get different answers.

mod measured;
mod more_load;
mod rules;
#[cfg(test)]
mod tests;
mod usage;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::usage::{Usage, percent};
use super::{Report, StepReport, TryReport};

pub use self::more_load::MoreLoad;

/// A load step's bottleneck can count as that of the whole run if the step reached this share of the run's highest rate.
const NEAR_HIGHEST: f64 = 0.9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitKind {
    Offer,
    Generator,
    /// The producers had too few requests or bytes in flight.
    InFlight,
    /// Other processes took CPU time or disk bandwidth. Includes CPU steal by the hypervisor.
    OtherProcesses,
    /// The brokers and the load generator competed for the cores of one machine.
    SharedCores,
    /// Several brokers competed for one disk.
    SharedDisk,
    /// The broker saturated its cores, its busiest thread or its cgroup CPU quota.
    BrokerCpu,
    Disk,
    /// The disk always had work. A device that serves requests in parallel may still take far more.
    DiskBusy,
    /// Requests queued in the broker for something other than CPU, and the disk was not measured.
    BrokerQueue,
    /// The load generator's network interface, or the path to a broker, was saturated.
    Network,
    Quota,
    /// The followers or the consumers fell behind, although no measured resource was saturated.
    Replication,
    Consumers,
    /// The rate dropped during the step, although no measured resource was saturated.
    Burst,
    Failures,
    Unknown,
}

impl LimitKind {
    /// The name to print after the words "limited by".
    pub fn name(self) -> &'static str {
        match self {
            Self::Offer => "the offered rate",
            Self::Generator => "the load generator",
            Self::InFlight => "too little data in flight",
            Self::OtherProcesses => "other work on the machine",
            Self::SharedCores => "the CPU that brokers and load generator share",
            Self::SharedDisk => "the disk that the brokers share",
            Self::BrokerCpu => "the broker's CPU",
            Self::Disk => "the broker's disk",
            Self::DiskBusy => "waits for a busy disk, which may take more",
            Self::BrokerQueue => "the broker, probably its disk",
            Self::Network => "the network",
            Self::Quota => "a client quota",
            Self::Replication => "replication",
            Self::Consumers => "the consumers",
            Self::Burst => "a burst that ended",
            Self::Failures => "errors or stalls",
            Self::Unknown => "an unknown cause",
        }
    }

    /// Advice on how to get a run that saturates the broker. None if this kind of limit means that the broker was saturated.
    fn advice(self) -> Option<&'static str> {
        Some(match self {
            Self::BrokerCpu | Self::Disk | Self::BrokerQueue | Self::Replication | Self::Burst => {
                return None;
            }
            Self::Offer => "use --rate max",
            Self::DiskBusy => {
                "offer more load until the rate stops rising (--saturate, or more --producers)"
            }
            Self::Generator => "add --producers, --consumers or --workers",
            Self::InFlight => "raise --in-flight, --producers or --batch-bytes",
            Self::OtherProcesses => "repeat the run on an idle machine",
            Self::SharedCores => "give each broker and the load generator cores of their own",
            Self::SharedDisk => "give each broker a disk of its own",
            Self::Network => "generate the load on more machines with --workers",
            Self::Quota => "raise the quota of the client id corelog-perf, or of its user",
            Self::Consumers => "add --consumers, or raise --fetch-bytes",
            Self::Failures => "fix their cause and repeat the run",
            Self::Unknown => "add --producers and see whether the rate rises",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Limit {
    pub kind: LimitKind,
    saturates_broker: bool,
    /// The measurements that identified this limit, as a phrase for the report.
    pub evidence: String,
    /// Every resource that was measured, saturated or not.
    pub usage: Vec<Usage>,
}

impl Limit {
    fn new(kind: LimitKind, evidence: String, usage: Vec<Usage>) -> Self {
        Self {
            kind,
            saturates_broker: kind.advice().is_none(),
            evidence,
            usage,
        }
    }

    /// Whether the rate is the most that the broker can do with its own CPU and disk. Otherwise the rate is only a lower bound.
    pub fn saturates_broker(&self) -> bool {
        self.saturates_broker
    }

    /// Computes the limit of each load step from a run report's JSON. It also works for old reports that have no `limit` fields.
    pub fn of_steps(report: &Value) -> Vec<Self> {
        let run = measured::Run::deserialize(report).unwrap_or_default();
        let steps = report["steps"].as_array().into_iter().flatten();
        let limit = |step| rules::limit(&run, &StepMeasurements::read(step).0);
        steps.map(limit).collect()
    }

    /// What limited the highest rate in the JSON of a run's report. None if the run has no step.
    ///
    /// A rate search reports only the step that passed, so for a search this returns the stored `limit`, which was computed from its trials.
    pub fn of_run(report: &Value) -> Option<Self> {
        if report["search"].is_object() {
            let evidence = "the report does not have the resource use of the search's trials";
            let unknown = || Self::new(LimitKind::Unknown, evidence.to_owned(), Vec::new());
            return Some(
                Self::deserialize(&report["limit"]).map_or_else(|_| unknown(), Self::rejudged),
            );
        }
        let steps = report["steps"].as_array()?.iter();
        let rates = steps.map(|step| StepMeasurements::read(step).0.lasting_mb_per_s());
        Self::of_highest_rate(rates.zip(Self::of_steps(report)).collect())
    }

    /// Reports up to 0.3.0 called a disk saturated if it was only busy.
    fn rejudged(self) -> Self {
        let is_only_evidence = |used: &Usage| {
            used.resource == usage::Resource::DiskTime && used.evidence == self.evidence
        };
        if self.kind == LimitKind::Disk && self.usage.iter().any(is_only_evidence) {
            return Self::new(LimitKind::DiskBusy, self.evidence, self.usage);
        }
        self
    }

    /// The limit that a step's own measurements show, while the run is still in progress.
    pub fn without_baselines(step: &StepReport) -> Self {
        rules::limit(&measured::Run::default(), &StepMeasurements::of(step).0)
    }

    /// Picks the run's bottleneck from each step's sustainable rate and bottleneck. Among steps near the highest rate, it prefers one that
    /// saturated the broker.
    fn of_highest_rate(limits: Vec<(f64, Self)>) -> Option<Self> {
        let highest = limits.iter().map(|(rate, _)| *rate).fold(0.0, f64::max);
        let rank = |(rate, limit): &(f64, Self)| {
            let is_near = *rate >= NEAR_HIGHEST * highest;
            let is_limited = limit.kind != LimitKind::Offer;
            (is_near && limit.saturates_broker, is_near && is_limited)
        };
        let best = limits
            .into_iter()
            .max_by(|one, other| rank(one).cmp(&rank(other)).then(one.0.total_cmp(&other.0)));
        best.map(|(_, limit)| limit)
    }

    /// A sentence that says whether the broker was saturated and, if not, how to saturate it.
    pub fn conclusion(&self) -> String {
        match (self.kind, self.kind.advice()) {
            (_, None) => "The broker was saturated.".to_owned(),
            (LimitKind::Unknown | LimitKind::DiskBusy, Some(advice)) => {
                format!("The broker may be able to do more: {advice}.")
            }
            (_, Some(advice)) => format!("This is not the broker's limit: {advice}."),
        }
    }

    /// Lists the utilization of each resource, such as `broker's cores 40 %, disk bandwidth 95 %`.
    pub fn usage_line(&self) -> String {
        let part = |used: &Usage| format!("{} {}", used.resource.name(), percent(used.share));
        self.usage.iter().map(part).collect::<Vec<_>>().join(", ")
    }
}

/// Formats the limit and its evidence, to print after the words "limited by".
impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.name(), self.evidence)
    }
}

/// The measurements of one trial of a rate search. They are kept because the trial's bottleneck can be computed only once the machine has been
/// benchmarked again at the end of the run.
#[derive(Clone, Debug, Default)]
pub struct StepMeasurements(measured::Step);

impl StepMeasurements {
    pub fn of(step: &StepReport) -> Self {
        Self::read(&json(step))
    }

    fn read(step: &Value) -> Self {
        Self(measured::Step::deserialize(step).unwrap_or_default())
    }
}

fn json(part: &impl Serialize) -> Value {
    serde_json::to_value(part).expect("a report is valid JSON")
}

impl Report {
    /// Fills in every `limit` (bottleneck) field. Call it only after the final disk and network benchmarks, whose results it uses.
    pub fn with_limits(mut self) -> Self {
        let stored = json(&self);
        for (step, limit) in self.steps.iter_mut().zip(Limit::of_steps(&stored)) {
            step.limit = Some(limit);
        }
        let Some(search) = &mut self.search else {
            self.limit = Limit::of_run(&stored);
            return self;
        };
        let run = measured::Run::deserialize(&stored).unwrap_or_default();
        for tried in &mut search.tries {
            tried.limit = Some(rules::limit(&run, &tried.measurements.0));
        }
        let tries = search.tries.iter();
        let limits = tries.filter_map(|tried| {
            Some((
                tried.measurements.0.lasting_mb_per_s(),
                tried.limit.clone()?,
            ))
        });
        self.limit = Limit::of_highest_rate(limits.collect());
        self
    }

    /// The trial of a rate search whose bottleneck is reported as that of the whole run.
    pub(super) fn limiting_trial(&self) -> Option<&TryReport> {
        let mut tries = self.search.iter().flat_map(|search| &search.tries);
        tries.find(|tried| tried.limit == self.limit)
    }
}
