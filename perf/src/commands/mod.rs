//! The subcommands that run load or read its reports.

pub mod capture;
pub mod commits;
pub mod local;
pub mod reproduce;
pub mod rerun;
pub mod run;
pub mod series;
pub mod sizing;
pub mod sweep;
#[cfg(test)]
mod tests;
pub mod unit_costs;
pub mod worker;
pub mod workloads;
