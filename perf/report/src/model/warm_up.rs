//! The warm-up of one cluster before the runs of a series.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::notation::number;

/// The minimum number of warm-up rounds. With fewer, a trend cannot be distinguished from noise.
pub const ROUNDS_MIN: usize = 8;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WarmUpReport {
    /// Wall-clock time, including the creation and deletion of topics.
    pub seconds: f64,
    pub outcome: Outcome,
    pub rounds: Vec<Round>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    #[default]
    Skipped,
    Interrupted,
    Failed,
    #[serde(untagged)]
    Judged(Steadiness),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Steadiness {
    Steady,
    TooFewRounds,
    ThroughputChanging,
    /// Throughput is steady, but the CPU time per GB is not. At a fixed rate, only this shows that a broker is still warming up.
    CpuChanging,
    /// The rounds were level, but the measured runs of the same load had another throughput.
    ResultDiffers,
}

/// One measured interval of a warm-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Round {
    pub acked_mb_per_s: f64,
    /// None if the brokers' CPU time cannot be read.
    pub broker_cpu_s_per_gb: Option<f64>,
}

impl WarmUpReport {
    pub fn skipped() -> Self {
        Self {
            seconds: 0.0,
            outcome: Outcome::Skipped,
            rounds: Vec::new(),
            failure: None,
        }
    }

    pub fn failed(reason: String) -> Self {
        Self {
            outcome: Outcome::Failed,
            failure: Some(reason),
            ..Self::skipped()
        }
    }

    /// Whether a warm-up was attempted and did not reach a steady state.
    pub fn is_unsteady(&self) -> bool {
        !matches!(
            self.outcome,
            Outcome::Skipped | Outcome::Judged(Steadiness::Steady)
        )
    }
}

impl fmt::Display for WarmUpReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.outcome {
            Outcome::Skipped => return f.write_str("no warm-up for this case"),
            Outcome::Interrupted => "NOT STEADY: interrupted".to_owned(),
            Outcome::Failed => "NOT STEADY: the warm-up failed".to_owned(),
            Outcome::Judged(Steadiness::Steady) => "steady".to_owned(),
            Outcome::Judged(Steadiness::TooFewRounds) => format!(
                "NOT STEADY: --warm-max allowed only {} of the {ROUNDS_MIN} rounds needed",
                self.rounds.len()
            ),
            Outcome::Judged(Steadiness::ThroughputChanging) => {
                "NOT STEADY: throughput was still changing at --warm-max".to_owned()
            }
            Outcome::Judged(Steadiness::ResultDiffers) => {
                "NOT STEADY: the measured throughput is far from that of the warm-up".to_owned()
            }
            Outcome::Judged(Steadiness::CpuChanging) => {
                "NOT STEADY: broker CPU per GB was still changing at --warm-max".to_owned()
            }
        };
        write!(f, "warmed up for {:.0} s, {verdict}", self.seconds)?;
        if let [first, .., last] = &self.rounds[..] {
            write!(f, " (first round {first}; last round {last})")?;
        }
        Ok(())
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} MB/s", number(self.acked_mb_per_s))?;
        if let Some(cost) = self.broker_cpu_s_per_gb {
            write!(f, ", {} CPU-s/GB", number(cost))?;
        }
        Ok(())
    }
}
