//! The sizing model: how many brokers a load needs, and what a given cluster can carry. Start at [`estimate::Estimate::of`].
//!
//! Every broker count that `corelog-perf` shows comes from this crate. It is computed with the controller's own placement and repair code,
//! from inputs that carry their source. The crate has only plain data and pure functions, and knows nothing about flags, report formats or
//! presentation.

#![forbid(unsafe_code)]

pub mod broker_capacity;
pub mod bucket;
pub mod capacity;
pub mod catch_up;
pub mod consequences;
pub mod constraint;
pub mod cores;
pub mod cpu;
pub mod cpu_curve;
pub mod cross_rack;
pub mod curves;
pub mod defaults;
pub mod demand;
pub mod disk_writes;
pub mod disks;
pub mod estimate;
pub mod fan_out;
pub mod groups;
pub mod line;
mod lost_sets;
pub mod machines;
pub mod measured;
pub mod notation;
pub mod offer;
mod periodic_writes;
mod plan;
mod quiet;
mod rebuild;
pub mod record_batch;
mod remedy;
pub mod replication_cost;
pub mod resource;
mod shape;
mod shortfall;
mod skew;
pub mod solved;
pub mod source;
mod spread;
pub mod tiering;
pub mod topic_load;
pub mod topic_mix;
pub mod topic_shares;
mod volume;
pub mod walkthrough;
mod warnings;
