//! Runs whole brokers in a deterministic simulation, and checks them against the responses that their clients got. See tests/simulation/README.md.
//!
//! Without arguments: the seeds that once failed, each planted fault with the seed that is known to find it, and one seed twice.

mod admin;
mod broker;
mod clients;
mod cluster;
mod commits;
mod committed;
mod consumer;
mod copies;
mod counts;
mod disk_moves;
mod disk_set;
mod faults;
mod fetch_session;
mod groups;
mod inspection;
mod killed_steps;
mod ledger;
mod load;
mod log_lines;
mod member;
mod memory_pressure;
mod mirror;
mod options;
mod pinned;
mod probe;
mod producer;
mod replication_packets;
mod replication_timing;
mod runner;
mod scenario;
mod shard_counts;
mod topic_traffic;
mod wire;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    tracing::subscriber::set_global_default(log_lines::LogLines).expect("the first one");
    runner::run(&options::Options::parse())
}
