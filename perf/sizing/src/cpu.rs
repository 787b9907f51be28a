//! The CPU time that a load needs: the unit costs (per byte, request and partition), and the formula that adds them up.

use corelog_perf_engine::kafka::compression::Compression;
use serde::Serialize;

use crate::cpu_curve::CpuCurve;
use crate::defaults::LEAD_NS_PER_GB;
use crate::demand::Demand;
use crate::groups::Groups;
use crate::replication_cost::decompression_cost;
use crate::source::{Source, Sourced};

/// A broker's CPU time per unit of work, in nanoseconds.
#[derive(Clone, Debug, Serialize)]
pub struct UnitCosts {
    /// The leader's cost to receive data from a producer and write it. It is per GB before compression, because the leader decompresses
    /// each batch to validate it. All other per-GB costs are after compression.
    pub lead_ns_per_gb: Sourced<u64>,
    /// The leader's cost to serve a consumer that keeps up.
    pub fetch_ns_per_gb: Sourced<u64>,
    /// The leader's cost to send data to one follower.
    pub send_ns_per_gb: Sourced<u64>,
    /// A follower's cost to receive and write data.
    pub follow_ns_per_gb: Sourced<u64>,
    /// The leader's cost to serve a lagging consumer from disk.
    pub cold_ns_per_gb: Sourced<u64>,
    /// The extra cost of TLS per GB received or sent, on client and peer connections. None without TLS, or if the other costs include it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_ns_per_gb: Option<Sourced<u64>>,
    /// The cost per Produce request, in addition to its bytes.
    pub request_ns: Sourced<u64>,
    /// The cost to deliver one Produce request's data to a consumer that keeps up, in addition to its bytes.
    pub fetch_request_ns: Sourced<u64>,
    /// The cost per replica and second, even if the replica is idle.
    pub partition_ns_per_s: Sourced<u64>,
    /// Multiplies the default costs of the fan-out. 0 if the costs per byte include the fan-out.
    pub fan_out_factor: Sourced<f64>,
    /// How actual CPU use at low rates deviates from what the costs above predict. None: CPU use is proportional to the load.
    pub curve: Option<Sourced<CpuCurve>>,
}

/// One CPU core, in this crate's unit of CPU use. That unit is a rate in bytes/s times a cost in ns/GB, so the product needs no rounding.
/// One core is 10^9 ns/s times 10^9 bytes/GB.
pub const CPU_UNITS_PER_CORE: u128 = CPU_UNITS_PER_NS_PER_S * 1_000_000_000;
pub(crate) const CPU_UNITS_PER_NS_PER_S: u128 = 1_000_000_000;

/// These methods return the CPU use at the load's peak rate. Divide a result by `CPU_UNITS_PER_CORE` to get cores.
impl UnitCosts {
    pub fn curve(&self) -> CpuCurve {
        self.curve
            .as_ref()
            .map_or(CpuCurve::PROPORTIONAL, |curve| curve.value)
    }

    /// The CPU use for leading all partitions. It assumes that a consumer that keeps up fetches once for each Produce request.
    pub fn leader_cpu(&self, demand: &Demand) -> u128 {
        let followers = demand.followers();
        let keeping_up = demand.reader_groups.value - demand.cold_reader_groups.value;
        // Count an upload to tiered storage as one more consumer that reads from disk: it is assumed to cost the same.
        let cold = demand.cold_reader_groups.value + demand.upload_count();
        let ns_per_gb = followers.times(ns(&self.send_ns_per_gb))
            + keeping_up.times(ns(&self.fetch_ns_per_gb))
            + cold.times(ns(&self.cold_ns_per_gb))
            + (Groups::ONE + followers).times(self.tls_ns())
            + (keeping_up + cold).times(self.tls_ns());
        let request_ns = ns(&self.request_ns) + keeping_up.times(ns(&self.fetch_request_ns));
        let receiving =
            u128::from(demand.peak_uncompressed_bytes_per_s()) * ns(&self.lead_ns_per_gb);
        self.cpu(demand, ns_per_gb, request_ns)
            .saturating_add(receiving)
    }

    /// The CPU use for running one follower replica of every partition.
    pub fn follower_cpu(&self, demand: &Demand) -> u128 {
        self.cpu(demand, ns(&self.follow_ns_per_gb) + self.tls_ns(), 0)
    }

    fn tls_ns(&self) -> u128 {
        self.tls_ns_per_gb.as_ref().map_or(0, ns)
    }

    fn cpu(&self, demand: &Demand, ns_per_gb: u128, request_ns: u128) -> u128 {
        let requests_ns_per_s = u128::from(demand.peak_requests_per_s()) * request_ns;
        let partitions_ns_per_s =
            u128::from(demand.partitions.value) * ns(&self.partition_ns_per_s);
        let rest = (requests_ns_per_s + partitions_ns_per_s).saturating_mul(CPU_UNITS_PER_NS_PER_S);
        (u128::from(demand.peak_bytes_per_s()) * ns_per_gb).saturating_add(rest)
    }
}

fn ns(cost: &Sourced<u64>) -> u128 {
    u128::from(cost.value)
}

/// The load's `c_lead`, given that of uncompressed batches. A leader stores fewer bytes, but
/// decompresses each batch to validate it. An unknown codec counts as zstd.
pub fn with_decompression(lead_ns_per_gb: u64, demand: &Demand) -> u64 {
    let ratio = &demand.compression_ratio;
    let decompression = match &demand.topics {
        Some(mix) if ratio.source == Source::Capture => mix.decompression_cost,
        _ if ratio.value > 1.0 => decompression_cost(Compression::Zstd),
        _ => 0.0,
    };
    let sum = lead_ns_per_gb as f64 / ratio.value + LEAD_NS_PER_GB as f64 * decompression;
    lead_ns_per_gb.max(sum.round() as u64)
}
