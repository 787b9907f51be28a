//! `corelog topic delete-records`.

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args};
use serde::Serialize;

use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::partition_choice::PartitionChoice;
use crate::cli::remote_deletion::{RemoteDeletion, announce_record_deletion, is_tiered};
use crate::cli::table::{Align, Table};
use crate::cli::time::{now, parse_time};
use crate::cli::{print, print_notice, to_json};
use corelog_base::model::{Offset, TimestampMs};
use corelog_client::cluster::Cluster;
use corelog_client::configs::{ConfigEntry, Resource};
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("which").required(true)))]
pub(in crate::cli) struct DeleteRecordsArguments {
    /// A topic, or some of its partitions.
    #[arg(value_name = "TOPIC[:0,1,...]", required = true)]
    topics: Vec<PartitionChoice>,
    /// Delete the records before this offset. No partition may end before it.
    #[arg(long, group = "which", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Delete the records before the first one at or after this time: 2026-11-30T08:00:00Z, milliseconds since 1970, or an age such as 2h.
    #[arg(long, group = "which", value_name = "TIME", value_parser = parse_time)]
    before_time: Option<TimestampMs>,
    /// Delete all records that exist now.
    #[arg(long, group = "which")]
    all: bool,
    /// Delete the records instead of only showing the plan. This cannot be undone.
    #[arg(long, short)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

/// One partition, as `--json` prints it.
#[derive(Debug, Serialize)]
struct Deletion {
    topic: String,
    partition: i32,
    start_offset: i64,
    new_start_offset: i64,
    end_offset: i64,
    state: State,
    /// What this deletes from the remote store. It has at most one entry, and is a list only to match the JSON of other commands.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    remote_deletions: Vec<RemoteDeletion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    /// The partition has no records to delete.
    Unchanged,
    Planned,
    Deleted,
    /// The broker refused, or did not answer. In the second case the records may be gone.
    Failed,
}

pub(super) fn run(arguments: &DeleteRecordsArguments) -> Result<Outcome, CliError> {
    // Reject a time in the future, which would delete everything. Likely causes are microseconds, a wrong year, or a local time without its zone.
    if arguments.before_time.is_some_and(|time| time > now()) {
        return Err(CliError::Usage(
            "--before-time is in the future (a time without a zone is UTC); to delete all records, use --all".to_owned(),
        ));
    }
    let mut cluster = arguments.cluster.connect()?;
    let partitions = PartitionChoice::resolve(&arguments.topics, &mut cluster)?;
    let mut tiered = BTreeSet::new();
    for topic in BTreeSet::from_iter(partitions.iter().map(|name| &name.topic)) {
        if is_tiered(&check_topic(&mut cluster, topic)?) {
            tiered.insert(topic);
        }
    }
    let mut plan = plan(&mut cluster, &partitions, arguments).inspect_err(|_| {
        if arguments.before_time.is_some() && !tiered.is_empty() {
            print_notice("nothing was deleted; --before-time needs the remote store, from which it would delete the oldest records first");
        }
    })?;
    let new_starts = plan
        .iter()
        .filter(|(name, row)| row.state == State::Planned && tiered.contains(&name.topic))
        .map(|(name, row)| (name.clone(), Offset(row.new_start_offset)));
    for deletion in announce_record_deletion(&mut cluster, new_starts) {
        if let Some(row) = plan.get_mut(&TopicPartition::new(&deletion.topic, deletion.partition)) {
            row.remote_deletions.push(deletion);
        }
    }
    let mut outcome = Ok(());
    if arguments.yes {
        let mut before = BTreeMap::new();
        for (name, row) in plan
            .iter_mut()
            .filter(|(_, row)| row.state == State::Planned)
        {
            before.insert(name.clone(), Offset(row.new_start_offset));
            row.state = State::Failed;
        }
        // Also send DeleteRecords if --before-offset equals the leader's log start offset. After tiering is switched off, a replica that is down
        // may still have records before that offset.
        for (name, row) in &plan {
            if row.start_offset > 0 && arguments.before_offset == Some(row.start_offset) {
                before.insert(name.clone(), Offset(row.start_offset));
            }
        }
        outcome = cluster.delete_records(&before, |name, start| {
            if let Some(row) = plan.get_mut(name).filter(|row| row.state == State::Failed) {
                (row.new_start_offset, row.state) = (start.0, State::Deleted);
            }
        });
    }
    let rows: Vec<_> = plan.into_values().collect();
    print(&if arguments.json {
        to_json(&rows)
    } else if arguments.yes {
        table(&rows).to_string()
    } else {
        format!(
            "{}\ndry run: nothing was deleted; add --yes to apply",
            table(&rows)
        )
    })?;
    outcome?;
    Ok(Outcome::Done)
}

/// Rejects a topic for which the broker would reject DeleteRecords, so that a dry run fails too. Returns the topic's configs.
fn check_topic(cluster: &mut Cluster, topic: &str) -> Result<Vec<ConfigEntry>, CliError> {
    if cluster.topic(topic)?.is_internal {
        return Err(CliError::Input(format!(
            "{topic} is an internal topic, whose records cannot be deleted"
        )));
    }
    let configs = cluster.describe_configs(&Resource::Topic(topic.to_owned()))?;
    let policy = configs.iter().find(|entry| entry.name == "cleanup.policy");
    match policy.and_then(|entry| entry.value.as_ref()) {
        Some(policy) if policy.contains("compact") && !policy.contains("delete") => {
            Err(CliError::Input(format!(
                "{topic} has cleanup.policy={policy}; records can be deleted only if the policy includes delete"
            )))
        }
        _ => Ok(configs),
    }
}

fn plan(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    arguments: &DeleteRecordsArguments,
) -> Result<BTreeMap<TopicPartition, Deletion>, CliError> {
    let starts = cluster.offsets(partitions, OffsetAt::Earliest)?;
    // Read the end offsets before the timestamp lookups, so that a record that arrives in between is never mistaken for an old record.
    let ends = cluster.offsets(partitions, OffsetAt::Latest)?;
    let times = match arguments.before_time {
        Some(time) => cluster.offsets(partitions, OffsetAt::Time(time))?,
        None => BTreeMap::new(),
    };
    let deletion = |name: &TopicPartition| {
        let end = ends[name].unwrap_or(Offset::ZERO);
        let start = starts[name].unwrap_or(end).min(end);
        let wanted = match arguments.before_offset.map(Offset) {
            Some(offset) if offset > end => {
                return Err(CliError::Input(format!(
                    "{name} ends at offset {end}, before {offset}; nothing was deleted. To delete all of its records, use --all"
                )));
            }
            Some(offset) => offset,
            None => times.get(name).copied().flatten().unwrap_or(end),
        };
        let new_start = wanted.clamp(start, end);
        let deletion = Deletion {
            topic: name.topic.clone(),
            partition: name.partition,
            start_offset: start.0,
            new_start_offset: new_start.0,
            end_offset: end.0,
            state: if new_start > start {
                State::Planned
            } else {
                State::Unchanged
            },
            remote_deletions: Vec::new(),
        };
        Ok((name.clone(), deletion))
    };
    partitions.iter().map(deletion).collect()
}

fn table(rows: &[Deletion]) -> Table {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("START", Align::Right),
        ("NEW-START", Align::Right),
        ("END", Align::Right),
        ("STATE", Align::Left),
    ]);
    for row in rows {
        let state = match row.state {
            State::Unchanged => "unchanged",
            State::Planned => "planned",
            State::Deleted => "deleted",
            State::Failed => "failed",
        };
        table.push([
            row.topic.clone(),
            row.partition.to_string(),
            row.start_offset.to_string(),
            row.new_start_offset.to_string(),
            row.end_offset.to_string(),
            state.to_owned(),
        ]);
    }
    table
}
