//! One broker's resources, and the unit costs of the load.

use serde::Serialize;

use crate::cpu::{CPU_UNITS_PER_CORE, UnitCosts};
use crate::resource::Resource;
use crate::source::{Source, Sourced};

#[derive(Clone, Debug, Serialize)]
pub struct BrokerCapacity {
    /// Equal disks with one log directory each. The rates and the size below are those of all together.
    pub disk_count: Sourced<u64>,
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
    /// The thousandths of a core that it used then, if its CPU was the limit.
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
    /// `log.ack.buffer.bytes`, of each shard. None: the broker's default.
    pub ack_buffer_bytes: Option<Sourced<u64>>,
    /// What a replica writes for each MB of compressed payload. A derived value depends on the cluster, and is that of the chosen one.
    pub written_bytes_per_mb: Sourced<u64>,
    /// A measured factor holds only for partitions that gather this much in the ack buffer, or enough to bypass the journal.
    #[serde(skip)]
    pub measured_gather_bytes: u64,
    /// The bytes sent to a follower per MB.
    pub wire_bytes_per_mb: Sourced<u64>,
    pub cost: UnitCosts,
}

impl BrokerCapacity {
    /// None unless the quota is below the cores.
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

    /// The most that a broker can copy from others, if its disks are fast enough.
    pub(crate) fn rebuild_bytes_per_s_max(&self) -> u64 {
        let (nic, stored) = (self.nic_bytes_per_s.value, &self.stored_bytes_per_s_max);
        stored.as_ref().map_or(nic, |stored| stored.value.min(nic))
    }

    /// Where the amount of `resource` comes from.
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
            Resource::ReplicationFactor => return None,
        };
        Some(&amount.source)
    }
}
