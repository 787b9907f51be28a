//! The report of `commits`, as it is written to JSON. `perf/REPORT.md` documents it.

use std::collections::BTreeMap;

use corelog_perf_engine::load::committer::CommitsAudit;
use corelog_perf_engine::probe::cpu::{CpuUse, MachineShare};
use corelog_perf_engine::probe::histogram::LatencySummary;
use serde::{Deserialize, Serialize};

use super::run::{Broker, Loop, Machine, Tool};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommitsReport {
    pub schema: String,
    pub schema_version: u32,
    /// False if the run ended early. The values that are present are still valid.
    pub complete: bool,
    pub started_unix_ms: u64,
    pub argv: Vec<String>,
    pub tool: Tool,
    pub machine: Machine,
    pub broker: Broker,
    pub load: CommitsLoad,
    pub durability: CommitsDurability,
    /// The length of the measured window.
    pub seconds: f64,
    /// OffsetCommit requests that were acknowledged within the window.
    pub commits: u64,
    pub commits_per_s: f64,
    pub offsets_per_s: f64,
    /// The time from a commit's scheduled send to its response. A closed loop counts from the actual send.
    pub latency: Option<LatencySummary>,
    pub errors: BTreeMap<String, u64>,
    pub broker_cpu: Option<CpuUse>,
    /// The brokers' average CPU use, in cores.
    pub broker_cores: Option<f64>,
    /// Acknowledged commits per CPU-second of the brokers.
    pub commits_per_broker_cpu_s: Option<f64>,
    pub client_cpu: Option<CpuUse>,
    pub machine_share: MachineShare,
    pub timeline: Vec<CommitsSecond>,
    pub audit: CommitsAudit,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommitsLoad {
    #[serde(rename = "loop")]
    pub kind: Loop,
    pub rate: Option<u32>,
    pub groups: u32,
    pub coordinators: usize,
    /// Connections per coordinator.
    pub connections: u32,
    pub in_flight: u32,
    pub partitions: u32,
}

/// The durability of an acknowledged commit, from the configs of the offsets topic and the broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommitsDurability {
    pub topic: String,
    pub partitions: Option<usize>,
    pub replication_factor: Option<String>,
    pub min_insync_replicas: Option<String>,
    pub flush_messages: Option<String>,
    pub flush_ms: Option<String>,
    /// Whether a commit's response waits for an fdatasync. None if the broker's configs do not show it.
    pub synced_before_answer: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommitsSecond {
    /// The time since the load began, including the warm-up.
    pub at_s: f64,
    pub commits_per_s: f64,
}
