//! A series of runs: one load on one cluster (`run --runs N`), or several loads on two clusters in alternating runs (`versus`).
//! With `--sweep`, which `local` also takes, each point is a case.
//!
//! This module decides the order of warm-ups and runs, where each report goes, and the summary of all of them. It runs on the main thread.
//! A failed run is reported and the series continues. Ctrl-C stops the current run early and ends the series.

mod case;
mod error;
mod flags;
mod page;
mod points;
mod preparation;
mod report;
mod set_file;
mod steadiness;
#[cfg(test)]
mod tests;
mod text;
mod turns;
mod warm_up;

pub use case::Subcommand;
pub use error::SeriesError;
pub use flags::VersusArgs;
pub use report::SeriesReport;
pub use text::text;
pub use turns::Series;

use std::path::Path;

use crate::output::columns::Columns;
use crate::results::report::{WriteError, make_directory, write_json, write_text};

/// Writes `report.json`, `report.txt` and `report.html` beside the directories of the runs.
fn write_directory(report: &SeriesReport, directory: &Path) -> Result<(), WriteError> {
    make_directory(directory)?;
    write_json(report, &directory.join("report.json"))?;
    write_text(
        &text(report, Columns::OF_A_FILE),
        &directory.join("report.txt"),
    )?;
    write_text(&page::html(report), &directory.join("report.html"))
}
