//! The lifecycle of a partition on a shard: opening, role changes, truncation, moves and deletion. `applier` applies metadata updates, using the
//! other modules.
//!
//! Owns: which partitions are open, and in which role.
//! Must never know: the controller, or the progress of other shards.
//! Runs on: the shard's core. Roles change at once, and directories change one update at a time.
//! After a crash: startup reconciles the directories with the metadata image.

pub(super) mod applier;
mod closed;
pub mod created_replicas;
pub(super) mod deleter;
pub(super) mod hosting;
mod long_recoveries;
mod losses;
pub mod missing;
pub(super) mod moving;
pub mod open_batch;
pub mod opening;
mod queue;
pub mod recovered_set;
mod replica_config;
pub(super) mod ring_listing;
pub(super) mod roles;
pub(super) mod test_role;
pub(super) mod truncations;
pub(super) mod truncator;
pub mod unbounded_losses;
