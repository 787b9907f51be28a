//! One broker's resources, and its unit costs: the CPU time per byte, request and partition.

use serde::Serialize;

use crate::cpu::{CPU_UNITS_PER_CORE, UnitCosts};
use crate::offer::Offer;
use crate::resource::Resource;
use crate::source::{Source, Sourced};

#[derive(Clone, Debug, Serialize)]
pub struct BrokerCapacity {
    /// The number of identical disks, each with one log directory. The disk rates and the disk size below are totals over all disks.
    pub disk_count: Sourced<u64>,
    /// The sequential write rate.
    pub disk_bytes_per_s: Sourced<u64>,
    /// A separate limit for disk reads. None: reads share `disk_bytes_per_s` with writes.
    pub disk_read_bytes_per_s: Option<Sourced<u64>>,
    /// None: unlimited.
    pub disk_iops: Option<Sourced<u64>>,
    /// The disk space. None: unknown, so it limits nothing.
    pub disk_bytes: Option<Sourced<u64>>,
    /// The highest rate at which a benchmarked broker stored data, as leader and follower together.
    pub stored_bytes_per_s_max: Option<Sourced<u64>>,
    /// The broker's CPU use at `stored_bytes_per_s_max`, in thousandths of a core. Set only if CPU was what limited that rate.
    pub saturated_millicores: Option<u64>,
    /// The bandwidth in each direction. The link is full duplex.
    pub nic_bytes_per_s: Sourced<u64>,
    pub cores: Sourced<u64>,
    /// A container's CPU limit, in thousandths of a core.
    pub cpu_quota_millicores: Option<Sourced<u64>>,
    pub memory_bytes: Sourced<u64>,
    /// The limit of replicas per broker, counting leaders and followers.
    pub partitions_max: Sourced<u64>,
    /// The memory per replica.
    pub partition_memory_bytes: Sourced<u64>,
    /// `log.ack.buffer.bytes`: the size of each shard's ack buffer, a page-cache file that holds small batches until they are written to their
    /// segments. None: the broker's default.
    pub ack_buffer_bytes: Option<Sourced<u64>>,
    /// The write amplification: the bytes that a replica writes to disk per MB of compressed payload. If the model derives it, it depends on
    /// the cluster's size, and this is the value for the chosen cluster.
    pub written_bytes_per_mb: Sourced<u64>,
    /// How many bytes a partition had buffered for each disk write when `written_bytes_per_mb` was measured. That measurement holds only for
    /// loads whose writes are about as large, or large enough to bypass the journal (the shard's write-ahead log).
    #[serde(skip)]
    pub measured_gather_bytes: u64,
    /// The bytes sent to one follower per MB of compressed payload.
    pub wire_bytes_per_mb: Sourced<u64>,
    pub cost: UnitCosts,
    /// The prices of a machine type from a list. The disk amounts that it sells by the unit are
    /// upper bounds until a plan has sized them.
    #[serde(skip)]
    pub offer: Option<Offer>,
}

impl BrokerCapacity {
    /// The CPU quota, if it is lower than the core count and so is the effective limit.
    fn binding_quota(&self) -> Option<&Sourced<u64>> {
        let quota = self.cpu_quota_millicores.as_ref();
        quota.filter(|quota| quota.value < self.cores.value * 1000)
    }

    pub(crate) fn cpu_units(&self) -> u128 {
        let millicores = self
            .binding_quota()
            .map_or(self.cores.value * 1000, |quota| quota.value);
        u128::from(millicores) * CPU_UNITS_PER_CORE / 1000
    }

    /// The highest rate at which an empty replacement broker can copy its replicas from the other brokers, if its disks are fast enough.
    pub(crate) fn rebuild_bytes_per_s_max(&self) -> u64 {
        let (nic, stored) = (self.nic_bytes_per_s.value, &self.stored_bytes_per_s_max);
        stored.as_ref().map_or(nic, |stored| stored.value.min(nic))
    }

    /// The source of the broker's amount of `resource`, such as a flag, a report or a default.
    pub fn source_of(&self, resource: Resource) -> Option<&Source> {
        let amount = match resource {
            Resource::DiskBandwidth => &self.disk_bytes_per_s,
            Resource::DiskSpace => self.disk_bytes.as_ref()?,
            Resource::NetworkIn | Resource::NetworkOut => &self.nic_bytes_per_s,
            Resource::Cpu => self.binding_quota().unwrap_or(&self.cores),
            Resource::Partitions => &self.partitions_max,
            Resource::Memory => &self.memory_bytes,
            Resource::DiskReads => self.disk_read_bytes_per_s.as_ref()?,
            Resource::DiskIops => self.disk_iops.as_ref()?,
            Resource::BrokerThroughput => self.stored_bytes_per_s_max.as_ref()?,
            Resource::ReplicationFactor | Resource::RebuildTime => return None,
        };
        Some(&amount.source)
    }
}
