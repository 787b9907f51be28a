//! This broker's partition replicas and their roles: leader or follower. `replication` adds the rules of the stream between them,
//! and `recovery` decides which role a replica takes and which records it may delete.
//!
//! Owns: the rules for when a batch may be acknowledged and shown to consumers, and for which followers are in sync.
//! Must never know: sockets, clocks, files or other cores. A waiting request is an opaque token that this module returns to the caller.
//! Runs on: the shard that owns the partition.
//! After a crash: the high watermark restarts from the last checkpoint.

pub mod checked_batch;
pub mod durable_end;
pub mod fetch_waiters;
pub mod follower;
mod follower_lag;
pub mod followers;
pub mod high_watermark;
pub mod leader;
pub mod leadership;
pub mod pending_acks;
pub mod producer_refusal;
pub mod recovery;
pub mod replica;
pub mod replication;
pub mod share_window;
pub mod transaction_guard;
