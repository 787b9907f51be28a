//! Finds damaged replicas, and decides when a damaged follower may delete records in order to replicate them again.
//!
//! ```text
//! scrubber   scans the logs found at startup for damage
//! requests   on the leader: checks that the leader can restore what a damaged follower would delete
//! ```
//!
//! Owns: the progress of the scan and of each check.
//! Must never know: sockets. After the check, a repair is an ordinary truncation and catch-up.
//! Runs on: the shard's core, in background tasks.
//! After a crash: the scan starts again, and finds the damage again.

pub mod requests;
pub mod scrubber;
