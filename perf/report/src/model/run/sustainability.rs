//! The verdict on a load step: whether its rate can last, and if not, why and what rate can.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::notation::number;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReasonKind {
    Quota,
    RateDropped,
    ProducersBehind,
    ReplicationBehind,
    ConsumersBehind,
    Errors,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Reason {
    pub kind: ReasonKind,
    /// The measurements, as a phrase for the report.
    pub text: String,
}

/// The default is no verdict: it is not sustainable, and has no reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sustainability {
    pub sustainable: bool,
    /// Empty if the step is sustainable.
    pub reasons: Vec<Reason>,
    /// The step's own rate if it is sustainable, and otherwise an estimate of the rate that lasts.
    /// None if the step does not show such a rate.
    pub sustainable_mb_per_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_drop: Option<RateDrop>,
    /// Describes the quota, if the brokers throttled the load. Such a load can be sustainable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub throttled_by: Option<String>,
    /// The replicas that were on stopped brokers, or out of sync before the step.
    pub missing_replicas: u64,
    /// What the step could not show, and the verdict therefore leaves out.
    pub unseen: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RateDrop {
    /// Since the step's start, including the warm-up.
    pub at_s: f64,
    pub earlier_mb_per_s: f64,
    pub later_mb_per_s: f64,
}

impl Sustainability {
    /// The verdict on a step that has no reason to fail.
    pub fn at(mb_per_s: f64) -> Self {
        Self {
            sustainable: true,
            sustainable_mb_per_s: Some(mb_per_s),
            ..Self::default()
        }
    }

    pub fn reason(&self, kind: ReasonKind) -> Option<&Reason> {
        self.reasons.iter().find(|reason| reason.kind == kind)
    }

    /// Whether the brokers throttled the load, or would have in a longer step.
    pub fn has_used_quota(&self) -> bool {
        self.throttled_by.is_some() || self.reason(ReasonKind::Quota).is_some()
    }

    /// All reasons in one phrase.
    pub fn why(&self) -> String {
        let texts = self.reasons.iter().map(|reason| reason.text.as_str());
        texts.collect::<Vec<_>>().join("; ")
    }
}

/// Formats the verdict, without a full stop.
impl fmt::Display for Sustainability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.sustainable {
            return f.write_str("sustainable");
        }
        write!(f, "not sustainable: {}", self.why())?;
        match self.sustainable_mb_per_s {
            Some(mb_per_s) => write!(f, ". About {} MB/s can last", number(mb_per_s)),
            None => Ok(()),
        }
    }
}
