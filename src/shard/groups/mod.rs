//! Hosts the coordinators of consumer groups. The group logic itself is in `corelog_coordinator::group`.
//!
//! Owns: what the shared hosting in `coordinators` needs to know about groups, their memory limit, their view of the metadata, the
//! computations that run off the shard, and the removal of deleted topics' offsets.
//! Must never know: how leaders are chosen.
//! Runs on: the core that owns the group's partition of the offsets topic.
//! After a crash: the committed records of that partition remain.

mod batch;
pub(super) mod host;
mod hosted_groups;
mod known_losses;
mod shard_cluster;
