//! This broker's copies of partitions, and the roles that they play: leader or follower.
//!
//! Owns: when a batch may be confirmed and shown, and which followers are in sync. Must never know: sockets, clocks, files, other cores; who
//! waits is a token that it hands back. Runs on: the shard that owns the partition. After a crash: the high watermark of the last checkpoint.

pub mod checked_batch;
pub mod confirmation;
pub mod confirmed_end;
pub mod fetch_waiters;
pub mod follower;
pub mod followers;
pub mod leader;
pub mod pending_acks;
pub mod replica;
