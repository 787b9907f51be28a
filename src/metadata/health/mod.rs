//! Judges a cluster from its metadata: whether it is healthy, and whether a node can be stopped.
//!
//! Owns: the verdict, the kinds of problems, and the remedies that go with each.
//! Must never know: where the metadata comes from, or how a report is shown. The command line fills a `ClusterState` from Kafka
//! responses, and the admin listener fills one from the metadata image.
//! Runs on: any thread. The code is pure functions over plain data.
//! After a crash: nothing here survives, and nothing needs to.

mod can_stop;
mod command;
mod disks;
mod faults;
mod full_report;
mod problem;
mod released;
mod state;
mod store;
mod uploads;
mod verdict;

#[doc(hidden)]
pub use command::{ConnectionFlags, shell_word};
pub use disks::{DiskState, NEARLY_FULL_RATIO};
pub use faults::NodeFault;
pub use problem::Remedy;
pub use released::{
    AffectedPartition, ClusterState, HealthReport, PartitionState, Problem, ProblemKind,
    StopReport, TopicState, assess, can_stop,
};
pub use state::METADATA_AGE_MAX;
pub use verdict::Verdict;

/// The types that the command line and the console use. The public types of release 0.2.0 cannot get new fields or variants, so `FullReport`
/// holds the newer kinds of problems.
#[doc(hidden)]
pub mod detailed {
    pub use super::can_stop::{StopReport, can_stop, can_stop_with_faults};
    pub use super::faults::allow_for_own_fault;
    pub use super::full_report::{Finding, FindingKind, FullReport};
    pub use super::problem::{AffectedPartition, Problem, ProblemKind};
    pub use super::state::{ClusterState, PartitionState, TopicState};
    pub use super::store::{StoreFault, StoreFaultKind};
    pub use super::uploads::StalledUploads;
    pub use super::verdict::{HealthReport, assess, assess_with_faults};
}
