//! `corelog group`: lists, describes and deletes consumer groups and share groups, and resets or deletes their offsets.

mod delete;
mod describe;
mod describe_share;
mod list;
mod reset;

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};

use corelog_base::model::{Offset, TimestampMs};
use corelog_client::cluster::Cluster;
use corelog_client::lag::{self, ClusterLeaders, Lag, Lags, Progress};

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::help;
use super::partition_choice::PartitionChoice;
use super::time::{parse_time, parse_timeout};

#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List the groups with their lag.
    #[command(after_long_help = help::GROUP_LIST)]
    List(ListArguments),
    /// Show members, committed offsets and lag of groups. A share group has start offsets, redeliveries and records given up.
    Describe(DescribeArguments),
    /// Delete groups and their committed offsets. A group must have no members.
    Delete(DeleteArguments),
    /// Reset a group's committed offsets, or a share group's start offsets. This is a dry run unless --yes is given.
    /// The group must have no members.
    ResetOffsets(ResetArguments),
    /// Delete a group's committed offsets for some partitions. No member may be subscribed to the topic.
    /// A share group must have no members, and takes only whole topics.
    DeleteOffsets(DeleteOffsetsArguments),
}

#[derive(Args, Debug)]
pub(super) struct ListArguments {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct DescribeArguments {
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    /// Repeat until interrupted. With --json, print one line each time.
    #[arg(long, short)]
    watch: bool,
    /// The pause between two updates of --watch.
    #[arg(long, value_name = "DURATION", default_value = "2s", requires = "watch", value_parser = parse_timeout)]
    interval: Duration,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct DeleteArguments {
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
pub(super) struct DeleteOffsetsArguments {
    #[arg(value_name = "GROUP")]
    group: String,
    /// A topic, or some of its partitions; may be repeated.
    #[arg(long, value_name = "TOPIC[:0,1,...]", required = true)]
    topic: Vec<PartitionChoice>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("which").required(true)))]
pub(super) struct ResetArguments {
    #[arg(value_name = "GROUP")]
    group: String,
    /// A topic, or some of its partitions; may be repeated.
    #[arg(long, group = "which", value_name = "TOPIC[:0,1,...]")]
    topic: Vec<PartitionChoice>,
    /// All partitions for which the group has a committed offset.
    #[arg(long, group = "which")]
    all_topics: bool,
    #[command(flatten)]
    target: TargetArguments,
    /// If the group does not exist, create a share group instead of a consumer group.
    #[arg(long)]
    share: bool,
    /// Apply the new offsets instead of only showing them.
    #[arg(long, alias = "execute")]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

/// The new position of the group.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("target").required(true)))]
struct TargetArguments {
    /// Reset to the log start offset.
    #[arg(long, group = "target")]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long, group = "target")]
    to_latest: bool,
    /// Keep the committed offset; for a partition without one, use the latest offset.
    #[arg(long, group = "target")]
    to_current: bool,
    /// Reset to this offset, or to the nearest valid one.
    #[arg(long, group = "target", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time: 2026-11-30T08:00:00Z, milliseconds since 1970, or an age such as 2h.
    #[arg(long, group = "target", value_name = "TIME", value_parser = parse_time)]
    to_time: Option<TimestampMs>,
    /// Move the offsets forward by this number, or back if it is negative, within the partition's range.
    #[arg(
        long,
        group = "target",
        value_name = "COUNT",
        allow_negative_numbers = true
    )]
    shift_by: Option<i64>,
}

/// The offset to which a group is reset in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Current,
    Offset(Offset),
    Time(TimestampMs),
    Shift(i64),
}

impl TargetArguments {
    fn target(&self) -> Target {
        match self {
            Self {
                to_offset: Some(offset),
                ..
            } => Target::Offset(Offset(*offset)),
            Self {
                to_time: Some(time),
                ..
            } => Target::Time(*time),
            Self {
                shift_by: Some(count),
                ..
            } => Target::Shift(*count),
            Self {
                to_earliest: true, ..
            } => Target::Earliest,
            Self {
                to_latest: true, ..
            } => Target::Latest,
            Self { .. } => Target::Current,
        }
    }
}

/// Formats an optional number as a table cell, with "-" for `None`.
fn number(number: Option<i64>) -> String {
    number.map_or("-".to_owned(), |number| number.to_string())
}

/// Without a space, so that a script can split a row at spaces.
fn time_lag(lag: Lag) -> String {
    (lag.seconds).map_or("-".to_owned(), |seconds| format!("{seconds:.0}s"))
}

/// The lag in the first line of a description.
fn total_lag(lag: Lag) -> String {
    (lag.records).map_or("unknown".to_owned(), |records| records.to_string())
}

/// A failure only leaves lags unknown, because the rest of the output is useful without them.
fn measure(cluster: &mut Cluster, groups: &[Progress]) -> Vec<Lags> {
    let mut leaders = ClusterLeaders::new(cluster);
    let lags = lag::measure(&mut leaders, groups);
    if let Some(error) = leaders.into_error() {
        super::print_notice(&format!("the lag of some partitions is unknown: {error}"));
    }
    lags
}

pub(super) fn run(command: GroupCommand) -> Result<Outcome, CliError> {
    match command {
        GroupCommand::List(arguments) => list::run(&arguments),
        GroupCommand::Describe(arguments) => describe::run(&arguments),
        GroupCommand::Delete(arguments) => delete::run(&arguments),
        GroupCommand::ResetOffsets(arguments) => reset::run(&arguments),
        GroupCommand::DeleteOffsets(arguments) => delete::run_offsets(&arguments),
    }
}
