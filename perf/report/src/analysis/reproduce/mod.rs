//! Judges the results of `reproduce`.

pub mod checks;
pub mod units;
pub mod verdict;
