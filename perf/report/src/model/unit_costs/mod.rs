//! The report of unit costs, as it is written to JSON. `perf/SIZING.md` documents every field; a change of meaning raises the
//! version.

mod cost;
mod replica_cost;
mod write_factor;

pub use self::cost::*;
pub use self::replica_cost::*;
pub use self::write_factor::*;

use serde::{Deserialize, Serialize};

use super::run::{Provenance, WorkloadReport};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnitCostsReport {
    pub schema: String,
    pub schema_version: u32,
    pub complete: bool,
    /// False if the validation run missed its prediction. The costs must then not be used.
    pub valid: bool,
    pub reason: Option<String>,
    pub provenance: Provenance,
    /// The workload of the validation run.
    pub workload: WorkloadReport,
    pub costs: Costs,
    /// The total costs per GB with large batches, including the per-request costs.
    pub at_large_batches: AtLargeBatches,
    pub reads: Vec<ReadCost>,
    pub partitions: PartitionCosts,
    pub replication: Option<ReplicationCosts>,
    /// Measured only with `--tls-bootstrap`.
    pub tls: Option<TlsCost>,
    /// The disk bytes per payload byte, for each batch size from small to large. Empty if the brokers' disk writes could not be measured.
    pub write_factors: Vec<WriteFactor>,
    pub absent: Vec<Absent>,
    pub fits: Fits,
    pub check: Check,
    #[serde(rename = "stretches")]
    pub measurements: Vec<Measurement>,
    pub remarks: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AtLargeBatches {
    pub batch_bytes: u64,
    pub lead_cpu_s_per_gb: f64,
    pub fetch_cpu_s_per_gb: f64,
}

/// A single fit of the per-GB and per-request costs over all batch sizes. Its residual shows how nonlinear the costs are.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Fits {
    pub produce: Fit,
    pub fetch: Fit,
}

/// The cost of reading at the maximum rate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadCost {
    pub what: ReadFrom,
    pub mb_per_s: f64,
    pub seconds: f64,
    pub broker_cpu_s_per_gb: f64,
    pub disk_read_bytes: u64,
    /// The bytes that the broker read from disk per payload byte that it sent.
    pub from_disk: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadFrom {
    /// Reads the newest records repeatedly.
    #[default]
    Memory,
    /// Reads a log from its start. `from_disk` shows how much came from disk.
    Start,
}

/// A measurement without load.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct IdleWindow {
    pub seconds: f64,
    pub broker_cpu_s: f64,
    pub broker_cores: f64,
    pub broker_rss_bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionCosts {
    pub count: u32,
    pub before: IdleWindow,
    /// Measured after the partitions were created, before any write.
    pub idle: IdleWindow,
    /// The broker's resident memory after every partition was written to.
    pub written_rss_bytes: u64,
    /// The memory per partition before and after its first write.
    pub idle_memory_bytes: u64,
    pub written_memory_bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationCosts {
    /// The number of brokers whose CPU time is summed in all runs of the report.
    pub brokers: usize,
    /// The replication costs for each batch size, from large batches to small ones.
    pub costs: Vec<ReplicaCost>,
    pub check: Check,
    pub byte_checks: Vec<ByteCheck>,
}

impl ReplicationCosts {
    pub fn holds(&self) -> bool {
        self.check.holds && self.byte_checks.iter().all(|it| it.holds)
    }
}

/// A cost that was not measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Absent {
    pub cost: String,
    pub reason: String,
}

impl PartitionCosts {
    /// The CPU use of one idle partition. It is 0 if it is too small to measure.
    pub fn cores_each(&self) -> f64 {
        let more = self.idle.broker_cores - self.before.broker_cores;
        more.max(0.0) / f64::from(self.count)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fit {
    pub unit_costs: [f64; 2],
    /// The largest error at any point, as a fraction of that point's cost.
    pub residual_max: f64,
}

/// The broker's results in the measured window of one run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Measurement {
    pub name: String,
    /// The equivalent `corelog-perf run` command line.
    pub argv: Vec<String>,
    pub seconds: f64,
    pub partitions: u32,
    pub produced_mb_per_s: f64,
    pub produce_requests_per_s: f64,
    pub consumed_mb_per_s: f64,
    pub fetches_per_s: f64,
    pub broker_cpu_s: f64,
    pub broker_cores: f64,
    /// The broker's resident memory at the end of the window.
    pub broker_rss_bytes: u64,
    /// Share of the machine's cores that other programs used.
    pub others: f64,
}

impl Measurement {
    pub fn load(&self) -> Load {
        Load {
            partitions: f64::from(self.partitions),
            produced_gb_per_s: self.produced_mb_per_s / 1e3,
            produce_requests_per_s: self.produce_requests_per_s,
            consumed_gb_per_s: self.consumed_mb_per_s / 1e3,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsCost {
    /// The CPU time that TLS adds: the mean of decrypting a produced GB and encrypting a fetched GB.
    pub cpu_s_per_gb: f64,
    pub plaintext_cores: f64,
    pub tls_cores: f64,
}
