//! The faults that make a registered broker unfit for replicas. The archived layout is part of the file format: see `MetadataRecord`.

/// A broker with a fault gets new replicas only if there are too few healthy brokers for a partition. Self-healing counts it as down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum BrokerFault {
    /// The broker is fenced, but still runs. It remains the leader of the partitions of which it has the only replica.
    DiskHangs,
    /// An I/O error has taken the directory of the metadata log offline, or all log directories.
    DiskOffline,
    /// The broker crashes soon after each start. Unlike the other faults, this one is not cleared when the broker registers again.
    CrashLoop,
}

impl BrokerFault {
    pub fn name(self) -> &'static str {
        match self {
            Self::DiskHangs => "disk_hangs",
            Self::DiskOffline => "disk_offline",
            Self::CrashLoop => "crash_loop",
        }
    }
}
