//! The tool, machine, storage and cluster that are needed to interpret the results of a report.

use std::path::PathBuf;

use corelog_perf_engine::kafka::client::cluster::Settings;
use corelog_perf_engine::probe::broker_metrics::BrokerMachine;
use corelog_perf_engine::probe::cpu::Pid;
use serde::{Deserialize, Serialize};

use super::WorkerReport;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Provenance {
    pub started_unix_ms: u64,
    pub argv: Vec<String>,
    pub tool: Tool,
    pub machine: Machine,
    /// The workers that generated the load, if any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerReport>,
    /// The device and file system of the directory in which the disk was benchmarked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// The same for the other benchmarked disks, if the broker has several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_storage: Vec<Storage>,
    pub broker: Broker,
}

/// The build of this program.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tool {
    pub version: String,
    /// Ends in `-dirty` if the sources had changes. `unknown` in a build without git.
    pub commit: String,
    pub profile: String,
    pub opt_level: String,
    pub target: String,
    pub rustflags: String,
    #[serde(skip)]
    pub label: Option<String>,
}

impl Tool {
    pub fn is_optimised(&self) -> bool {
        self.profile == "release"
    }

    /// The version as `--version` prints it. A stored report has only the release.
    pub fn label(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.version)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    pub cpu_model: String,
    pub cores: usize,
    pub memory_bytes: u64,
    pub kernel: String,
    pub congestion_control: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Storage {
    pub directory: PathBuf,
    pub mount_point: String,
    pub file_system: String,
    pub mount_options: String,
    pub device: String,
    pub scheduler: String,
}

/// The cluster that was measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Broker {
    pub bootstrap: String,
    pub brokers: Vec<String>,
    /// The security protocol of the load's connections. Absent for PLAINTEXT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub security_protocol: Option<String>,
    /// Whether the bootstrap broker is on another machine. `Provenance::machine` then describes only the load generator.
    pub is_remote: bool,
    /// The brokers' machines, from those `--broker-metrics` endpoints that describe theirs, in the order of that flag.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<BrokerMachine>,
    /// The process of the bootstrap broker, if it is on this machine.
    pub process: Option<BrokerProcess>,
    /// All brokers on this machine that are measured.
    pub processes: Vec<BrokerProcess>,
    /// `io_uring`, `epoll`, or `epoll and io_uring` if the brokers differ. None for other products and for Corelog 0.3.0 or older.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub io_backend: Option<String>,
    /// The configs from DescribeConfigs. None if that request failed.
    pub settings: Option<Settings>,
    pub topic_settings: Option<Settings>,
}

impl Broker {
    /// The bootstrap address, with the I/O backend if it is known.
    pub fn label(&self) -> String {
        match &self.io_backend {
            Some(backend) => format!("{} on {backend}", self.bootstrap),
            None => self.bootstrap.clone(),
        }
    }

    /// The log directories of a local broker. Relative paths are resolved against the broker's working directory.
    pub fn log_directories(&self) -> Vec<PathBuf> {
        let (Some(settings), Some(process)) = (&self.settings, &self.process) else {
            return Vec::new();
        };
        let value = ["log.dirs", "log.dir"].iter().find_map(|name| {
            settings
                .get(*name)?
                .as_deref()
                .filter(|value| !value.is_empty())
        });
        let paths = value.into_iter().flat_map(|value| value.split(','));
        paths
            .map(|path| process.working_directory.join(path.trim()))
            .collect()
    }

    /// The value of a config that holds a number.
    pub fn setting(&self, name: &str) -> Option<u64> {
        numeric_setting(self.settings.as_ref(), name)
    }

    pub fn topic_setting(&self, name: &str) -> Option<u64> {
        numeric_setting(self.topic_settings.as_ref(), name)
    }
}

fn numeric_setting(settings: Option<&Settings>, name: &str) -> Option<u64> {
    settings?.get(name)?.as_ref()?.parse().ok()
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerProcess {
    pub pid: Pid,
    pub executable: String,
    pub argv: Vec<String>,
    pub working_directory: PathBuf,
    /// The cores that it may run on.
    pub cores: String,
}

impl BrokerProcess {
    /// The number of CPUs that the process may run on, counted from a list such as `0-3,8`.
    pub fn core_count(&self) -> Option<u32> {
        let count = |range: &str| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            Some(u32::from(last.checked_sub(first)?) + 1)
        };
        let mut ranges = self.cores.trim().split(',');
        ranges.try_fold(0, |sum: u32, range| sum.checked_add(count(range)?))
    }
}
