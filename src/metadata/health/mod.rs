//! Judges a cluster from its metadata: whether it is healthy, and whether a node can be stopped.
//!
//! Owns: the verdict, the kinds of problems, and the remedies that go with each.
//! Must never know: where the metadata comes from, or how a report is shown. The command line fills a `ClusterState` from Kafka
//! responses, and the admin listener fills one from the metadata image.
//! Runs on: any thread. The code is pure functions over plain data.
//! After a crash: nothing here survives, and nothing needs to.

mod authorizers;
mod can_stop;
mod clock;
mod command;
mod damage;
mod disks;
mod faults;
mod pods;
mod problem;
mod replicas;
mod state;
mod store;
mod unknown_logs;
mod uploads;
mod verdict;

pub use authorizers::AuthorizerMismatch;
pub use can_stop::{StopReport, can_stop};
pub use clock::WrongClock;
pub use command::{ConnectionFlags, add_connection_flags, shell_word};
pub use damage::{DamageState, DamagedRecords};
pub use disks::{DiskState, NEARLY_FULL_RATIO};
pub use faults::{NodeFault, allow_for_own_fault};
pub use pods::advise_kubectl;
pub use problem::{AffectedPartition, Problem, ProblemKind, Remedy};
pub use replicas::UnavailableReplica;
pub use state::{ClusterState, METADATA_AGE_MAX, PartitionState, TopicState};
pub use store::{StoreFault, StoreFaultKind};
pub use unknown_logs::UnknownLogs;
pub use uploads::StalledUploads;
pub use verdict::{HealthReport, Verdict, assess};
