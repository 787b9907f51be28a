//! How a partition comes to a shard, changes its role, is truncated and goes: `applier` applies the metadata with the others.
//!
//! Owns: which partitions are open, and in which role. Must never know: the controller, or how far other shards are. Runs on: the shard's
//! core; roles change at once, directories one update at a time. After a crash: a start brings directories and image together again.

pub(super) mod applier;
pub mod created_replicas;
pub(super) mod deleter;
pub(super) mod hosting;
pub mod opening;
mod queue;
pub(super) mod roles;
pub(super) mod test_role;
pub(super) mod truncator;
