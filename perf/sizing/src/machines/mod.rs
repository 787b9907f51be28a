//! `size --machines`: sizes one load on each machine type of a list, and ranks the clusters by monthly cost.
//!
//! Owns: the list's file formats and the prices. Must never know: how a broker count is calculated.

mod csv_sheet;
mod field;
mod list;
mod machine;
mod number;
mod price;
mod ranking;
mod resource_cell;
mod sheet;
#[cfg(test)]
mod tests;
mod yaml_sheet;

pub use self::field::Field;
pub use self::list::{MachineList, MachinesError, VolumePrices};
pub use self::machine::Machine;
pub use self::price::{PricePerGb, ProvisionedPrice, iops_price, price_per_gb, throughput_price};
pub use self::ranking::{Cost, Ranked, Ranking, Unsuitable, Volume};
