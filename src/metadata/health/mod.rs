//! Judges a cluster from its metadata: whether it is healthy, and whether a node can be stopped.
//!
//! Owns: the verdict, the kinds of problems, and the remedies that go with each.
//! Must never know: where the metadata comes from, or how a report is shown. The command line fills a [`ClusterState`] from Kafka
//! responses, and the admin listener fills one from the metadata image.
//! Runs on: any thread. The code is pure functions over plain data.
//! After a crash: nothing here survives, and nothing needs to.

mod can_stop;
mod command;
mod disks;
mod faults;
mod problem;
mod state;
mod verdict;

#[doc(hidden)]
pub use can_stop::can_stop_with_faults;
pub use can_stop::{StopReport, can_stop};
#[doc(hidden)]
pub use command::{ConnectionFlags, shell_word};
pub use disks::{DiskState, NEARLY_FULL_RATIO};
pub use faults::NodeFault;
#[doc(hidden)]
pub use faults::allow_for_own_fault;
pub use problem::{AffectedPartition, Problem, ProblemKind, Remedy};
pub use state::{ClusterState, METADATA_AGE_MAX, PartitionState, TopicState};
#[doc(hidden)]
pub use verdict::assess_with_faults;
pub use verdict::{HealthReport, Verdict, assess};
