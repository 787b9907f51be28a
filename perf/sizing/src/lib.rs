//! The sizing model: how many brokers a load needs, and what a given cluster can carry. Start at [`estimate::Estimate::of`].
//!
//! Owns: every broker count that `corelog-perf` shows. Each is computed from inputs that carry their source, and from the controller's
//! own placement and repair.
//! Must never know: flags, the format of reports, or how a result is shown.
//! Runs on: the calling thread. The crate is plain data and pure functions.
//! After a crash: nothing here survives.

#![forbid(unsafe_code)]

pub mod broker_capacity;
pub mod bucket;
pub mod capacity;
pub mod catch_up;
pub mod constraint;
pub mod cpu;
pub mod cpu_curve;
pub mod cross_rack;
pub mod curves;
pub mod defaults;
pub mod demand;
pub mod disk_writes;
pub mod disks;
pub mod estimate;
pub mod groups;
pub mod line;
pub mod machines;
pub mod measured;
pub mod notation;
mod plan;
pub mod record_batch;
mod remedy;
pub mod replication_cost;
pub mod resource;
pub mod source;
mod spread;
pub mod tiering;
pub mod walkthrough;
mod warnings;
