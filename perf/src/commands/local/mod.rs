//! `corelog-perf local`: runs a workload against temporary brokers on this machine, and then uses the results to size a cluster for the
//! example load in `docs/sizing.md` (1 GB/s, called the reference estimate).
//!
//! A supervisor process owns the brokers' processes and directories. This module only starts the `corelog` program, and knows neither the
//! broker's internals nor how a run measures. It runs on the main threads of this process and of the supervisor.
//! If this process crashes, the supervisor sees its stdin close, kills the brokers and removes the directories.

mod brokers;
mod certificate;
mod cluster;
mod error;
mod flags;
mod memory;
mod summary;
mod supervisor;

use std::path::Path;

use corelog_report::document::columns::Columns;
use corelog_report::model::run::Report;
use corelog_report::write::write_text;

use self::cluster::TemporaryCluster;
use crate::commands::run::{self, Finished};
use crate::commands::sizing;
use crate::input::interrupt::Interrupt;
use crate::output::plural::counted;

pub use self::error::LocalError;
pub use self::flags::{LocalArgs, SUBCOMMAND};
pub use self::supervisor::supervise;

/// The result of a run whose brokers have been removed.
pub struct LocalRun {
    pub finished: Result<Finished, LocalError>,
    /// Messages about brokers that exited during the run, and about files that could not be removed.
    pub problems: Vec<String>,
}

/// Starts the brokers, runs the workload, writes the report and removes the brokers.
pub fn run(mut arguments: LocalArgs, interrupt: &Interrupt) -> Result<LocalRun, LocalError> {
    arguments.apply_defaults();
    arguments.check()?;
    let parents: Vec<_> = arguments
        .dir
        .iter()
        .map(|parent| parent.to_string_lossy())
        .collect();
    eprintln!(
        "starting {} in {}",
        counted(arguments.brokers, "temporary broker"),
        parents.join(", ")
    );
    let (cluster, ready) = TemporaryCluster::start(&arguments.run.argv, interrupt)?;
    let mut run = arguments.run;
    if run.security.tls {
        run.security.tls_ca = Some(certificate::path_in(&ready.directory));
    }
    run.bootstrap = Some(ready.bootstrap);
    run.broker_pid = ready.pids;
    // With one `--dir`, measure the raw disk speed in that directory. With several, the run finds each disk from the brokers' `log.dirs`.
    if arguments.dir.len() == 1 {
        run.baseline_dir.get_or_insert(ready.directory);
    }
    let finished = run::run_and_write(&run, interrupt).map_err(LocalError::Run);
    Ok(LocalRun {
        finished,
        problems: cluster.remove(),
    })
}

/// Sizes a cluster for the example load in `docs/sizing.md` (1 GB/s) from the report in `directory`, and writes the sizing there. Returns a
/// summary of the report and the sizing.
///
/// It writes no JSON file, because `size --from` and `compare` treat every JSON file in a directory as a report.
pub fn size_and_summarize(report: &Report, directory: &Path) -> Result<String, LocalError> {
    let sizing = sizing::reference_from(&directory.join("report.json"))?;
    write_text(&sizing.html(), &directory.join("sizing.html"))?;
    write_text(
        &sizing.text(Columns::OF_A_FILE),
        &directory.join("sizing.txt"),
    )?;
    let brokers = sizing
        .reference_lines()
        .expect("one run gives one reference estimate");
    Ok(summary::text(
        report,
        &brokers,
        directory,
        Columns::of_stdout(),
    ))
}
