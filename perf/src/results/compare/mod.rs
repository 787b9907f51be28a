//! Compares runs: for every metric, the difference between the sides, and whether it exceeds the spread between the runs of one side.
//!
//! This module reads stored reports, and judges and renders their metrics. It does not know how they were measured. It rejects invalid runs
//! and reports of another schema version.

mod answer;
mod chart;
mod checks;
mod comparison;
mod headline;
mod metric;
mod page;
mod sample;
mod selection;
mod shortfall;
mod side;
mod table;
#[cfg(test)]
mod tests;
mod verdict;

pub use comparison::{Cell, Comparison, Row};
pub use headline::headline;
pub use metric::{FailOn, Metric, parse_fail_on};
pub use page::{metric_cell, other_charts, page, ratio_cell, ratio_tables, sides};
pub use selection::Selection;
pub use side::{LaggedLatencies, Side};
pub use table::text;
