//! The partitions that a shard hosts, as all components of the shard see them.
//!
//! Owns: the partition table, the per-partition state that several components share, and the replies to pending producers and long polls.
//! Must never know: the components that work on a partition, such as `write`, `read` and `replication`.
//! Runs on: the shard's core.
//! After a crash: nothing remains, because all of this state is in memory.

pub(super) mod authority;
mod deferring_producers;
mod evicted_prefix;
pub(super) mod health;
pub(super) mod local_starts;
pub(super) mod observe;
pub(super) mod parked;
pub(super) mod partition;
pub(super) mod remote_log;
mod repaired_losses;
pub(super) mod replication;
pub(super) mod replies;
mod sealed_files;
mod stored_batch;
mod streams;
mod switch;
pub(super) mod table;
mod tenures;
pub(super) mod token;
mod uploads;
mod waits;
pub(super) mod write_events;
