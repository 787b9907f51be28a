//! What one broker gives, and what the load costs it.

use serde::Serialize;

use super::constraint::Resource;
use super::demand::Demand;
use super::source::{Source, Sourced};

#[derive(Clone, Debug, Serialize)]
pub struct BrokerCapacity {
    /// Sequential writes.
    pub disk_bytes_per_s: Sourced<u64>,
    /// None: reads share `disk_bytes_per_s`.
    pub disk_read_bytes_per_s: Option<Sourced<u64>>,
    /// None: unlimited.
    pub disk_iops: Option<Sourced<u64>>,
    /// None only if `--brokers` asks for the highest ingest.
    pub disk_bytes: Option<Sourced<u64>>,
    /// The most that a broker was seen to store, as leader and follower together.
    pub stored_bytes_per_s_max: Option<Sourced<u64>>,
    /// One way; a network card does it both ways at once.
    pub nic_bytes_per_s: Sourced<u64>,
    pub cores: Sourced<u64>,
    pub memory_bytes: Sourced<u64>,
    /// Copies of partitions, led and followed.
    pub partitions_max: Sourced<u64>,
    /// What one copy of a partition holds in memory.
    pub partition_memory_bytes: Sourced<u64>,
    /// What a copy writes for each MB taken in.
    pub written_bytes_per_mb: Sourced<u64>,
    /// What goes to a follower for each.
    pub wire_bytes_per_mb: Sourced<u64>,
    pub cost: UnitCosts,
}

impl BrokerCapacity {
    /// Where the amount of `resource` comes from.
    pub fn source_of(&self, resource: Resource) -> Option<&Source> {
        let amount = match resource {
            Resource::DiskBandwidth => &self.disk_bytes_per_s,
            Resource::DiskSpace => self.disk_bytes.as_ref()?,
            Resource::NetworkIn | Resource::NetworkOut => &self.nic_bytes_per_s,
            Resource::Cpu => &self.cores,
            Resource::Partitions => &self.partitions_max,
            Resource::Memory => &self.memory_bytes,
            Resource::DiskReads => self.disk_read_bytes_per_s.as_ref()?,
            Resource::DiskIops => self.disk_iops.as_ref()?,
            Resource::BrokerThroughput => self.stored_bytes_per_s_max.as_ref()?,
            Resource::Copies => return None,
        };
        Some(&amount.source)
    }
}

/// CPU time of a broker in nanoseconds: 10^9 are one CPU-second.
#[derive(Clone, Debug, Serialize)]
pub struct UnitCosts {
    /// A leader takes it from a producer and writes it.
    pub lead_ns_per_gb: Sourced<u64>,
    /// A leader sends it to a consumer that keeps up.
    pub fetch_ns_per_gb: Sourced<u64>,
    /// A leader sends it to one follower.
    pub send_ns_per_gb: Sourced<u64>,
    /// A follower takes it and writes it.
    pub follow_ns_per_gb: Sourced<u64>,
    /// A leader sends it to a consumer that does not keep up, from the disk.
    pub cold_ns_per_gb: Sourced<u64>,
    /// Added for each GB that a broker receives or sends, on client and peer connections. None: no TLS, or it is in the other costs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_ns_per_gb: Option<Sourced<u64>>,
    /// For each Produce request, beside its bytes.
    pub request_ns: Sourced<u64>,
    /// For each Produce request that a consumer that keeps up reads, beside its bytes.
    pub fetch_request_ns: Sourced<u64>,
    /// For each copy of a partition and second, whether it is used or not.
    pub partition_ns_per_s: Sourced<u64>,
}

/// CPU is counted in bytes/s * ns/GB, so that nothing is rounded: a core has 10^9 ns a second, a GB 10^9 bytes.
pub const CPU_UNITS_PER_CORE: u128 = CPU_UNITS_PER_NS_PER_S * 1_000_000_000;
const CPU_UNITS_PER_NS_PER_S: u128 = 1_000_000_000;

/// All results are for the load's peak, in `CPU_UNITS_PER_CORE`.
impl UnitCosts {
    /// CPU of all brokers together.
    pub fn cluster_cpu(&self, demand: &Demand) -> u128 {
        let followers = u128::from(demand.copies.value - 1);
        let following = self.follower_cpu(demand).saturating_mul(followers);
        self.leader_cpu(demand).saturating_add(following)
    }

    /// CPU for leading all partitions. A consumer that keeps up gets new data once per Produce request.
    pub fn leader_cpu(&self, demand: &Demand) -> u128 {
        let followers = u128::from(demand.copies.value - 1);
        let cold = u128::from(demand.cold_reader_groups.value);
        let keeping_up = u128::from(demand.reader_groups.value) - cold;
        // An upload is assumed to cost as much as a consumer that reads from disk.
        let cold = cold + u128::from(demand.upload_count());
        let ns_per_gb = ns(&self.lead_ns_per_gb)
            + followers * ns(&self.send_ns_per_gb)
            + keeping_up * ns(&self.fetch_ns_per_gb)
            + cold * ns(&self.cold_ns_per_gb)
            + (1 + followers + keeping_up + cold) * self.tls_ns();
        let request_ns = ns(&self.request_ns) + keeping_up * ns(&self.fetch_request_ns);
        self.cpu(demand, ns_per_gb, request_ns)
    }

    /// CPU for one follower of every partition.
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
