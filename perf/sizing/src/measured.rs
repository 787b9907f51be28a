//! What benchmarks have measured about a broker.

use crate::cpu_curve::CpuCurve;
use crate::source::Sourced;

/// What was found. Each value is the median of the reports that have it.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    pub disk_bytes_per_s: Option<Sourced<u64>>,
    /// Only if a run shows that reads do not share `disk_bytes_per_s`.
    pub disk_read_bytes_per_s: Option<Sourced<u64>>,
    /// What a saturated broker stored.
    pub stored_bytes_per_s_max: Option<Sourced<u64>>,
    /// The thousandths of a core that it used then, if its CPU was the limit.
    pub saturated_millicores: Option<u64>,
    /// Only if the CPU costs are those of a run.
    pub cpu_curve: Option<Sourced<CpuCurve>>,
    pub cpu_quota_millicores: Option<Sourced<u64>>,
    /// What one broker stored, and the size of the requests, while `lead_ns_per_gb` was measured.
    pub cost_bytes_per_s: Option<u64>,
    pub cost_request_bytes: Option<u64>,
    pub lead_ns_per_gb: Option<Sourced<u64>>,
    pub fetch_ns_per_gb: Option<Sourced<u64>>,
    pub send_ns_per_gb: Option<Sourced<u64>>,
    pub follow_ns_per_gb: Option<Sourced<u64>>,
    pub written_bytes_per_mb: Option<Sourced<u64>>,
    pub wire_bytes_per_mb: Option<Sourced<u64>>,
    pub cold_ns_per_gb: Option<Sourced<u64>>,
    pub tls_ns_per_gb: Option<Sourced<u64>>,
    /// Whether the reports' clients used TLS, so that their costs include it.
    pub includes_tls: bool,
    pub request_ns: Option<Sourced<u64>>,
    pub fetch_request_ns: Option<Sourced<u64>>,
    pub partition_ns_per_s: Option<Sourced<u64>>,
    pub partition_memory_bytes: Option<Sourced<u64>>,
    /// Of the broker's machine.
    pub cores: Option<Sourced<u64>>,
    pub memory_bytes: Option<Sourced<u64>>,
    pub disk_bytes: Option<Sourced<u64>>,
    pub is_remote: bool,
    /// Whether the broker was not Corelog.
    pub is_other_product: bool,
    /// Doubts that can change the count.
    pub warnings: Vec<String>,
    /// What the reports do not tell, and why.
    pub remarks: Vec<String>,
}
