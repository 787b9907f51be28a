//! Self-healing: the active controller replaces the replicas of lost brokers, and moves replicas onto new brokers.
//!
//! Owns: when the controller moves replicas by itself, when it stops, and the exchange of disk reports.
//! Must never know: how `balance` chooses replicas, or how a reassignment proceeds.
//! Runs on: the controller's executor. One shard supplies this broker's disk usage report through `HealingWatch`.
//! After a crash: moves in progress continue, because they are in the metadata log. The next controller waits `self.healing.delay.ms` anew.

mod healer;
mod offline_replicas;
mod presence;
mod state;
mod watch;

pub(super) use healer::Healer;
pub use state::HealingState;
pub use watch::HealingWatch;
