//! Reads the report of `scripts/reproduce --one-broker`, which `scripts/bench/broker_share.py`
//! writes.
//!
//! Broker 1 has the real disk. It leads the topic `led`, and follows two topics of its peers. Each
//! topic has a run of its own, and all three runs count the CPU and the writes of all three.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use super::{REPORT, file_of, read, script_report};
use crate::results::report::{StoredError, StoredReport};

/// The directories of the runs that shared the brokers with other runs.
const SHARED_PHASES: [&str; 2] = ["probe", "steady"];

#[derive(Deserialize)]
pub struct OneBroker {
    #[serde(skip)]
    pub path: PathBuf,
    /// Sentences, by their headings.
    pub summary: BTreeMap<String, String>,
    /// What the broker carried, as leader and follower together.
    pub share_mb_per_s: f64,
    pub failures: Vec<String>,
    pub runs: Phases,
    #[serde(default)]
    pub provenance: Value,
}

#[derive(Deserialize)]
pub struct Phases {
    pub probe: Phase,
    pub steady: Phase,
    pub unreplicated: Phase,
}

#[derive(Deserialize)]
pub struct Phase {
    /// None at the maximum rate.
    pub offered_mb_per_s: Option<f64>,
    pub seconds: f64,
    /// By topic.
    pub acked_mb_per_s: BTreeMap<String, f64>,
    pub consumed_mb_per_s: f64,
    pub publish_p99_ms: Option<f64>,
    pub machine_busy: f64,
    /// By node id.
    broker_cores: BTreeMap<String, f64>,
}

impl Phase {
    pub fn total_mb_per_s(&self) -> f64 {
        self.acked_mb_per_s.values().sum()
    }

    /// The cores that broker 1 used.
    pub fn cores(&self) -> Option<f64> {
        self.broker_cores.get("1").copied()
    }
}

impl OneBroker {
    /// None if `path` is not such a report, as a directory or as one of its `report.*` files.
    pub fn open(path: &Path) -> Result<Option<Self>, StoredError> {
        let Some(report) = script_report(path).filter(is_one_broker) else {
            return Ok(None);
        };
        let path = file_of(path);
        match Self::deserialize(&report) {
            Ok(report) => Ok(Some(Self { path, ..report })),
            Err(source) => Err(StoredError::Json { path, source }),
        }
    }

    /// The directory of the report in which `path` is one of several concurrent runs, or all of
    /// them.
    pub fn around(path: &Path) -> Option<&Path> {
        let is_phase = |path: &&Path| SHARED_PHASES.iter().any(|name| path.ends_with(name));
        let directory = path.ancestors().take(2).find(is_phase)?.parent()?;
        let report = script_report(&directory.join(REPORT))?;
        is_one_broker(&report).then_some(directory)
    }

    /// Whether the broker carried all of the share that was asked for.
    pub fn has_carried_all(&self) -> bool {
        let answer = self.summary.get("Answer");
        answer.is_some_and(|answer| answer.starts_with("Yes"))
    }

    /// The run of one topic. None if `report.json` was copied without its runs.
    pub fn run(&self, phase: &str, topic: &str) -> Result<Option<StoredReport>, StoredError> {
        match read(&self.path.with_file_name(format!("{phase}/{topic}.json"))) {
            Err(StoredError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
            report => report.map(Some),
        }
    }
}

fn is_one_broker(report: &Value) -> bool {
    report.get("schema").is_none() && report.get("share_mb_per_s").is_some()
}
