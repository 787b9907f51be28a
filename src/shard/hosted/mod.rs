//! The partitions that a shard holds, as all its parts see them.
//!
//! Owns: the table of partitions, the state of each that several parts share, the turns at its directory, the order of the cache, and the
//! answers to those who wait. Must never know: the parts that work on a partition. Runs on: the shard's core. After a crash: nothing.

pub(super) mod authority;
pub(super) mod cache;
mod cache_order;
pub(super) mod checkpoints;
pub(super) mod directory;
pub(super) mod health;
pub(super) mod list;
pub(super) mod parked;
pub(super) mod partition;
pub(super) mod replies;
pub(super) mod schedule;
mod streams;
pub(super) mod table;
pub(super) mod token;
mod unsynced_names;
