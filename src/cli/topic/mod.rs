//! `corelog topic`: creates, lists, describes, alters, deletes and restores topics, deletes their oldest records, and finds hot keys.

mod alter;
mod create;
mod delete;
mod delete_records;
mod describe;
mod hot;
mod list;
mod restore;

use clap::{Args, Subcommand};

use super::assignment::parse_assignment;
use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::help;
use super::reassign::{MOVE_HELP, MoveOptions};
use delete_records::DeleteRecordsArguments;
use hot::HotArguments;
use restore::RestoreArguments;

#[derive(Debug, Subcommand)]
pub(super) enum TopicCommand {
    /// Create topics.
    Create(CreateArguments),
    /// List the topics with their sizes.
    #[command(after_long_help = help::TOPIC_LIST)]
    List(ListArguments),
    /// Show the configs, leaders, replicas and offsets of topics.
    Describe(DescribeArguments),
    /// Add partitions to a topic, or change its configs or its replication factor.
    #[command(after_help = format!("--replication-factor moves replicas. {MOVE_HELP}"))]
    Alter(AlterArguments),
    /// Delete topics and all their records, including those in the remote store.
    #[command(after_long_help = help::REMOTE_DELETIONS)]
    Delete(DeleteArguments),
    /// Delete the oldest records of partitions. This is a dry run unless --yes is given.
    #[command(after_long_help = format!("{}\n\n{}", help::DELETE_RECORDS, help::REMOTE_DELETIONS))]
    DeleteRecords(DeleteRecordsArguments),
    /// Show the hottest partitions, shards and keys of a topic.
    #[command(after_long_help = help::HOT)]
    Hot(HotArguments),
    /// Restore a tiered topic, with its offsets and configs, from the objects that any cluster has left in a remote store.
    #[command(after_long_help = help::RESTORE)]
    Restore(RestoreArguments),
}

#[derive(Args, Debug)]
pub(super) struct CreateArguments {
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas of each partition [default: the broker's default.replication.factor]
    #[arg(long, short, value_name = "N", visible_aliases = ["replication", "copies"], value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic config; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, String)>,
    /// Succeed without changes if a topic already exists.
    #[arg(long)]
    if_not_exists: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct ListArguments {
    /// Also show internal topics, such as __consumer_offsets.
    #[arg(long)]
    internal: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct DescribeArguments {
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct AlterArguments {
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// New number of partitions; must be higher than the current number.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Set a topic config; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, String)>,
    /// Reset a topic config to its default; may be repeated.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// New number of replicas of each partition.
    #[arg(long, short, value_name = "N", conflicts_with_all = ["partitions", "set", "unset"], value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    #[command(flatten)]
    options: MoveOptions,
}

#[derive(Args, Debug)]
pub(super) struct DeleteArguments {
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Succeed if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Delete nothing, and show what would be deleted from the remote store.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(command: TopicCommand) -> Result<Outcome, CliError> {
    match command {
        TopicCommand::Create(arguments) => create::run(&arguments),
        TopicCommand::List(arguments) => list::run(&arguments),
        TopicCommand::Describe(arguments) => describe::run(&arguments),
        TopicCommand::Alter(arguments) => alter::run(&arguments),
        TopicCommand::Delete(arguments) => delete::run(&arguments),
        TopicCommand::DeleteRecords(arguments) => delete_records::run(&arguments),
        TopicCommand::Hot(arguments) => hot::run(&arguments),
        TopicCommand::Restore(arguments) => restore::run(&arguments),
    }
}
