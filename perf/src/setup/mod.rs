//! Merges rates, workloads, driver files and flags into one validated plan.

pub mod command_config;
pub mod driver;

pub mod load_file;
pub mod offer;
pub mod plan;
pub mod run_flags;
pub mod workload;
