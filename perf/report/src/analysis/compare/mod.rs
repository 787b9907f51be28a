//! Compares runs: for every metric, the difference between the sides, and whether it exceeds the
//! spread between the runs of one side.

mod checks;
pub mod comparison;
mod conditions;
pub mod headline;
pub mod sample;
pub mod selection;
pub mod side;
#[cfg(test)]
mod tests;
mod verdict;
