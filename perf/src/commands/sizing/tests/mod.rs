//! The numbers that sizing must give, and the input that it must refuse.

mod answer;
mod bad_input;
mod batch_size;
mod cache;
mod capacity;
mod captures;
mod compression;
mod cpu;
mod cross_rack;
mod disks;
mod fan_out;
mod load;
mod load_files;
mod lost_broker;
mod machines;
mod one_broker;
mod ordinary_clients;
mod pages;
mod placement;
mod properties;
mod quiet;
mod rebuild;
mod record_batches;
mod reports;
mod saturation;
mod solved;
mod tiering;
mod unit_costs;
mod versus;
mod volumes;
mod walkthrough;

use clap::Parser;
use corelog_sizing::constraint::ConstraintReport;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::resource::Resource;
use corelog_sizing::walkthrough::Walkthrough;

use super::{SizeArgs, SizeError, Sizing, size};
use crate::cli::{Cli, Command};

fn parse(arguments: &[&str]) -> Result<SizeArgs, clap::Error> {
    let cli = Cli::try_parse_from(["corelog-perf", "size"].iter().chain(arguments))?;
    match cli.command {
        Command::Size(arguments) => Ok(*arguments),
        _ => panic!("another command"),
    }
}

fn sized(arguments: &[&str]) -> Result<Sizing, SizeError> {
    size(&parse(arguments).expect("clap accepts it"))
}

fn estimate(arguments: &[&str]) -> Estimate {
    match sized(arguments).expect("it can be sized") {
        Sizing::Estimate(estimate) => *estimate,
        _ => panic!("not an estimate"),
    }
}

/// The estimate for a command line.
fn estimate_of(line: &str) -> Estimate {
    estimate(&words(line))
}

/// The estimate without framing and write overhead, whose numbers can be checked by hand.
fn plain(arguments: &[&str]) -> Estimate {
    estimate(&[arguments, &["--framing-factor", "1", "--write-factor", "1"]].concat())
}

fn plain_of(line: &str) -> Estimate {
    plain(&words(line))
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn constraint(estimate: &Estimate, resource: Resource) -> &ConstraintReport {
    let mut constraints = estimate.constraints.iter();
    let found = constraints.find(|constraint| constraint.resource == resource);
    found.expect("the resource has a limit")
}

fn warns(estimate: &Estimate, words: &str) -> bool {
    let warnings = &estimate.answer.warnings;
    warnings.iter().any(|warning| warning.contains(words))
}

fn walkthrough(arguments: &[&str]) -> Walkthrough {
    match sized(&[&["--reference"], arguments].concat()).expect("it can be sized") {
        Sizing::Walkthrough(walkthrough) => *walkthrough,
        _ => panic!("not the walkthrough"),
    }
}
