//! The result types of `corelog-perf size`.

use corelog_sizing::estimate::Estimate;
use corelog_sizing::machines::Ranking;
use corelog_sizing::walkthrough::Walkthrough;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Sizing {
    Estimate(Box<Estimate>),
    Walkthrough(Box<Walkthrough>),
    Sides(Sides),
    Machines(Box<Ranking>),
}

/// One sizing result for each cluster (side) of a `versus` report, all for the same load.
#[derive(Clone, Debug, Serialize)]
pub struct Sides {
    pub schema: &'static str,
    pub schema_version: u32,
    pub case: String,
    /// The latency limit at whose rate each side is planned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    pub other_cases: Vec<String>,
    pub sides: Vec<Side>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Side {
    pub name: String,
    pub sizing: Sizing,
}
