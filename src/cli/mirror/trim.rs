//! `corelog mirror trim`.

use super::{CommonArguments, outcome};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use corelog_mirror::trim::{Trimmed, trim};

pub(super) fn run(arguments: &CommonArguments) -> Result<Outcome, CliError> {
    let trimmed = trim(
        &arguments.source()?,
        &arguments.cluster.endpoint()?,
        &arguments.topics(),
    )?;
    let warnings = [&trimmed.warnings[..], &trimmed.refused].concat();
    arguments.print(&trimmed, || text(&trimmed), &warnings)?;
    Ok(outcome(!trimmed.refused.is_empty()))
}

fn text(trimmed: &Trimmed) -> String {
    if trimmed.partitions.is_empty() {
        return "No log start has moved.".to_owned();
    }
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("START-OFFSET", Align::Right),
    ]);
    for row in &trimmed.partitions {
        table.push([
            row.topic.clone(),
            row.partition.to_string(),
            row.start_offset.to_string(),
        ]);
    }
    table.to_string()
}
