//! `corelog transaction`: lists, describes and aborts transactions.

mod abort;
mod describe;
mod hanging;
mod list;

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::partition_choice::PartitionChoice;
use super::time::parse_duration;

const STATES: [&str; 6] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
];

#[derive(Debug, Subcommand)]
pub(super) enum TransactionCommand {
    /// List the transactional ids with their state, or find hanging transactions.
    List(ListArguments),
    /// Show the producer, the state and the partitions of transactional ids.
    Describe(DescribeArguments),
    /// Abort an open transaction. This is a dry run unless --yes is given.
    Abort(AbortArguments),
}

#[derive(Args, Debug)]
pub(super) struct ListArguments {
    /// List only ids in these states (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = STATES, ignore_case = true)]
    state: Vec<String>,
    /// List only transactions that have been open for at least this long, such as 5m.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    older_than: Option<Duration>,
    /// List the transactions that are open in a partition but unknown to their coordinator. Exits with 3 if there are any.
    #[arg(long, conflicts_with_all = ["state", "older_than"])]
    hanging: bool,
    /// With --hanging, search only this topic, or some of its partitions; may be repeated.
    #[arg(long, value_name = "TOPIC[:0,1,...]", requires = "hanging")]
    topic: Vec<PartitionChoice>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct DescribeArguments {
    #[arg(value_name = "TRANSACTIONAL_ID", required = true)]
    ids: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("which").required(true)))]
pub(super) struct AbortArguments {
    /// Abort this id's transaction in all its partitions, and fence its producer.
    #[arg(value_name = "TRANSACTIONAL_ID", group = "which")]
    id: Option<String>,
    /// Abort a hanging transaction in this partition.
    #[arg(
        long,
        group = "which",
        value_name = "TOPIC:PARTITION",
        requires = "start_offset"
    )]
    topic: Option<PartitionChoice>,
    /// The first offset of the hanging transaction, as `list --hanging` shows it.
    #[arg(long, value_name = "OFFSET", conflicts_with = "id", value_parser = clap::value_parser!(i64).range(0..))]
    start_offset: Option<i64>,
    /// Abort the transaction instead of only showing it.
    #[arg(long, alias = "execute")]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(command: TransactionCommand) -> Result<Outcome, CliError> {
    match command {
        TransactionCommand::List(arguments) if arguments.hanging => hanging::run(&arguments),
        TransactionCommand::List(arguments) => list::run(&arguments),
        TransactionCommand::Describe(arguments) => describe::run(&arguments),
        TransactionCommand::Abort(arguments) => abort::run(&arguments),
    }
}
