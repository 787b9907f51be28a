//! Runs Raft with the `raft` crate. No other module uses that crate.
//!
//! Owns: elections, the in-memory entries, the order of saving, sending and applying, and the image built from committed entries.
//! Must never know: addresses, files, or the meaning of a change beyond its effect on membership.
//! Runs on: the controller's executor. Nothing here blocks.
//! After a crash: nothing here survives. The state is rebuilt from what `log` has saved.

mod raft_node;
mod snapshot_transfers;
mod store;
mod wire;

pub(super) use raft_node::{Quorum, QuorumEvent, TICK};
pub(super) use wire::check_snapshot;
