//! Runs side by side: every metric, its difference, and whether that is more than the runs of one side differ among
//! themselves.
//!
//! Owns: reading reports back, the metrics that compare, the verdict, how it is shown. Must never know: how they were
//! measured. A report that another version wrote, or a run that is not valid, is refused.

mod answer;
mod chart;
mod checks;
mod comparison;
mod metric;
mod page;
mod sample;
mod selection;
mod side;
mod table;

pub use comparison::{Cell, Comparison};
pub use metric::{FailOn, Metric, parse_fail_on};
pub use page::{metric_cell, other_charts, page, ratio_cell, ratio_tables, sides};
pub use selection::Selection;
pub use side::{LaggedLatencies, Side};
pub use table::text;
