//! The metrics of several sides (clusters, or sets of runs), each compared with the first side.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Not;

use corelog_perf_engine::plural::counted;
use serde::{Deserialize, Serialize};

use super::metric::Metric;
use super::run::{LimitKind, ReasonKind, StepReport, Sustainability};
use crate::notation::number;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    pub sides: Vec<SideSummary>,
    /// Describes the conditions that differ from the first side, or between the runs of one side.
    pub differing: Vec<String>,
    pub rows: Vec<Row>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SideSummary {
    pub name: String,
    pub runs: usize,
    /// The runs and latencies that were excluded, with the reasons.
    pub left_out: Vec<String>,
    /// Notes on the latencies that were kept although the load generator lagged, and so are only upper bounds.
    pub lagged: Vec<String>,
    pub checks: Vec<StepChecks>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub io_backends: Vec<String>,
    /// `None` if the broker's configs do not show it.
    pub synced_before_ack: Option<bool>,
}

/// One metric of one load step or read benchmark, on every side that measured it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Row {
    /// The name of the load step or read benchmark, as the first side calls it.
    #[serde(rename = "stretch")]
    pub phase: String,
    pub metric: Metric,
    pub unit: String,
    /// One cell per compared side (cluster or set of runs). None if that side did not measure the metric.
    pub cells: Vec<Option<Cell>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cell {
    pub median: f64,
    pub min: f64,
    pub max: f64,
    /// One value per run.
    pub values: Vec<f64>,
    #[serde(flatten)]
    pub caveats: Caveats,
    /// The difference from the first side. None for the first side itself, and if the first side lacks the metric.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against_first: Option<Difference>,
}

impl Cell {
    /// The median with its unit, for a chart.
    pub fn shown(&self, metric: Metric) -> String {
        let mut text = format!("{} {}", number(self.median), metric.unit());
        if self.caveats.is_optimistic {
            text += ", not sustainable";
        } else if self.caveats.is_lagged {
            text += ", upper bound";
        }
        text
    }
}

/// Why the value of at least one run is only a bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Caveats {
    /// The load was not sustainable, so a longer run would give a worse value.
    #[serde(rename = "optimistic", skip_serializing_if = "Not::not")]
    pub is_optimistic: bool,
    /// The latency includes the lag of the load generator.
    #[serde(rename = "lagged", skip_serializing_if = "Not::not")]
    pub is_lagged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Difference {
    /// This side's median divided by the first side's median.
    pub ratio: f64,
    /// How much worse this side is, as a fraction of the first side's value. Negative if this side is better.
    pub worse_by: f64,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pairs: Option<PairRatios>,
}

impl Difference {
    pub fn shown_ratio(&self) -> String {
        shown_ratio(self.ratio)
    }

    /// Formats the verdict. If the two clusters ran alternately, it adds the lowest and highest ratio between their back-to-back runs.
    pub fn in_words(&self) -> String {
        let verdict = self.verdict.in_words();
        match self.pairs {
            Some(pairs) => {
                let [min, max] = [pairs.min, pairs.max].map(shown_ratio);
                format!("{verdict}, pairs {min}-{max}")
            }
            None => verdict.to_owned(),
        }
    }
}

/// Two decimals, and more for a small ratio, which would otherwise show as zero.
pub fn shown_ratio(ratio: f64) -> String {
    let decimals = (1.0 - ratio.log10().floor()).clamp(2.0, 9.0) as usize;
    format!("{ratio:.decimals$}")
}

/// Statistics of the ratios between back-to-back runs of two sides. Such a ratio cancels noise, because a slow period of the machine affects both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PairRatios {
    pub count: usize,
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The difference is noise: it does not exceed the spread between the runs of one side.
    WithinSpread,
    Better,
    Worse,
    /// A side has fewer than three runs, so its spread is unknown.
    SpreadUnknown,
    /// The side with the better value got it under a load that it could not sustain.
    NotSustainable,
    /// The side with the worse latency has only an upper bound, because its load generator lagged.
    UpperBound,
    /// The runs differ consistently, but by less than the measurement resolves.
    Equal,
}

