//! `corelog-perf reproduce`: runs the load of the reference estimate (the sizing example of 1 GB/s on six brokers, see `docs/sizing.md`) on an
//! existing cluster, and compares each broker's predicted and measured resource use.
//! It has two parts: the full-load runs, and the prediction check, which is one continuous load at `--rate` during which brokers are killed.
//!
//! Owns: the order of the steps, the topics that it creates, the prediction and the report. Must never know: how to reach a broker's
//! host; it kills and restarts brokers only through the caller's commands. Runs on: the main thread, and a thread for each topic's run.
//! After a crash: its topics remain, and killed brokers stay down.

pub mod costs;
mod error;
mod faults;
mod flags;
mod full_load;
mod loads;
mod meter;
pub mod one_broker;
mod prediction;
mod restarts;
mod sizings;
mod steps;
mod survey;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use corelog_report::analysis::reproduce::{checks, verdict};
use corelog_report::model::reproduce::ReproduceReport;
use corelog_report::write::{check_free, default_directory, make_directory, write_files};

use self::error::ReproduceError;
use self::full_load::earlier::Earlier;
use self::steps::Steps;
use self::survey::Survey;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::connection::SecurityScope;

pub use self::flags::ReproduceArgs;

/// Runs `reproduce`. Returns the report and its directory, or None with `--check`. Once the initial checks pass, even a run that stops
/// early has a report.
pub fn run(
    flags: &ReproduceArgs,
    interrupt: &Interrupt,
) -> Result<Option<(ReproduceReport, PathBuf)>, ReproduceError> {
    let directory = flags
        .out
        .clone()
        .unwrap_or_else(|| default_directory("reproduce"));
    check_free(&directory)?;
    let earlier_costs = flags.unit_costs.as_deref().map(costs::read).transpose()?;
    let earlier_full_load = flags
        .full_load_from
        .as_deref()
        .map(Earlier::read)
        .transpose()?;
    let _security = SecurityScope::enter(
        flags
            .security
            .load_and_warn(|warning| eprintln!("{warning}"))?,
    );
    let survey = Survey::take(flags).map_err(ReproduceError::NotReady)?;
    if flags.check {
        println!("The cluster is ready: {} brokers.", survey.brokers.len());
        survey.not_run.iter().for_each(|step| println!("{step}"));
        return Ok(None);
    }
    make_directory(&directory)?;
    let earlier_full_load = earlier_full_load
        .map(|earlier| earlier.copy_to(&directory))
        .transpose()?;
    let steps = Steps::new(flags, &survey, &directory, interrupt);
    let mut report = steps.run(earlier_costs, earlier_full_load);
    checks::judge(&mut report);
    report.verdict = verdict::of(&report, sizings::reference_advice());
    write_files(&report, &report, &report.provenance.tool, &directory)?;
    Ok(Some((report, directory)))
}
