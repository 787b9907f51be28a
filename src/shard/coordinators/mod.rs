//! Hosts coordinators on the partitions of an internal topic. The group coordinator and the transaction coordinator share this code.
//!
//! Owns: loading a coordinator, passing requests to it, appending its records, its timer, and unloading it when leadership moves.
//! Must never know: how leaders are chosen, and what the records mean.
//! Runs on: the core that owns the coordinator's partition.
//! After a crash: the committed records of that partition remain.

pub(super) mod batches;
pub(super) mod hosted_coordinator;
mod late_appends;
mod leader_checks;
pub(super) mod loader;
pub(super) mod state_writer;
pub(super) mod table;
pub(super) mod tasks;
pub(super) mod tenure;
pub(super) mod writes;
