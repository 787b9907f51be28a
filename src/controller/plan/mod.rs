//! What a command comes to on one image: records, and what its client is told.
//!
//! Owns: the rules of creating, deleting and configuring topics, of placing partitions, of changing voters; this node's block of producer ids.
//! Must never know: how records come to be committed. Runs on: the controller's executor of the node that was asked.
//! After a crash: nothing here survives.

mod alter_configs;
mod change_member;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod elect_leaders;
#[cfg(test)]
mod lone_planner;
mod offsets_copies;
mod placement;
mod planner;
mod upgrade_gate;

#[cfg(test)]
pub(crate) use lone_planner::LonePlanner;
pub use offsets_copies::add_offsets_copies;
pub(super) use planner::{Basis, Planner};
