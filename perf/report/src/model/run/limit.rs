//! What limited the rate of a load step, and how much of each resource it used.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::notation::percent;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LimitKind {
    Offer,
    Generator,
    /// The producers had too few requests or bytes in flight.
    InFlight,
    /// Other processes took CPU time or disk bandwidth. Includes CPU steal by the hypervisor.
    OtherProcesses,
    /// The brokers and the load generator competed for the cores of one machine.
    SharedCores,
    /// Several brokers competed for one disk.
    SharedDisk,
    /// The broker saturated its cores, its busiest thread or its cgroup CPU quota.
    BrokerCpu,
    Disk,
    /// The disk always had work. A device that serves requests in parallel may still take far more.
    DiskBusy,
    /// Requests queued in the broker for something other than CPU, and the disk was not measured.
    BrokerQueue,
    /// The load generator's network interface, or the path to a broker, was saturated.
    Network,
    Quota,
    /// The followers or the consumers fell behind, although no measured resource was saturated.
    Replication,
    Consumers,
    /// The rate dropped during the step, although no measured resource was saturated.
    Burst,
    Failures,
    Unknown,
}

impl LimitKind {
    /// The name to print after the words "limited by".
    pub fn name(self) -> &'static str {
        match self {
            Self::Offer => "the offered rate",
            Self::Generator => "the load generator",
            Self::InFlight => "too little data in flight",
            Self::OtherProcesses => "other work on the machine",
            Self::SharedCores => "the CPU that brokers and load generator share",
            Self::SharedDisk => "the disk that the brokers share",
            Self::BrokerCpu => "the broker's CPU",
            Self::Disk => "the broker's disk",
            Self::DiskBusy => "waits for a busy disk, which may take more",
            Self::BrokerQueue => "the broker, probably its disk",
            Self::Network => "the network",
            Self::Quota => "a client quota",
            Self::Replication => "replication",
            Self::Consumers => "the consumers",
            Self::Burst => "a burst that ended",
            Self::Failures => "errors or stalls",
            Self::Unknown => "an unknown cause",
        }
    }

    /// Advice on how to get a run that saturates the broker. None if this kind of limit means that the broker was saturated.
    fn advice(self) -> Option<&'static str> {
        Some(match self {
            Self::BrokerCpu | Self::Disk | Self::BrokerQueue | Self::Replication | Self::Burst => {
                return None;
            }
            Self::Offer => "use --rate max",
            Self::DiskBusy => {
                "offer more load until the rate stops rising (--saturate, or more --producers)"
            }
            Self::Generator => "add --producers, --consumers or --workers",
            Self::InFlight => "raise --in-flight, --producers or --batch-bytes",
            Self::OtherProcesses => "repeat the run on an idle machine",
            Self::SharedCores => "give each broker and the load generator cores of their own",
            Self::SharedDisk => "give each broker a disk of its own",
            Self::Network => "generate the load on more machines with --workers",
            Self::Quota => {
                "raise the quota of the client id (corelog-perf by default), or of its user"
            }
            Self::Consumers => "add --consumers, or raise --fetch-bytes",
            Self::Failures => "fix their cause and repeat the run",
            Self::Unknown => "add --producers and see whether the rate rises",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Limit {
    pub kind: LimitKind,
    saturates_broker: bool,
    /// The measurements that identified this limit, as a phrase for the report.
    pub evidence: String,
    /// Every resource that was measured, saturated or not.
    pub usage: Vec<Usage>,
}

impl Limit {
    pub fn new(kind: LimitKind, evidence: String, usage: Vec<Usage>) -> Self {
        Self {
            kind,
            saturates_broker: kind.advice().is_none(),
            evidence,
            usage,
        }
    }

    /// Whether the rate is the most that the broker can do with its own CPU and disk. Otherwise the rate is only a lower bound.
    pub fn saturates_broker(&self) -> bool {
        self.saturates_broker
    }

    /// A sentence that says whether the broker was saturated and, if not, how to saturate it.
    pub fn conclusion(&self) -> String {
        match (self.kind, self.kind.advice()) {
            (_, None) => "The broker was saturated.".to_owned(),
            (LimitKind::Unknown | LimitKind::DiskBusy, Some(advice)) => {
                format!("The broker may be able to do more: {advice}.")
            }
            (_, Some(advice)) => format!("This is not the broker's limit: {advice}."),
        }
    }

    /// Lists the utilization of each resource, such as `broker's cores 40 %, disk bandwidth 95 %`.
    pub fn usage_line(&self) -> String {
        let part = |used: &Usage| format!("{} {}", used.resource.name(), percent(used.share));
        self.usage.iter().map(part).collect::<Vec<_>>().join(", ")
    }
}

/// Formats the limit and its evidence, to print after the words "limited by".
impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.name(), self.evidence)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    BrokerQuota,
    BrokerCores,
    BrokerThread,
    DiskThrottle,
    DiskBandwidth,
    DiskTime,
    Network,
    GeneratorThread,
    MachineCpu,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Self::BrokerQuota => "broker's CPU quota",
            Self::BrokerCores => "broker's cores",
            Self::BrokerThread => "busiest broker thread",
            Self::DiskThrottle => "volume throttle",
            Self::DiskBandwidth => "disk bandwidth",
            Self::DiskTime => "disk busy time",
            Self::Network => "network",
            Self::GeneratorThread => "busiest generator thread",
            Self::MachineCpu => "all cores",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Usage {
    pub resource: Resource,
    /// The utilization, where 1 is 100 %. It can exceed 1 if the capacity comes from a benchmark that the broker outperformed.
    pub share: f64,
    /// The measurement, as a phrase for the report.
    pub evidence: String,
}
