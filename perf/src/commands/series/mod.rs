//! A series of runs: one load on one cluster (`run --runs N`), or several loads on two clusters in alternating runs (`versus`).
//! With `--sweep`, which `local` also takes, each point is a case.
//!
//! This module decides the order of warm-ups and runs, where each report goes, and the summary of all of them. It runs on the main thread.
//! A failed run is reported and the series continues. Ctrl-C stops the current run early and ends the series.

mod case;
mod error;
mod flags;
mod points;
mod preparation;
mod set_file;
mod steadiness;
#[cfg(test)]
mod tests;
mod turns;
mod warm_up;

pub use case::Subcommand;
pub use error::SeriesError;
pub use flags::VersusArgs;
pub use turns::Series;
