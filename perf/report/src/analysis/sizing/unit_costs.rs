//! Reads the values that sizing needs from a unit-cost report.

use crate::model::unit_costs::{ReadCost, ReadFrom, ReplicaCost, UnitCostsReport};

impl UnitCostsReport {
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

    fn cold(&self) -> Option<&ReadCost> {
        self.reads.iter().find(|read| read.what == ReadFrom::Start)
    }

    /// The memory per partition: the larger of the measurements before and after its first write.
    pub fn partition_memory_bytes(&self) -> f64 {
        let memory = &self.partitions;
        memory.written_memory_bytes.max(memory.idle_memory_bytes) as f64
    }
}
