//! The results of the read benchmarks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{CpuReport, NetworkReport};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadKind {
    /// Reads the newest records repeatedly, from memory.
    #[default]
    Recent,
    /// Reads from the start of the log.
    Backlog,
    /// Reads an existing topic repeatedly, from a start position to its end.
    Replay,
}

impl ReadKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Recent => "recent",
            Self::Backlog => "backlog",
            Self::Replay => "replay",
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadReport {
    pub kind: ReadKind,
    pub seconds: f64,
    pub records: u64,
    pub mb_per_s: f64,
    pub fetches: u64,
    /// Whether the read benchmark reached the log end before its time was up.
    pub reached_end: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Present only for `ReadKind::Replay`, whose rate counts stored batch bytes instead of payload.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub replay: Option<ReplayReport>,
    pub cpu: CpuReport,
    pub network: NetworkReport,
}

/// The results that are specific to a replay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplayReport {
    pub from: String,
    /// How often a reader reached the log end, summed over all readers.
    pub passes: u64,
    #[serde(default)]
    pub errors: BTreeMap<String, u64>,
    #[serde(default)]
    pub timeline: Vec<ReplaySecond>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplaySecond {
    /// Seconds since the replay began, including its warm-up.
    pub at_s: f64,
    pub seconds: f64,
    pub mb_per_s: f64,
}
