//! Decides which partition changes this shard's replicas request from the controller.
//!
//! ```text
//! review             checks the ISR, fails pending acks that cannot succeed, and chooses the request
//!   transfers          transfers leadership
//!   reassignments      completes reassignments
//!   short_replicas     handles replicas that lack the first records of a log
//!   leaderless         handles partitions without a leader
//!   unverified         handles a leader that may have lost records in a crash, and waits to compare logs with a second replica
//!   waits              times the waits of these two
//!   alter_partition    sends the requests to the controller
//! ```
//!
//! Owns: the pending request of each partition, and the progress of a controlled shutdown.
//! Must never know: record batches or sockets.
//! Runs on: the shard's core.
//! After a crash: no state survives. The next review repeats every request that is still needed.

mod alter_partition;
mod leaderless;
mod reassignments;
pub mod review;
mod short_replicas;
pub mod transfers;
mod unverified;
mod waits;
