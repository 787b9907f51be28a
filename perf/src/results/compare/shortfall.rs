//! What a comparison takes from a step that was not sustainable.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::results::report::{ReasonKind, Sustainability, number};

/// The verdict of a stored step. None if its report is older than that verdict.
pub fn verdict_of(step: &Value) -> Option<Sustainability> {
    Sustainability::deserialize(step.get("sustainability")?).ok()
}

/// One run's step that the cluster could not sustain.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Shortfall {
    acked_mb_per_s: f64,
    #[serde(flatten)]
    verdict: Sustainability,
}

impl Shortfall {
    pub fn of(step: &Value) -> Option<Self> {
        Some(Self {
            verdict: verdict_of(step).filter(|verdict| !verdict.sustainable)?,
            acked_mb_per_s: step["acked_mb_per_s"].as_f64()?,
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
