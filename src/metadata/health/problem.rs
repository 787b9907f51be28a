//! A health problem, with what it affects and how to fix it. The field names and the kinds appear in JSON output, so they must stay compatible.

use std::collections::BTreeSet;

use serde::Serialize;

use super::command;
use super::damage::DamagedRecords;
use super::faults::{self, NodeFault};
use super::replicas::UnavailableReplica;
use super::state::{ClusterState, PartitionState};
use corelog_base::model::{NodeId, counted};

/// Limits the suggested drain commands, so that a report stays short when many brokers are down.
const DRAIN_REMEDIES_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    NoController,
    Offline,
    UnverifiedLeader,
    UnderMinIsr,
    LeaderUnavailable,
    UnderReplicated,
    FollowerUnavailable,
    BrokersDown,
    VotersDown,
    // Only the console reports full and nearly full disks, because the metadata has no disk usage.
    DiskUnwritable,
    DiskNearlyFull,
    StoreUnusable,
    StoreConflict,
    StoreReadOnly,
    UploadsStalled,
    DamagedRecords,
    UnknownLogs,
    WrongClock,
    AuthorizerMismatch,
    // The following kinds describe what stopping a node would cause.
    QuorumLoss,
    SingleReplica,
    LastInSyncReplica,
    AtMinIsr,
}

