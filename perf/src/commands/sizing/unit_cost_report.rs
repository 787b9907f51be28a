//! Reads the values that sizing needs from a unit-cost report.

use serde::Deserialize;

use super::provenance::Provenance;
use crate::commands::unit_costs::{ReplicaCost, WriteFactor};

/// The fields of a report of schema version 1 that sizing uses.
#[derive(Deserialize)]
pub struct UnitCostReport {
    pub provenance: Provenance,
    pub costs: Costs,
    pub partitions: Partitions,
    reads: Vec<Read>,
    replication: Option<Replication>,
    pub tls: Option<Tls>,
    /// Absent in older reports.
    #[serde(default)]
    pub write_factors: Vec<WriteFactor>,
    #[serde(default)]
    #[serde(rename = "stretches")]
    measurements: Vec<Measurement>,
}

#[derive(Deserialize)]
struct Measurement {
    produced_mb_per_s: f64,
}

#[derive(Deserialize)]
pub struct Tls {
    pub cpu_s_per_gb: f64,
}

#[derive(Deserialize)]
struct Replication {
    costs: Vec<ReplicaCost>,
}

#[derive(Deserialize)]
pub struct Costs {
    pub partition_cores: f64,
    pub produce: Vec<Segment>,
    pub fetch: Vec<Segment>,
}

/// One piece of the piecewise linear cost model (not a log segment): the cost per GB and per request, for requests of at least
/// `request_bytes_min`. Lists of pieces are sorted from large to small requests.
#[derive(Deserialize)]
pub struct Segment {
    request_bytes_min: u64,
    pub cpu_s_per_gb: f64,
    pub request_cpu_s: f64,
}

/// Returns the `Segment` (a range of request sizes with its costs) for this request size, or the nearest one if the size is out of range.
pub fn segment_of(segments: &[Segment], request_bytes: u64) -> Option<&Segment> {
    let within = segments
        .iter()
        .find(|segment| request_bytes >= segment.request_bytes_min);
    within.or(segments.last())
}

#[derive(Deserialize)]
pub struct Partitions {
    idle_memory_bytes: u64,
    written_memory_bytes: u64,
}

#[derive(Deserialize)]
struct Read {
    what: String,
    broker_cpu_s_per_gb: f64,
    from_disk: f64,
}

impl UnitCostReport {
    pub fn replica_cost(&self, request_bytes: u64) -> Option<ReplicaCost> {
        ReplicaCost::at(&self.replication.as_ref()?.costs, request_bytes)
    }

    /// The produce rate at which the costs were measured. This is the median over the runs, nearly all of which use the same rate.
    pub fn mb_per_s(&self) -> Option<f64> {
        let mut rates: Vec<f64> = self
            .measurements
            .iter()
            .map(|run| run.produced_mb_per_s)
            .collect();
        rates.sort_by(f64::total_cmp);
        rates.get(rates.len() / 2).copied()
    }

    /// The smallest requests whose costs were measured.
    pub fn request_bytes_min(&self) -> Option<f64> {
        Some(self.costs.produce.last()?.request_bytes_min as f64)
    }

    pub fn cold_s_per_gb(&self) -> Option<f64> {
        self.cold().map(|read| read.broker_cpu_s_per_gb)
    }

    /// The bytes that the broker read from disk per byte that it sent, in the cold-read benchmark.
    pub fn disk_share(&self) -> Option<f64> {
        self.cold().map(|read| read.from_disk)
    }

    fn cold(&self) -> Option<&Read> {
        self.reads.iter().find(|read| read.what == "start")
    }

    /// The memory per partition: the larger of the measurements before and after its first write.
    pub fn partition_memory_bytes(&self) -> f64 {
        let memory = &self.partitions;
        memory.written_memory_bytes.max(memory.idle_memory_bytes) as f64
    }
}
