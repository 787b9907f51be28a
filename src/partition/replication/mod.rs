//! The rules for streaming batches from a leader's log to a follower's log. `shard::replication` moves the bytes according to these rules.
//!
//! Owns: the state machines at both ends of a subscription (a follower's standing request for one partition's batches) and of a connection.
//!
//! ```text
//!                  leader                                 follower
//! a subscription   send_state, gapless                    receive_state, run_check
//! a connection     window, receipts, probes, liveness     reports
//! ```
//!
//! Must never know: sockets, files, clocks, or which replicas are in sync.
//! Runs on: the leader's shard and the follower's shard. No function here waits.
//! After a crash: no state survives, and followers subscribe again.

pub mod gapless;
pub mod liveness;
pub mod probes;
pub mod receipts;
pub mod receive_state;
pub mod reports;
pub mod run_check;
pub mod send_state;
pub mod window;