impl ProblemKind {
    /// Parses the name of a problem kind that an operator may accept when stopping a node.
    pub fn parse_allowed(name: &str) -> Result<Self, String> {
        match name {
            "quorum_loss" => Ok(Self::QuorumLoss),
            "single_replica" => Ok(Self::SingleReplica),
            "last_in_sync_replica" => Ok(Self::LastInSyncReplica),
            "at_min_isr" => Ok(Self::AtMinIsr),
            _ => Err(
                "expected single_replica, last_in_sync_replica, at_min_isr or quorum_loss"
                    .to_owned(),
            ),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    pub summary: String,
    /// The nodes that are down or out of sync.
    pub nodes: Vec<i32>,
    pub partitions: Vec<AffectedPartition>,
    /// Only the kind `DamagedRecords` has ranges.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<DamagedRecords>,
    /// The replicas of `partitions` whose brokers say why they cannot serve requests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<UnavailableReplica>,
    /// Alternative ways to fix the problem, the safest first.
    pub remedies: Vec<Remedy>,
}

#[derive(Clone, Debug, Serialize)]
pub struct AffectedPartition {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub min_in_sync: usize,
    /// The replicas that a read-only leader waits for, because it may have lost records in a crash. It accepts writes once one of them is back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<i32>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Remedy {
    pub description: String,
    pub command: String,
}

impl AffectedPartition {
    pub(super) fn new(topic: &str, state: &PartitionState) -> Self {
        Self {
            topic: topic.to_owned(),
            partition: state.index,
            leader: state.leader.map(|node| node.0),
            replicas: ids(&state.replicas),
            in_sync: ids(&state.isr),
            min_in_sync: state.min_isr,
            awaited: ids(&state.awaited),
        }
    }
}

impl Problem {
    /// Builds a problem about the nodes in `down`, without partitions. Its first remedies bring those nodes back.
    pub(super) fn of_nodes(
        kind: ProblemKind,
        summary: String,
        down: &[NodeId],
        faults: &[NodeFault],
    ) -> Self {
        Self {
            kind,
            summary,
            nodes: ids(down),
            partitions: Vec::new(),
            ranges: Vec::new(),
            replicas: Vec::new(),
            remedies: Remedy::bring_back(down, faults),
        }
    }

    /// Builds a problem that affects `partitions`. Its first remedies bring back the missing replicas.
    pub(super) fn of_partitions(
        kind: ProblemKind,
        summary: String,
        partitions: Vec<AffectedPartition>,
        cluster: &ClusterState,
        faults: &[NodeFault],
    ) -> Self {
        let mut missing = BTreeSet::new();
        let mut catching_up = BTreeSet::new();
        for partition in &partitions {
            for node in partition.replicas.iter().copied().map(NodeId) {
                let is_out_of_sync = !partition.in_sync.contains(&node.0);
                // Count a broker with a failed disk as missing even if it is not fenced, because it cannot catch up.
                let has_failed = (faults::runs_with_failed_disk(node, faults)
                    || faults::has_offline_log_dir(node, faults))
                    && (is_out_of_sync || partition.leader.is_none());
                if !cluster.is_serving(node) || has_failed {
                    missing.insert(node);
                } else if is_out_of_sync && partition.leader.is_some() {
                    catching_up.insert(node);
                }
            }
        }
        let mut remedies = Remedy::bring_back(&Vec::from_iter(missing.iter().copied()), faults);
        if !catching_up.is_empty() {
            let brokers = named("broker", &catching_up);
            remedies.push(Remedy::new(
                format!("wait for {brokers} to catch up; if nothing changes, read the log there"),
                "corelog cluster health --wait",
            ));
        }
        // Suggest draining a broker only if the partitions have leaders, because a reassignment copies from the leader.
        if kind != ProblemKind::Offline {
            let lost = (missing.iter()).filter(|node| !faults::has_offline_log_dir(**node, faults));
            let lost = lost.take(DRAIN_REMEDIES_MAX);
            remedies.extend(lost.map(|node| Remedy::drain(*node, cluster)));
        }
        Self {
            kind,
            summary,
            nodes: ids(missing.union(&catching_up)),
            partitions,
            ranges: Vec::new(),
            replicas: Vec::new(),
            remedies,
        }
    }

    /// Builds the problem of partitions with an unverified leader: one that may have lost records in a crash, and accepts no writes until a
    /// second replica is back. `partitions` must not be empty.
    pub(super) fn unverified_leaders(
        partitions: Vec<AffectedPartition>,
        cluster: &ClusterState,
        faults: &[NodeFault],
    ) -> Self {
        let awaited = partitions.iter().flat_map(|partition| &partition.awaited);
        let awaited: BTreeSet<_> = awaited.copied().map(NodeId).collect();
        let summary = format!(
            "{} read-only after an unclean stop: the leader waits to compare its log with a second replica, on {}",
            counted(partitions.len(), "partition"),
            named("broker", &awaited)
        );
        let down = Vec::from_iter(
            awaited
                .into_iter()
                .filter(|node| !cluster.is_serving(*node)),
        );
        let end_wait = Remedy::new(
            "if no awaited broker or disk can return, end each partition's wait; records that the leader's disk has lost stay lost",
            command::elect_unclean(&partitions[0].topic, partitions[0].partition),
        );
        Self {
            partitions,
            ..Self::of_nodes(ProblemKind::UnverifiedLeader, summary, &down, faults).with([end_wait])
        }
    }

    pub(super) fn no_controller(cluster: &ClusterState, faults: &[NodeFault]) -> Self {
        let (failed, others): (Vec<NodeId>, Vec<NodeId>) =
            (cluster.voters.keys()).partition(|node| faults::runs_with_failed_disk(**node, faults));
        let voters = match others.len() {
            0 => String::new(),
            _ => format!(" ({})", named("node", &others)),
        };
        let start = (failed.is_empty() || others.len() > failed.len()).then(|| {
            Remedy::new(
                format!("start or reconnect a majority of the voters{voters}"),
                START_COMMAND,
            )
        });
        let summary = "no active controller is reachable, so leaders cannot change and the state of the partitions is unknown";
        Self::of_nodes(
            ProblemKind::NoController,
            summary.to_owned(),
            &failed,
            faults,
        )
        .with(start)
    }

    pub(super) fn with(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        self.remedies.extend(remedies);
        self
    }
}

// `advise_kubectl` replaces each of these commands in a pod.
pub(super) const START_COMMAND: &str = "systemctl start corelog";
pub(super) const RESTART_COMMAND: &str = "systemctl restart corelog";
pub(super) const STOP_COMMAND: &str = "systemctl stop corelog";
pub(super) const STORE_LOG_COMMAND: &str = "journalctl --unit corelog --grep remote";

impl Remedy {
    pub(super) fn new(description: impl Into<String>, command: impl Into<String>) -> Self {
        Self {
            description: description.into(),
            command: command.into(),
        }
    }

    /// Suggests `corelog cluster drain` for the broker `lost`. If one of its partitions has more replicas than there are unfenced brokers, the
    /// drain would be rejected, so the advice is to add a broker first.
    fn drain(lost: NodeId, cluster: &ClusterState) -> Self {
        let serving = cluster.brokers.values().filter(|is_up| **is_up).count();
        let lacks_brokers = cluster.partitions().any(|(_, partition)| {
            partition.replicas.len() > serving && partition.replicas.contains(&lost)
        });
        let action = if lacks_brokers {
            "first add a broker, then move the replicas there"
        } else {
            "move its replicas to other brokers"
        };
        Self::new(
            format!("if broker {lost} is lost, {action}"),
            format!("corelog cluster drain {lost} --yes"),
        )
    }

    /// Suggests how to bring `nodes` back: repair their failed disks, and start the stopped nodes. A node that runs with a failed
    /// disk needs no start.
    fn bring_back(nodes: &[NodeId], faults: &[NodeFault]) -> Vec<Self> {
        let mut stopped = nodes.to_vec();
        stopped.retain(|node| !faults::runs_with_failed_disk(*node, faults));
        stopped.retain(|node| !faults::has_offline_log_dir(*node, faults));
        let mut remedies = faults::disk_remedies(nodes, faults);
        remedies.extend(Self::start(&stopped));
        remedies
    }

    fn start(nodes: &[NodeId]) -> Option<Self> {
        let place = match nodes.len() {
            0 => return None,
            1 => "its machine",
            _ => "their machines",
        };
        let description = format!("start {} on {place}", named("node", nodes));
        Some(Self::new(description, START_COMMAND))
    }
}

fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<i32> {
    nodes.into_iter().map(|node| node.0).collect()
}

/// Formats a list of nodes, for example as `broker 1` or `brokers 1, 2`.
pub(super) fn named<'a>(noun: &str, nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids: Vec<_> = nodes.into_iter().map(NodeId::to_string).collect();
    let plural = if ids.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", ids.join(", "))
}
