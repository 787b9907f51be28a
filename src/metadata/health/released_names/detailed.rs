//! The health types of release 0.2.0. They have no problem kinds for the remote store.
//!
//! The conversions are private, because a `From` would add the living types to the released API.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::health::{self, ConnectionFlags, DiskState, NodeFault, Remedy, StalledUploads, Verdict};
pub(super) use crate::health::{AffectedPartition, ClusterState, PartitionState, TopicState};
use corelog_base::model::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    NoController,
    Offline,
    UnverifiedLeader,
    UnderMinIsr,
    UnderReplicated,
    BrokersDown,
    VotersDown,
    // Only the console reports full and nearly full disks, because the metadata has no disk usage.
    DiskUnwritable,
    DiskNearlyFull,
    UploadsStalled,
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
    assess_with_faults(cluster, &[])
}

/// Assesses the cluster's health, including the hung and offline disks in `faults`.
pub fn assess_with_faults(cluster: &ClusterState, faults: &[NodeFault]) -> HealthReport {
    HealthReport::from_living(health::assess(cluster, faults))
}

/// Whether `node` can be stopped. Problems of the `allowed` kinds do not prevent the stop.
pub fn can_stop(cluster: &ClusterState, node: NodeId, allowed: &[ProblemKind]) -> StopReport {
    can_stop_with_faults(cluster, &[], node, allowed)
}

/// Like `can_stop`. The nodes' `faults` change only the remedies.
pub fn can_stop_with_faults(
    cluster: &ClusterState,
    faults: &[NodeFault],
    node: NodeId,
    allowed: &[ProblemKind],
) -> StopReport {
    let allowed: Vec<_> = allowed.iter().map(|kind| kind.into_living()).collect();
    let report = health::can_stop(cluster, faults, node, &allowed);
    StopReport {
        node: report.node,
        can_stop: report.can_stop,
        problems: Vec::from_iter(report.problems.into_iter().map(Problem::from_living)),
    }
}

/// Corrects the remedies of a report that was built from the metadata of `node` itself.
pub fn allow_for_own_fault(node: NodeId, faults: &[NodeFault], problems: &mut [Problem]) {
    edit_problems(problems, |living| {
        health::allow_for_own_fault(node, faults, living)
    });
}

impl ConnectionFlags {
    /// Adds the connection flags to the remedies that are `corelog` commands.
    pub fn add_to(&self, problems: &mut [Problem]) {
        edit_problems(problems, |living| {
            health::add_connection_flags(self, living)
        });
    }
}

fn edit_problems(problems: &mut [Problem], edit: impl FnOnce(&mut [health::Problem])) {
    let mut living = Vec::from_iter(problems.iter().cloned().map(Problem::into_living));
    edit(&mut living);
    for (problem, edited) in problems.iter_mut().zip(living) {
        *problem = Problem::from_living(edited);
    }
}

impl PartitionState {
    /// The most severe problem of the partition.
    pub fn problem(&self) -> Option<ProblemKind> {
        health::ProblemKind::of_partition(self).map(ProblemKind::from_living)
    }
}

impl ProblemKind {
    /// Parses the name of a problem kind that an operator may accept when stopping a node.
    pub fn parse_allowed(name: &str) -> Result<Self, String> {
        health::ProblemKind::parse_allowed(name).map(Self::from_living)
    }
}

impl HealthReport {
    pub fn add_disks(&mut self, disks: &BTreeMap<NodeId, DiskState>) {
        self.edit(|report| report.add_disks(disks));
    }

    pub fn add_upload_stall(&mut self, node: NodeId, stall: Duration) {
        self.edit(|report| report.add_upload_stall(node, stall));
    }

    pub fn add_stalled_uploads(&mut self, cluster: &ClusterState, stalled: &StalledUploads) {
        self.edit(|report| report.add_stalled_uploads(cluster, stalled));
    }

    fn edit(&mut self, edit: impl FnOnce(&mut health::HealthReport)) {
        let mut living = self.clone().into_living();
        edit(&mut living);
        *self = Self::from_living(living);
    }
}

/// Converts between a struct of this file and the living struct of the same name. The fields in
/// braces have the same type in both. Only the living struct has the fields after `added`.
macro_rules! convert {
    ($name:ident { $($field:ident),* } $(kind $kind:ident)? $(list $list:ident)? added $($added:ident),*) => {
        impl $name {
            fn from_living(living: health::$name) -> Self {
                Self {
                    $($field: living.$field,)*
                    $($kind: ProblemKind::from_living(living.$kind),)?
                    $($list: living.$list.into_iter().map(Problem::from_living).collect(),)?
                }
            }

            fn into_living(self) -> health::$name {
                health::$name {
                    $($field: self.$field,)*
                    $($added: Vec::new(),)*
                    $($kind: self.$kind.into_living(),)?
                    $($list: self.$list.into_iter().map(Problem::into_living).collect(),)?
                }
            }
        }
    };
}

convert!(Problem { summary, nodes, partitions, remedies } kind kind added ranges, replicas);
convert!(HealthReport {
    verdict, controller, broker_count, serving_broker_count, topic_count, partition_count
} list problems added unchecked_brokers);

macro_rules! convert_kinds {
    ($($kind:ident),*) => {
        impl ProblemKind {
            fn from_living(living: health::ProblemKind) -> Self {
                match living {
                    $(health::ProblemKind::$kind => Self::$kind,)*
                    health::ProblemKind::StoreUnusable
                    | health::ProblemKind::StoreConflict
                    | health::ProblemKind::StoreReadOnly
                    | health::ProblemKind::UnknownLogs
                    | health::ProblemKind::WrongClock
                    | health::ProblemKind::AuthorizerMismatch
                    | health::ProblemKind::LeaderUnavailable
                    | health::ProblemKind::FollowerUnavailable
                    | health::ProblemKind::DamagedRecords => {
                        unreachable!("no released function adds a problem of this kind")
                    }
                }
            }

            fn into_living(self) -> health::ProblemKind {
                match self {
                    $(Self::$kind => health::ProblemKind::$kind,)*
                }
            }
        }
    };
}

convert_kinds! {
    NoController, Offline, UnverifiedLeader, UnderMinIsr, UnderReplicated, BrokersDown, VotersDown,
    DiskUnwritable, DiskNearlyFull, UploadsStalled, QuorumLoss, SingleReplica, LastInSyncReplica,
    AtMinIsr
}
