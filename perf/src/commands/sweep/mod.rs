//! `--sweep`: the points that one or two flags span, and the table of their results.
//!
//! This module runs nothing. A series runs each point as one of its cases.

mod error;
mod grid;
mod table;
#[cfg(test)]
mod tests;

pub use error::SweepError;
pub use grid::{FLAG, Point, Sweep};
pub use table::{PointResult, table};
