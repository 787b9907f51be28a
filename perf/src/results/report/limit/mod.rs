//! What limited the rate of a step, from the measurements in its report.
//!
//! A new report and a stored one are both judged by their JSON, so that they cannot get different answers.

mod measured;
mod rules;
#[cfg(test)]
mod tests;
mod usage;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::usage::{Usage, percent};
use super::{Report, StepReport, TryReport};

/// A step that saturated the broker speaks for its run if it reached this share of the run's highest rate.
const NEAR_HIGHEST: f64 = 0.9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitKind {
    Offer,
    Generator,
    /// Too few requests, or too few bytes.
    InFlight,
    /// They took CPU time or disk bandwidth. Includes steal.
    OtherProcesses,
    /// By brokers and the load generator on one machine.
    SharedCores,
    /// By several brokers.
    SharedDisk,
    /// Its cores, its busiest thread or its cgroup quota.
    BrokerCpu,
    Disk,
    /// Requests queued in the broker for something other than CPU, and the disk was not measured.
    BrokerQueue,
    /// The interface of the load generator's machine.
    Network,
    Failures,
    Unknown,
}

impl LimitKind {
    /// Completes "limited by".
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
            Self::BrokerQueue => "the broker, probably its disk",
            Self::Network => "the network",
            Self::Failures => "errors or stalls",
            Self::Unknown => "an unknown cause",
        }
    }

    /// How to get a run that saturates the broker. None if this one did.
    fn advice(self) -> Option<&'static str> {
        Some(match self {
            Self::BrokerCpu | Self::Disk | Self::BrokerQueue => return None,
            Self::Offer => "use --rate max",
            Self::Generator => "add --producers, --consumers or --workers",
            Self::InFlight => "raise --in-flight, --producers or --batch-bytes",
            Self::OtherProcesses => "repeat the run on an idle machine",
            Self::SharedCores => "give each broker and the load generator cores of their own",
            Self::SharedDisk => "give each broker a disk of its own",
            Self::Network => "generate the load on more machines with --workers",
            Self::Failures => "fix their cause and repeat the run",
            Self::Unknown => "add --producers and see whether the rate rises",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Limit {
    pub kind: LimitKind,
    saturates_broker: bool,
    /// The measurements that decided, as a clause for a reader.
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

    /// The limit of each step in the JSON of a run's report, also of a report that is older than its `limit` fields.
    pub fn of_steps(report: &Value) -> Vec<Self> {
        let run = measured::Run::deserialize(report).unwrap_or_default();
        let steps = report["steps"].as_array().into_iter().flatten();
        let limit = |step| rules::limit(&run, &StepMeasurements::read(step).0);
        steps.map(limit).collect()
    }

    /// What limited the highest rate in the JSON of a run's report. None if the run has no step.
    ///
    /// A search keeps only the step that passed, so its limit is the stored one of its trials.
    pub fn of_run(report: &Value) -> Option<Self> {
        if report["search"].is_object() {
            let evidence = "the report does not have the resource use of the search's trials";
            let unknown = || Self::new(LimitKind::Unknown, evidence.to_owned(), Vec::new());
            return Some(Self::deserialize(&report["limit"]).unwrap_or_else(|_| unknown()));
        }
        let steps = report["steps"].as_array()?.iter();
        let rates = steps.map(|step| step["acked_mb_per_s"].as_f64().unwrap_or(0.0));
        Self::of_highest_rate(rates.zip(Self::of_steps(report)).collect())
    }

    /// Each limit comes with its acknowledged rate.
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

    /// Whether the rate is the broker's limit, and if not, what to do.
    pub fn conclusion(&self) -> String {
        match (self.kind, self.kind.advice()) {
            (_, None) => "The broker was saturated.".to_owned(),
            (LimitKind::Unknown, Some(advice)) => {
                format!("The broker may be able to do more: {advice}.")
            }
            (_, Some(advice)) => format!("This is not the broker's limit: {advice}."),
        }
    }

    /// Such as `broker's cores 40 %, disk bandwidth 95 %`.
    pub fn usage_line(&self) -> String {
        let part = |used: &Usage| format!("{} {}", used.resource.name(), percent(used.share));
        self.usage.iter().map(part).collect::<Vec<_>>().join(", ")
    }
}

/// Completes "limited by".
impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.name(), self.evidence)
    }
}

/// What a search keeps of a trial until the last baseline is measured.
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
    /// Fills in every `limit` field. The baselines must be final.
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
        let limits = tries.filter_map(|tried| Some((tried.acked_mb_per_s, tried.limit.clone()?)));
        self.limit = Limit::of_highest_rate(limits.collect());
        self
    }

    /// The trial from which a search has its limit.
    pub(super) fn limiting_trial(&self) -> Option<&TryReport> {
        let mut tries = self.search.iter().flat_map(|search| &search.tries);
        tries.find(|tried| tried.limit == self.limit)
    }
}
