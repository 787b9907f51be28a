//! What benchmarks have measured about a broker.

use corelog_perf_engine::plural::counted;

use crate::cpu_curve::CpuCurve;
use crate::notation::count;
use crate::source::Sourced;

/// The sizing inputs that come from benchmark reports. Each value is the median over the reports that have it.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    pub disk_bytes_per_s: Option<Sourced<u64>>,
    /// The number of disks that together reached `disk_bytes_per_s`. None for one disk.
    pub disk_count: Option<Sourced<u64>>,
    /// The disk read rate. Set only if a run shows that reads do not share `disk_bytes_per_s` with writes.
    pub disk_read_bytes_per_s: Option<Sourced<u64>>,
    /// The rate at which a saturated broker stored data.
    pub stored_bytes_per_s_max: Option<Sourced<u64>>,
    /// Whether more disks would have raised `stored_bytes_per_s_max`.
    pub is_limited_by_disk: bool,
    /// The broker's CPU use at `stored_bytes_per_s_max`, in thousandths of a core. Set only if CPU was what limited that rate.
    pub saturated_millicores: Option<u64>,
    /// How CPU use varies with the rate. Set only if the CPU costs come from a report of `corelog-perf run`.
    pub cpu_curve: Option<Sourced<CpuCurve>>,
    pub cpu_quota_millicores: Option<Sourced<u64>>,
    /// The rate at which one broker stored data, and the request size, while `lead_ns_per_gb` was measured.
    pub cost_bytes_per_s: Option<u64>,
    pub cost_request_bytes: Option<u64>,
    pub lead_ns_per_gb: Option<Sourced<u64>>,
    pub fetch_ns_per_gb: Option<Sourced<u64>>,
    pub send_ns_per_gb: Option<Sourced<u64>>,
    pub follow_ns_per_gb: Option<Sourced<u64>>,
    pub written_bytes_per_mb: Option<Sourced<u64>>,
    /// How many bytes a partition had buffered for each disk write while `written_bytes_per_mb` was measured. None if unknown.
    pub gathered_bytes: Option<u64>,
    pub wire_bytes_per_mb: Option<Sourced<u64>>,
    pub cold_ns_per_gb: Option<Sourced<u64>>,
    pub tls_ns_per_gb: Option<Sourced<u64>>,
    /// Whether the benchmarks' clients used TLS. If so, the measured CPU costs already include the cost of TLS.
    pub includes_tls: bool,
    pub request_ns: Option<Sourced<u64>>,
    pub fetch_request_ns: Option<Sourced<u64>>,
    /// Multiplies the default costs of the fan-out. The costs per byte then leave the fan-out out.
    pub fan_out_factor: Option<Sourced<f64>>,
    pub partition_ns_per_s: Option<Sourced<u64>>,
    pub partition_memory_bytes: Option<Sourced<u64>>,
    /// The cores, memory and disk space of the measured broker's machine.
    pub cores: Option<Sourced<u64>>,
    pub memory_bytes: Option<Sourced<u64>>,
    pub disk_bytes: Option<Sourced<u64>>,
    pub is_remote: bool,
    /// Whether the broker was not Corelog.
    pub is_other_product: bool,
    /// Warnings about the measurements that can affect the broker count.
    pub warnings: Vec<String>,
    /// Shown before all other warnings.
    pub first_warnings: Vec<String>,
    /// Explains which values the reports lack, and why.
    pub remarks: Vec<String>,
}

impl Measured {
    /// Scales the measured disk-bound rates to a broker that has `disks` disks of the measured kind.
    pub fn scale_to_disks(&mut self, disks: u64) {
        let measured = self.disk_count.take().map_or(1, |count| count.value);
        if measured == disks {
            return;
        }
        let of_disks = [
            self.disk_bytes_per_s.as_mut(),
            self.disk_read_bytes_per_s.as_mut(),
            (self.stored_bytes_per_s_max.as_mut()).filter(|_| self.is_limited_by_disk),
        ];
        let mut is_scaled = false;
        for rate in of_disks.into_iter().flatten() {
            rate.value = (rate.value.saturating_mul(disks) / measured).max(1);
            is_scaled = true;
        }
        if is_scaled {
            self.warnings.push(format!(
                "The measured broker had {}. The plan assumes {} of that kind, and no limit on their sum.",
                counted(measured, "disk"),
                count(disks)
            ));
        }
    }
}
