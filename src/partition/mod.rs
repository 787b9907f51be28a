//! This broker's copies of partitions, and the roles that they play: today each is the leader, with its high watermark, pending acks and
//! fetch waiters.
//!
//! Owns: when a batch may be confirmed and shown. Must never know: sockets, clocks, files, other cores; who waits is a token that it
//! hands back. Runs on: the shard that owns the partition. After a crash: the high watermark of the last checkpoint, which a leader that is
//! the only replica in sync raises to the log's end at once.

pub mod checked_batch;
pub mod confirmation;
pub mod confirmed_end;
pub mod fetch_waiters;
pub mod leader;
pub mod pending_acks;
pub mod replica;
