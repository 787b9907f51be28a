//! Replicates partitions from leader shards to follower shards. The rules are in `corelog_partition::replication`; this folder does the I/O.
//!
//! Each part uses only the parts before it:
//!
//! ```text
//! backlog    reads older batches of a log, and detects damage
//! throttle   decides which replication throttles apply
//! repair     finds damage, and repairs it
//! leader     the connections from followers: sends batches and counts acknowledgements
//! follower   the connections to leaders: subscribes, appends and acknowledges
//! resets     replaces a log that lacks the end of the remote log with the state in the store
//! isr        ISR changes, leadership transfers and elections, as requests to the controller
//! ```
//!
//! Owns: the connections between shards, and all requests from a replica to the controller.
//! Must never know: clients.
//! Runs on: the shard's core.
//! After a crash: no state here survives. A follower subscribes again from the end of its log.

pub mod backlog;
mod decided_transactions;
pub(super) mod follower;
pub(super) mod isr;
pub(super) mod leader;
pub(super) mod repair;
pub(super) mod resets;
mod throttle;
