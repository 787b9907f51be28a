//! Raft, by the crate `raft`: the only place that knows it.
//!
//! Owns: elections, the entries in memory, the order of saving, sending and applying, and the image that committed entries make.
//! Must never know: what a change means beyond who is a member; addresses; files. Runs on: the controller's executor; nothing here waits.
//! After a crash: nothing here survives; it is made anew from what `log` has saved.

mod raft_node;
mod snapshot_transfers;
mod store;
mod wire;

pub(super) use raft_node::{Quorum, QuorumEvent, TICK};
pub(super) use wire::check_snapshot;
