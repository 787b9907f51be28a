//! Decides which partition changes this shard's replicas request from the controller.
//!
//! ```text
//! review             sends the request of `next_step`; on a leader, checks the ISR and fails pending acks that cannot succeed
//!   rotation           lets quiet partitions take turns
//!   transfers          transfers leadership
//!   reassignments      completes reassignments
//!   short_replicas     handles replicas that lack the first records of a log
//!   alter_partition    sends the requests to the controller
//! ```
//!
//! Owns: the pending request of each partition, and the progress of a controlled shutdown.
//! Must never know: record batches or sockets.
//! Runs on: the shard's core.
//! After a crash: no state survives. The next review repeats every request that is still needed.

mod alter_partition;
mod reassignments;
pub mod review;
mod rotation;
mod short_replicas;
pub mod transfers;
