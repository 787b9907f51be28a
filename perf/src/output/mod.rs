//! What the terminal shows besides a report: the progress bar and escaped text.

pub mod escape;

pub mod progress;

pub use corelog_perf_engine::plural;
