//! The rules for streaming batches from a leader's log to a follower's log. `shard::replication` moves the bytes according to these rules.
//!
//! Owns: finding where two logs diverge, limiting the data in flight, and deciding what a leader may send from its disk and what a follower
//! accepts.
//! Must never know: sockets, files, clocks, or which replicas are in sync.
//! Runs on: the leader's shard and the follower's shard. No function here waits.
//! After a crash: no state survives, and followers subscribe again.

pub mod divergence;
pub mod gapless;
pub mod probes;
pub mod receipts;
pub mod run_check;
pub mod window;
