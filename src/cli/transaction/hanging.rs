//! `corelog transaction list --hanging`.

use serde::Serialize;

use super::ListArguments;
use super::describe::{age_ms, seconds};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::partition_choice::PartitionChoice;
use crate::cli::table::{Align, Table};
use crate::cli::{print, to_json};
use corelog_client::cluster::Topics;
use corelog_client::metadata::TopicMetadata;
use corelog_client::open_transactions::OpenTransaction;

/// A hanging transaction, as `--json` prints it.
#[derive(Debug, Serialize)]
pub(super) struct Hanging {
    topic: String,
    partition: i32,
    start_offset: i64,
    producer_id: i64,
    producer_epoch: i16,
    /// The timestamp of the producer's last batch.
    last_timestamp_ms: i64,
}

impl From<&OpenTransaction> for Hanging {
    fn from(open: &OpenTransaction) -> Self {
        Self {
            topic: open.partition.topic.clone(),
            partition: open.partition.partition,
            start_offset: open.first_offset.0,
            producer_id: open.producer_id.0,
            producer_epoch: open.producer_epoch.0,
            last_timestamp_ms: open.last_timestamp.0,
        }
    }
}

pub(super) fn run(arguments: &ListArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let partitions = if arguments.topic.is_empty() {
        let topics = cluster.metadata(Topics::All)?.topics;
        topics
            .iter()
            .flat_map(TopicMetadata::partition_indexes)
            .collect()
    } else {
        PartitionChoice::resolve(&arguments.topic, &mut cluster)?
    };
    let open = cluster.open_transactions(&partitions)?;
    let hanging: Vec<Hanging> = cluster
        .hanging_transactions(open)?
        .iter()
        .map(Hanging::from)
        .collect();
    print(&if arguments.json {
        to_json(&hanging)
    } else {
        table(&hanging).to_string()
    })?;
    Ok(if hanging.is_empty() {
        Outcome::Done
    } else {
        Outcome::FoundFault
    })
}

pub(super) fn table(hanging: &[Hanging]) -> Table {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("START-OFFSET", Align::Right),
        ("PRODUCER", Align::Right),
        ("EPOCH", Align::Right),
        ("IDLE-FOR", Align::Right),
    ]);
    for row in hanging {
        table.push([
            row.topic.clone(),
            row.partition.to_string(),
            row.start_offset.to_string(),
            row.producer_id.to_string(),
            row.producer_epoch.to_string(),
            seconds(age_ms(row.last_timestamp_ms)),
        ]);
    }
    table
}
