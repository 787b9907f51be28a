//! The resources that can limit a cluster, with their names, flags and units.

use corelog_perf_engine::plural::counted;
use serde::Serialize;

use crate::cpu::CPU_UNITS_PER_CORE;
use crate::notation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    DiskBandwidth,
    DiskSpace,
    NetworkIn,
    NetworkOut,
    Cpu,
    Partitions,
    Memory,
    /// Disk read bandwidth. Used only if reads have a limit separate from that of writes.
    DiskReads,
    DiskIops,
    /// The rate that a saturated broker reached, whatever limited it.
    BrokerThroughput,
    /// The replication factor: each replica of a partition needs a different broker.
    #[serde(rename = "copies")]
    ReplicationFactor,
    /// The deadline for rebuilding a lost broker.
    RebuildTime,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Self::DiskBandwidth => "disk bandwidth",
            Self::DiskSpace => "disk space",
            Self::NetworkIn => "network in",
            Self::NetworkOut => "network out",
            Self::Cpu => "CPU",
            Self::Partitions => "partitions",
            Self::Memory => "memory",
            Self::DiskReads => "disk reads",
            Self::DiskIops => "disk IOPS",
            Self::BrokerThroughput => "broker throughput",
            Self::ReplicationFactor => "replication factor",
            Self::RebuildTime => "rebuild time",
        }
    }

    /// The formula for how much of this resource the whole cluster needs. U is the ingest rate, I that rate after compression, and L the rate of
    /// record batches (I plus their framing). R is the replication factor, F the number of consumer groups (of which C read from disk), Q the
    /// rate of Produce requests, T the retention and P the partition count.
    pub fn formula(self) -> &'static str {
        match self {
            Self::DiskBandwidth => "I*R*write factor, + L*C unless reads have their own limit",
            Self::NetworkIn => "L + I*(R-1)*wire factor",
            Self::DiskSpace => "L*R*T + P*R*segment, L on average",
            Self::NetworkOut => "L*F + I*(R-1)*wire factor",
            Self::Cpu => {
                "U*c_lead + I*((R-1)*(c_send + c_follow) + F*c_fetch) + Q*(c_request + F*c_fetch_request) + P*R*c_partition + fan-out"
            }
            Self::Partitions => "P*R",
            Self::Memory => "P*R*bytes + L*R*cached",
            Self::DiskReads => "L*C",
            Self::DiskIops => "R*(writes + syncs) + L*C/256 KiB",
            Self::BrokerThroughput => "I*R",
            Self::ReplicationFactor => "R",
            Self::RebuildTime => "a broker's bytes / (catch-up rate - its new writes)",
        }
    }

    /// The command-line flag that sets a broker's amount of this resource.
    pub fn flag(self) -> &'static str {
        match self {
            Self::DiskBandwidth => "--disk-rate",
            Self::DiskSpace => "--disk-space",
            Self::NetworkIn | Self::NetworkOut => "--nic",
            Self::Cpu => "--cores",
            Self::Partitions => "--partitions-per-broker",
            Self::Memory => "--memory",
            Self::DiskReads => "--disk-read-rate",
            Self::DiskIops => "--disk-iops",
            Self::BrokerThroughput => "--broker-rate",
            Self::ReplicationFactor => "--replication-factor",
            Self::RebuildTime => "--rebuild-within",
        }
    }

    /// Whether the resource is divided among a broker's disks, so that a replica can use only the part of its own disk.
    pub fn is_per_disk(self) -> bool {
        matches!(
            self,
            Self::DiskBandwidth | Self::DiskSpace | Self::DiskReads | Self::DiskIops
        )
    }

    /// Whether a longer retention needs more of the resource.
    pub(crate) fn grows_with_retention(self) -> bool {
        matches!(self, Self::DiskSpace | Self::RebuildTime)
    }

    /// Rounds `amount` up and formats it as a value for this resource's command-line flag.
    pub fn flag_value(self, amount: f64) -> String {
        let value = match self {
            Self::Cpu => notation::number(notation::rounded_up(amount / CPU_UNITS_PER_CORE as f64)),
            Self::RebuildTime => notation::time_flag(amount / 1e6, f64::ceil),
            _ => self.amount(notation::rounded_up(amount)),
        };
        value.replace("bytes", "B").replace([' ', ','], "")
    }

    /// Formats an amount in this resource's unit.
    pub fn amount(self, amount: f64) -> String {
        match self {
            Self::DiskBandwidth
            | Self::NetworkIn
            | Self::NetworkOut
            | Self::DiskReads
            | Self::BrokerThroughput => notation::bytes_per_s(amount),
            Self::DiskSpace | Self::Memory => notation::bytes(amount),
            Self::Cpu => counted(notation::number(amount / CPU_UNITS_PER_CORE as f64), "core"),
            Self::Partitions | Self::DiskIops | Self::ReplicationFactor => notation::number(amount),
            Self::RebuildTime => notation::seconds(amount / 1e6),
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Self::DiskBandwidth
            | Self::NetworkIn
            | Self::NetworkOut
            | Self::DiskReads
            | Self::BrokerThroughput => "bytes_per_s",
            Self::DiskSpace | Self::Memory => "bytes",
            Self::Cpu => "cores",
            Self::Partitions => "partition_copies",
            Self::DiskIops => "operations_per_s",
            Self::ReplicationFactor => "brokers",
            Self::RebuildTime => "microseconds",
        }
    }
}
