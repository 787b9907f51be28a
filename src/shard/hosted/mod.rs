//! The partitions that a shard hosts, as all parts of the shard see them.
//!
//! Owns: the partition table, the per-partition state that several parts share, the directory locks, and the
//! replies to pending producers and long polls.
//! Must never know: the parts that work on a partition.
//! Runs on: the shard's core.
//! After a crash: nothing remains, because all of this state is in memory.

#[path = "../../writer/partition/appends.rs"]
mod appends;
pub(super) mod authority;
#[path = "../../writer/partition/checkpoints.rs"]
pub(super) mod checkpoints;
#[path = "../../writer/directory.rs"]
pub(super) mod directory;
pub(super) mod health;
#[path = "../../writer/list.rs"]
pub(super) mod list;
pub(super) mod local_starts;
pub(super) mod parked;
pub(super) mod partition;
#[path = "../../writer/partition/places.rs"]
pub(super) mod places;
#[path = "../../writer/partition/preparation.rs"]
pub(super) mod preparation;
pub(super) mod remote_end;
pub(super) mod replication;
pub(super) mod replies;
#[path = "../../writer/schedule.rs"]
pub(super) mod schedule;
mod streams;
pub(super) mod table;
pub(super) mod token;
#[path = "../../writer/partition/unsynced_names.rs"]
mod unsynced_names;
mod uploads;
#[path = "../../writer/partition/write_state.rs"]
pub(super) mod write_state;
