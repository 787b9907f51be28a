//! The report of unit costs, as it is written to JSON. `perf/SIZING.md` documents every field; a change of meaning raises the
//! version.

use serde::Serialize;

use super::cost::{ByteCheck, Check, Costs};
use super::fit::Fit;
use super::measurement::Measurement;
use super::replica_cost::ReplicaCost;
use super::tls::TlsCost;
use super::write_factor::WriteFactor;
use crate::results::report::WorkloadReport;
use crate::results::report::provenance::Provenance;

pub const SCHEMA: &str = "corelog-perf-unit-costs";
pub const SCHEMA_VERSION: u32 = 1;

#[derive(Clone, Debug, Serialize)]
pub struct UnitCostsReport {
    pub schema: &'static str,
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

#[derive(Clone, Debug, Serialize)]
pub struct AtLargeBatches {
    pub batch_bytes: u64,
    pub lead_cpu_s_per_gb: f64,
    pub fetch_cpu_s_per_gb: f64,
}

/// A single fit of the per-GB and per-request costs over all batch sizes. Its residual shows how nonlinear the costs are.
#[derive(Clone, Debug, Serialize)]
pub struct Fits {
    pub produce: Fit,
    pub fetch: Fit,
}

/// The cost of reading at the maximum rate.
#[derive(Clone, Debug, Serialize)]
pub struct ReadCost {
    pub what: ReadFrom,
    pub mb_per_s: f64,
    pub seconds: f64,
    pub broker_cpu_s_per_gb: f64,
    pub disk_read_bytes: u64,
    /// The bytes that the broker read from disk per payload byte that it sent.
    pub from_disk: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadFrom {
    /// Reads the newest records repeatedly.
    Memory,
    /// Reads a log from its start. `from_disk` shows how much came from disk.
    Start,
}

/// A measurement without load.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct IdleWindow {
    pub seconds: f64,
    pub broker_cpu_s: f64,
    pub broker_cores: f64,
    pub broker_rss_bytes: u64,
}

#[derive(Clone, Debug, Serialize)]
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

#[derive(Clone, Debug, Serialize)]
pub struct ReplicationCosts {
    /// The number of brokers whose CPU time is summed in all runs of the report.
    pub brokers: usize,
    /// The replication costs for each batch size, from large batches to small ones.
    pub costs: Vec<ReplicaCost>,
    pub check: Check,
    pub byte_checks: [ByteCheck; 2],
}

impl ReplicationCosts {
    pub fn holds(&self) -> bool {
        self.check.holds && self.byte_checks.iter().all(|it| it.holds)
    }
}

/// A cost that was not measured.
#[derive(Clone, Debug, Serialize)]
pub struct Absent {
    pub cost: &'static str,
    pub reason: String,
}
