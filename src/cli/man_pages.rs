//! `corelog man-pages`: writes a man page for each subcommand.

use std::fs;
use std::path::Path;

use clap::CommandFactory;

use super::args::Arguments;
use super::exit::{CliError, Outcome};

/// Writes the pages, made from the same definitions as `--help`.
pub(super) fn run(directory: &Path) -> Result<Outcome, CliError> {
    fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Arguments::command(), directory))
        .map(|()| Outcome::Done)
        .map_err(|error| {
            let directory = directory.display();
            CliError::Input(format!("cannot write man pages to {directory}: {error}"))
        })
}
