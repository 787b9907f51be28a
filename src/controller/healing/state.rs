//! The current activity of self-healing, or the reason why it has stopped.

use std::fmt;

use corelog_base::model::NodeId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HealingState {
    /// Self-healing is disabled, or this node is not the active controller.
    #[default]
    Off,
    Idle,
    /// A broker that has replicas is down, or some of its replicas are offline, but not yet for `self.healing.delay.ms`.
    Waiting(NodeId),
    /// The replicas of this lost broker, or this broker's offline replicas, are being replaced.
    Repairing(NodeId),
    /// Replicas are being moved to this new broker.
    Spreading(NodeId),
    Stopped(Stop),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    TooManyBrokersDown(usize),
    TooFewBrokers,
    DiskFull,
    NoDiskReport(NodeId),
    NoLeader,
}

impl HealingState {
    /// The values of the metric's `state` label.
    pub const NAMES: [&str; 10] = [
        "off",
        "idle",
        "waiting",
        "repairing",
        "spreading",
        "stopped_too_many_brokers_down",
        "stopped_too_few_brokers",
        "stopped_disk_full",
        "stopped_no_disk_report",
        "stopped_no_leader",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[match self {
            Self::Off => 0,
            Self::Idle => 1,
            Self::Waiting(_) => 2,
            Self::Repairing(_) => 3,
            Self::Spreading(_) => 4,
            Self::Stopped(Stop::TooManyBrokersDown(_)) => 5,
            Self::Stopped(Stop::TooFewBrokers) => 6,
            Self::Stopped(Stop::DiskFull) => 7,
            Self::Stopped(Stop::NoDiskReport(_)) => 8,
            Self::Stopped(Stop::NoLeader) => 9,
        }]
    }

    pub(super) fn log(self) {
        match self {
            Self::Off => tracing::info!("self-healing is off"),
            Self::Idle => tracing::info!("self-healing has nothing to do"),
            Self::Waiting(node) => tracing::info!(
                "self-healing will replace the replicas of broker {node} if it stays down for self.healing.delay.ms, or those of them that stay offline"
            ),
            Self::Repairing(node) => {
                tracing::warn!(
                    "self-healing is replacing the replicas of broker {node} that are down or offline"
                )
            }
            Self::Spreading(node) => {
                tracing::info!("self-healing is moving replicas to broker {node}")
            }
            Self::Stopped(reason) => tracing::warn!("self-healing has stopped: {reason}"),
        }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooManyBrokersDown(count) => write!(
                f,
                "{count} brokers with replicas are down, which is more than self.healing.down.brokers.max; start them, or run \
                 `corelog cluster drain`"
            ),
            Self::TooFewBrokers => f.write_str(
                "too few brokers are running for the replication factor; add a broker",
            ),
            Self::DiskFull => f.write_str(
                "the next move would fill a disk beyond self.healing.disk.usage.max; free space, or add a broker",
            ),
            Self::NoDiskReport(node) => write!(f, "broker {node} does not report its disk usage"),
            Self::NoLeader => f.write_str(
                "the remaining partitions have no leader to copy from; start one of their brokers",
            ),
        }
    }
}
