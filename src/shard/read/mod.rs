//! The read path: fetches, long polls and queries about a log.
//!
//! Owns: how much a fetch reads, and how that work is split into slices between which the task yields.
//! Must never know: how a log is written. A reader never takes a directory lock, and waits only while its segment is being replaced.
//! Runs on: the shard's core.
//! After a crash: nothing to recover, because reads change nothing.

mod count;
pub(super) mod deliveries;
mod empty_batches;
mod follower_position;
pub(super) mod lookups;
mod no_tier;
pub(super) mod polls;
pub mod position;
pub(super) mod reader;
pub(super) mod remote_cursors;
mod remote_lookups;
mod replica_selector;
mod reply;
