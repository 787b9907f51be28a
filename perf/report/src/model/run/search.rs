//! The trials and the result of a search for the highest sustainable rate.

use corelog_perf_engine::probe::histogram::LatencySummary;
use serde::{Deserialize, Serialize};

use super::{Hold, Limit, Loop, StepReport, Sustainability};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SearchReport {
    pub hold: Hold,
    /// The search's precision: the lowest failed rate is at most this far above the found rate.
    pub within_percent: f64,
    /// The warm-up and duration of each short trial. The trials that verify the found rate use the run's full duration instead.
    pub try_warmup_seconds: f64,
    pub try_duration_seconds: f64,
    /// None if no rate passed. `reason` then says why.
    pub found: Option<String>,
    pub found_mb_per_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The lowest failed rate above the found rate.
    pub not_held: Option<String>,
    pub tries: Vec<TryReport>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TryKind {
    /// A short run at the maximum rate (closed loop), which gives the search its starting rate.
    ClosedLoop,
    #[default]
    Try,
    /// A full-length run that verifies the found rate. If it passed, it is also in `steps`.
    Confirmation,
}

/// One trial of the search, with the values that decide its verdict.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TryReport {
    pub kind: TryKind,
    pub rate: String,
    /// Whether the trial met the `--hold` condition. None for the trial at the maximum rate (closed loop), or for a trial that ended early.
    pub held: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    pub seconds: f64,
    pub offered_mb_per_s: Option<f64>,
    pub acked_mb_per_s: f64,
    pub consumed_mb_per_s: f64,
    pub publish_latency: Option<LatencySummary>,
    pub sustainability: Sustainability,
    pub unsent_records: u64,
    pub generator_valid: bool,
    pub broker_cpu_s_per_gb: Option<f64>,
    pub limit: Option<Limit>,
    /// The trial's limit needs the baselines from the end of the run, so its step is kept until then.
    #[serde(skip)]
    pub step: Box<StepReport>,
}

impl TryReport {
    pub fn of(
        kind: TryKind,
        step: &StepReport,
        held: Option<bool>,
        reason: Option<String>,
    ) -> Self {
        Self {
            kind,
            rate: step.rate.clone(),
            held,
            reason,
            seconds: step.seconds,
            offered_mb_per_s: step.offered_mb_per_s,
            acked_mb_per_s: step.acked_mb_per_s,
            consumed_mb_per_s: step.consumed_mb_per_s,
            // Omit the latency of the trial at the maximum rate (closed loop), because it hides queueing delay.
            publish_latency: step.publish_latency.filter(|_| step.load == Loop::Open),
            sustainability: step.sustainability.clone(),
            unsent_records: step.unsent_records,
            generator_valid: step.generator.valid,
            broker_cpu_s_per_gb: step.cpu.broker_cpu_s_per_gb,
            limit: None,
            step: Box::new(step.clone()),
        }
    }

    pub fn verdict(&self) -> String {
        match (self.kind, self.held, &self.reason) {
            (TryKind::ClosedLoop, ..) => "closed loop, to find the starting rate".to_owned(),
            (TryKind::Try, Some(true), _) => "passed".to_owned(),
            (TryKind::Confirmation, Some(true), _) => "passed at full duration".to_owned(),
            (_, Some(false), Some(reason)) => format!("failed: {reason}"),
            (_, Some(false), None) => "failed".to_owned(),
            (_, None, _) => "interrupted".to_owned(),
        }
    }
}

impl SearchReport {
    pub fn title(&self) -> String {
        match self.hold {
            Hold::KeepUp => "highest rate without a growing backlog".to_owned(),
            hold => format!("highest rate with {hold}"),
        }
    }

    /// Summarizes the search in one sentence.
    pub fn conclusion(&self) -> String {
        let title = self.title();
        match (&self.found, &self.not_held) {
            (Some(rate), Some(not_held)) => {
                let tries = self.tries.iter().rev();
                let why = tries
                    .filter(|tried| tried.rate == *not_held && tried.held == Some(false))
                    .find_map(|tried| tried.reason.as_deref())
                    .map_or_else(String::new, |reason| format!(": {reason}"));
                format!("The {title} is {rate}; {not_held} failed{why}.")
            }
            (Some(rate), None) => format!("The {title} is at least {rate}; no higher rate failed."),
            (None, _) => format!(
                "The {title} was not found: {}.",
                self.reason
                    .as_deref()
                    .unwrap_or("the search was interrupted")
            ),
        }
    }
}
