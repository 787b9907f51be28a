//! `size --machines`: sizes one load on each machine type of a list, and ranks the clusters by monthly cost.
//!
//! Owns: the list's file formats and the prices. Must never know: how a broker count is calculated.

mod csv_sheet;
mod field;
mod list;
mod number;
mod price;
mod ranking;
mod resource_cell;
mod sheet;
#[cfg(test)]
mod tests;
mod yaml_sheet;

pub use self::field::Field;
pub use self::list::{Machine, MachineList, MachinesError};
pub use self::price::{PricePerGb, price_per_gb};
pub use self::ranking::{Cost, Ranked, Ranking, Unsuitable};
