//! Takes the inputs of the sizing model from reports.

mod client_cases;
pub mod error;
mod lasting_rate;
pub mod measured;
mod measured_cpu;
mod measured_fan_out;
pub mod measured_writes;
mod one_broker;
mod partial_cluster;
mod provenance;
pub mod report_files;
pub mod reported;
pub mod run;
mod unit_costs;
