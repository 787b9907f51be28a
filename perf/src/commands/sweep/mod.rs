//! `--sweep`: the points that one or two flags span, and the table and chart of their results.
//!
//! This module runs nothing. A series runs each point as one of its cases.

mod chart;
mod error;
mod grid;
mod layout;
mod table;
#[cfg(test)]
mod tests;

pub use error::SweepError;
pub use grid::{FLAG, Point, Sweep};
pub use table::{Outcome, PointResult, SweepTable};
