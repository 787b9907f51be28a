//! `size --machines`: sizes one load on each machine type of a list, and ranks the clusters by monthly cost.
//!
//! Owns: the list's file formats and the prices. Must never know: how a broker count is calculated.

mod csv_sheet;
mod field;
mod list;
#[cfg(test)]
mod list_tests;
mod number;
mod price;
mod ranking;
mod sheet;
mod show;
mod yaml_sheet;

pub use self::list::{MachineList, MachinesError};
pub use self::price::{SECONDS_PER_MONTH, TrafficPrice, traffic_price};
pub use self::ranking::Ranking;
