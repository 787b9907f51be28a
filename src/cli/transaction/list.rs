//! `corelog transaction list`.

use std::time::Duration;

use super::describe::{Described, seconds};
use super::{ListArguments, STATES};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use crate::cli::{print, to_json};

pub(super) fn run(arguments: &ListArguments) -> Result<Outcome, CliError> {
    // Convert the user's state names to Kafka's spelling, because the state filter of ListTransactions is case-sensitive.
    let is_asked = |state: &&str| {
        arguments
            .state
            .iter()
            .any(|asked| asked.eq_ignore_ascii_case(state))
    };
    let states: Vec<&str> = STATES.into_iter().filter(is_asked).collect();
    let transactions = arguments.cluster.connect()?.transactions(&states)?;
    let mut listed: Vec<Described> = transactions.into_iter().map(Described::from).collect();
    if let Some(age) = arguments.older_than {
        listed.retain(|listed| {
            listed
                .open_ms
                .is_some_and(|open_ms| Duration::from_millis(open_ms) >= age)
        });
    }
    if arguments.json {
        print(&to_json(&listed))?;
        return Ok(Outcome::Done);
    }
    let mut table = Table::new(&[
        ("TRANSACTIONAL-ID", Align::Left),
        ("STATE", Align::Left),
        ("OPEN-FOR", Align::Right),
        ("PARTITIONS", Align::Right),
        ("PRODUCER", Align::Right),
        ("EPOCH", Align::Right),
        ("COORDINATOR", Align::Right),
    ]);
    for row in listed {
        table.push([
            row.transactional_id,
            row.state,
            row.open_ms.map_or("-".to_owned(), seconds),
            row.partitions.len().to_string(),
            row.producer_id.to_string(),
            row.producer_epoch.to_string(),
            row.coordinator.to_string(),
        ]);
    }
    print(&table.to_string())?;
    Ok(Outcome::Done)
}
