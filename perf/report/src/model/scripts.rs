//! The reports that the benchmark scripts write, and `corelog-perf` only reads.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;

use super::run::{Machine, Provenance};

/// Where and how a script ran. Older scripts recorded less.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ScriptProvenance {
    pub argv: Option<Vec<String>>,
    pub cpu: Option<String>,
    pub cores: Option<usize>,
    pub kernel: Option<String>,
    pub io_backend: Option<String>,
    pub commit: Option<String>,
    pub started: Option<String>,
}

impl ScriptProvenance {
    pub fn as_that_of_a_run(&self) -> Provenance {
        let machine = Machine {
            cpu_model: self.cpu.clone().unwrap_or_default(),
            cores: self.cores.unwrap_or(0),
            ..Machine::default()
        };
        Provenance {
            machine,
            ..Provenance::default()
        }
    }
}

/// The report of `scripts/reproduce --one-broker`, which `scripts/bench/broker_share.py` writes.
///
/// Broker 1 has the real disk. It leads the topic `led`, and follows two topics of its peers. Each
/// topic has a run of its own, and all three runs count the CPU and the writes of all three.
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
    pub provenance: ScriptProvenance,
}

impl OneBroker {
    /// Whether the broker carried all of the share that was asked for.
    pub fn has_carried_all(&self) -> bool {
        let answer = self.summary.get("Answer");
        answer.is_some_and(|answer| answer.starts_with("Yes"))
    }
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
    pub broker_cores: BTreeMap<String, f64>,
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

/// `clients.json`: the runs of stock clients that `scripts/versus-kafka` measures.
#[derive(Deserialize)]
pub struct ClientCases {
    #[serde(skip)]
    pub path: PathBuf,
    pub provenance: ScriptProvenance,
    pub complete: bool,
    pub notes: Vec<String>,
    /// One entry for each case and rate.
    pub cases: Vec<ClientEntry>,
}

#[derive(Deserialize)]
pub struct ClientEntry {
    pub case: ClientCase,
    pub runs: BTreeMap<String, Vec<ClientMetrics>>,
}

#[derive(Deserialize)]
pub struct ClientCase {
    pub name: String,
    pub client: String,
    pub partitions: u32,
    pub compression: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClientMetrics {
    pub throughput: f64,
    pub consumed: Option<f64>,
    pub broker_cpu: f64,
    pub write_factor: Option<f64>,
}
