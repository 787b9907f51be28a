//! The health types as release 0.1.2 published them in the Rust API. `Cluster::cluster_state` returns them to programs.
//!
//! A program may build, destructure and exhaustively match these types, so they must not change. They have no problem kind for a leader that is
//! read-only after a crash (see `verification.rs`), so its partition counts as under-replicated or below its min ISR. New code uses the types
//! of the parent module.

pub mod detailed;

use std::collections::BTreeMap;

use serde::Serialize;

use super::{DiskState, Remedy, Verdict};
use corelog_base::model::NodeId;

/// A cluster as one node sees it.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// `None`: the node is not in contact with an active controller, so all other fields may be out of date.
    pub controller: Option<NodeId>,
    /// The registered brokers. True for those that are not fenced.
    pub brokers: BTreeMap<NodeId, bool>,
    /// The voters. True for those that are in contact with the active controller.
    pub voters: BTreeMap<NodeId, bool>,
    pub topics: Vec<TopicState>,
}

#[derive(Clone, Debug)]
pub struct TopicState {
    pub name: String,
    pub partitions: Vec<PartitionState>,
}

#[derive(Clone, Debug)]
pub struct PartitionState {
    pub index: i32,
    pub leader: Option<NodeId>,
    /// The partition's replicas, except those that a reassignment is adding.
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// The `min.insync.replicas` in force, which is at most the number of replicas.
    pub min_isr: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    NoController,
    Offline,
    UnderMinIsr,
    UnderReplicated,
    BrokersDown,
    VotersDown,
    DiskUnwritable,
    DiskNearlyFull,
    // The following kinds describe what stopping a node would cause.
    QuorumLoss,
    SingleReplica,
    LastInSyncReplica,
    AtMinIsr,
}

#[derive(Clone, Debug, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    pub summary: String,
    /// The nodes that are down or out of sync.
    pub nodes: Vec<i32>,
    pub partitions: Vec<AffectedPartition>,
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
}

#[derive(Clone, Debug, Serialize)]
pub struct HealthReport {
    pub verdict: Verdict,
    pub controller: Option<i32>,
    pub broker_count: usize,
    pub serving_broker_count: usize,
    pub topic_count: usize,
    pub partition_count: usize,
    /// The problems, the most severe first. A partition appears only under its most severe problem.
    pub problems: Vec<Problem>,
}

#[derive(Clone, Debug, Serialize)]
pub struct StopReport {
    pub node: i32,
    pub can_stop: bool,
    /// The problems that stopping the node would cause, including those of the kinds that the caller has allowed.
    pub problems: Vec<Problem>,
}

pub fn assess(cluster: &ClusterState) -> HealthReport {
    detailed::assess(&cluster.clone().into()).into()
}

/// Whether `node` can be stopped, if no other node stops at the same time. Problems of the `allowed` kinds are listed but do not prevent the stop.
pub fn can_stop(cluster: &ClusterState, node: NodeId, allowed: &[ProblemKind]) -> StopReport {
    let allowed: Vec<_> = allowed.iter().copied().map(Into::into).collect();
    detailed::can_stop(&cluster.clone().into(), node, &allowed).into()
}

impl PartitionState {
    /// The most severe problem of the partition.
    pub fn problem(&self) -> Option<ProblemKind> {
        let partition = detailed::PartitionState::from(self.clone());
        partition.problem().map(Into::into)
    }
}

impl ProblemKind {
    /// Parses the name of a problem kind that an operator may accept when stopping a node.
    pub fn parse_allowed(name: &str) -> Result<Self, String> {
        detailed::ProblemKind::parse_allowed(name).map(Into::into)
    }
}

impl HealthReport {
    /// Adds disk problems to the report. An unwritable disk degrades the cluster. A nearly full disk is only a warning and leaves
    /// the verdict unchanged.
    pub fn add_disks(&mut self, disks: &BTreeMap<NodeId, DiskState>) {
        let mut report = detailed::HealthReport::from(self.clone());
        report.add_disks(disks);
        *self = report.into();
    }
}

/// Implements conversions between a struct of this file and the struct of the same name in `detailed`. `list FIELD` names a field that is
/// converted item by item. `added FIELD` names a field that exists only in `detailed`, and gets its default value.
macro_rules! convert {
    ($name:ident { $($field:ident),* } $(list $list:ident)? $(added $added:ident)?) => {
        impl From<detailed::$name> for $name {
            fn from(from: detailed::$name) -> Self {
                Self {
                    $($field: from.$field.into(),)*
                    $($list: from.$list.into_iter().map(Into::into).collect(),)?
                }
            }
        }

        impl From<$name> for detailed::$name {
            fn from(from: $name) -> Self {
                Self {
                    $($field: from.$field.into(),)*
                    $($list: from.$list.into_iter().map(Into::into).collect(),)?
                    $($added: Default::default(),)?
                }
            }
        }
    };
}

convert!(ClusterState { controller, brokers, voters } list topics);
convert!(TopicState { name } list partitions);
convert!(PartitionState { index, leader, replicas, isr, min_isr } added awaited);
convert!(Problem { kind, summary, nodes, remedies } list partitions);
convert!(AffectedPartition { topic, partition, leader, replicas, in_sync, min_in_sync } added awaited);
convert!(HealthReport { verdict, controller, broker_count, serving_broker_count, topic_count, partition_count } list problems);
convert!(StopReport { node, can_stop } list problems);

macro_rules! convert_kinds {
    ($($kind:ident),*) => {
        impl From<detailed::ProblemKind> for ProblemKind {
            fn from(kind: detailed::ProblemKind) -> Self {
                match kind {
                    $(detailed::ProblemKind::$kind => Self::$kind,)*
                    detailed::ProblemKind::UnverifiedLeader => Self::UnderMinIsr,
                    detailed::ProblemKind::UploadsStalled => Self::DiskNearlyFull,
                }
            }
        }

        impl From<ProblemKind> for detailed::ProblemKind {
            fn from(kind: ProblemKind) -> Self {
                match kind {
                    $(ProblemKind::$kind => Self::$kind,)*
                }
            }
        }
    };
}

convert_kinds! {
    NoController, Offline, UnderMinIsr, UnderReplicated, BrokersDown, VotersDown, DiskUnwritable, DiskNearlyFull,
    QuorumLoss, SingleReplica, LastInSyncReplica, AtMinIsr
}