impl Verdict {
    pub fn in_words(self) -> &'static str {
        match self {
            Self::WithinSpread => "within the spread",
            Self::Equal => "equal",
            Self::UpperBound => "? (upper bound)",
            Self::Better => "better",
            Self::Worse => "WORSE",
            Self::SpreadUnknown => "? (needs 3 runs)",
            Self::NotSustainable => "? (not sustainable)",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    Sustainable,
    ConsumersKeptUp,
    /// The cache was already evicting: before the measured window began, the average broker had received more than its cache holds.
    CacheReused,
    /// A segment rolled in the measured window: the size of the busiest partition passed a multiple of `segment.bytes`.
    SegmentsRolled,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    pub passed: usize,
    pub runs: usize,
}

/// The check results of one load step, over all runs of one side of the comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepChecks {
    #[serde(rename = "stretch")]
    pub phase: String,
    #[serde(flatten)]
    pub tallies: BTreeMap<Check, Tally>,
    /// How many runs were limited by each kind of bottleneck. Runs that simply reached the offered rate are not counted.
    pub limits: BTreeMap<LimitKind, usize>,
    /// One entry for each run in which the step was not sustainable.
    #[serde(rename = "not_sustainable", skip_serializing_if = "Vec::is_empty")]
    pub shortfalls: Vec<Shortfall>,
}

impl StepChecks {
    /// Whether the acknowledged rate of a run overstates what the cluster can carry.
    pub fn fell_behind(&self) -> bool {
        let tally = self.tallies.get(&Check::ConsumersKeptUp);
        !self.shortfalls.is_empty() || tally.is_some_and(|tally| tally.passed < tally.runs)
    }

    /// None if the reports are older than that verdict.
    pub fn is_sustainable(&self) -> Option<bool> {
        let tally = self.tallies.get(&Check::Sustainable)?;
        Some(tally.passed == tally.runs)
    }

    /// In how many runs the step was not sustainable, and why in the first of them.
    pub fn why_not_sustainable(&self) -> Option<String> {
        let first = self.shortfalls.first()?;
        let runs = self.tallies.get(&Check::Sustainable)?.runs;
        Some(match self.shortfalls.len() {
            count if count == runs => format!("NOT SUSTAINABLE: {first}"),
            count => format!("NOT SUSTAINABLE in {count} of {runs} runs: {first}"),
        })
    }

    pub fn in_words(&self) -> String {
        let words = self.tallies.iter().map(|(check, tally)| {
            let (passed, failed) = match check {
                Check::Sustainable => {
                    return self.why_not_sustainable().unwrap_or("sustainable".into());
                }
                Check::ConsumersKeptUp => ("consumers kept up", "CONSUMERS FELL BEHIND"),
                Check::CacheReused => ("cache memory reused", "cache not full"),
                Check::SegmentsRolled => ("segments rolled", "no segment rolled"),
            };
            match tally.runs - tally.passed {
                0 => passed.to_owned(),
                count if count == tally.runs => failed.to_owned(),
                count => format!("{failed} in {count} of {} runs", tally.runs),
            }
        });
        let limits = self.limits.iter().map(|(kind, runs)| {
            if self.limits.len() == 1 {
                return format!("limited by {}", kind.name());
            }
            format!("limited by {} in {}", kind.name(), counted(runs, "run"))
        });
        let words: Vec<String> = limits.chain(words).collect();
        format!("{}: {}", self.phase, words.join("; "))
    }
}

/// One run's step that the cluster could not sustain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Shortfall {
    pub acked_mb_per_s: f64,
    #[serde(flatten)]
    pub verdict: Sustainability,
}

impl Shortfall {
    pub fn of(step: &StepReport) -> Option<Self> {
        Some(Self {
            verdict: step
                .verdict()
                .filter(|verdict| !verdict.sustainable)?
                .clone(),
            acked_mb_per_s: step.acked_mb_per_s,
        })
    }

    /// None if the run could not tell which rate lasts.
    pub fn lasting_mb_per_s(&self) -> Option<f64> {
        let lasting = self.verdict.sustainable_mb_per_s.filter(|rate| *rate > 0.0);
        lasting.map(|rate| rate.min(self.acked_mb_per_s))
    }

    /// Whether the brokers still owed CPU time and disk writes for the acknowledged bytes.
    pub fn understates_costs(&self) -> bool {
        self.verdict.reason(ReasonKind::ReplicationBehind).is_some()
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (why, acked) = (self.verdict.why(), number(self.acked_mb_per_s));
        write!(f, "{why} ({acked} MB/s acknowledged, ")?;
        match self.lasting_mb_per_s() {
            Some(rate) => write!(f, "counted as {} MB/s)", number(rate)),
            None => f.write_str("no sustainable rate known)"),
        }
    }
}
