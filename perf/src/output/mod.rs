//! Building blocks for output: text tables, HTML pages, charts and the progress bar.

pub mod columns;
pub mod escape;
pub mod page;
pub mod progress;

pub use corelog_perf_engine::plural;
