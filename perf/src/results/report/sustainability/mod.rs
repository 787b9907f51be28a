//! The verdict on a load step: whether its rate can last, and if not, why and what rate can.
//!
//! A record passes three queues. It waits for its ack, then for the followers, then for the
//! consumers. A rate lasts if none of these backlogs grows, the rate does not drop, no quota is
//! exceeded and no record fails. The evidence comes from the Kafka protocol alone, so the verdict
//! works with any broker. The summary, the search, `--fail-on`, `compare` and `size` all follow it.

mod backlog;
mod rate_drop;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::backlog::{Backlog, Level};
pub use self::rate_drop::RateDrop;
pub use self::rules::{Evidence, FETCH_QUOTA, PRODUCE_QUOTA, Quota, Replication};
use super::{Report, number};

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

impl Sustainability {
    /// The verdict on a step that has no reason to fail.
    #[cfg(test)]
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

    /// All reasons in one phrase.
    pub fn why(&self) -> String {
        let texts = self.reasons.iter().map(|reason| reason.text.as_str());
        texts.collect::<Vec<_>>().join("; ")
    }
}

impl Report {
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
