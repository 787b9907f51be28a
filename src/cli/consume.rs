//! `corelog consume`: prints records as lines.

mod decoding;
mod end;
mod filter;
mod format;
mod output;
mod retry;
mod session;
mod share;
mod start;

use std::thread;
use std::time::Duration;

use clap::{Args, ValueEnum};

use corelog_base::model::{IsolationLevel, Offset, TimestampMs, counted};
use corelog_client::cluster::Cluster;
use corelog_client::membership::{Membership, REBALANCE_TIMEOUT};
use corelog_client::metadata::TopicPartition;
use corelog_client::share::ShareConsumer;
use corelog_client::wait::Wait;

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::print_notice;
use super::signals::on_first_signal;
use super::time::{parse_time, parse_timeout};
use decoding::DecodeArguments;
use end::Until;
use filter::Filter;
use format::RecordFormat;
use output::{Format, Output};
use session::{Bounds, Session, Timeouts};
use share::ShareSession;
use start::Start;

/// How long the cluster may be unavailable if `--timeout` is not given. This equals the group's session timeout.
const OUTAGE_DEFAULT: Duration = Duration::from_secs(45);

/// The shortest timeout for joining a group, however short `--timeout` is. Even a healthy group needs 3 s to form
/// (`group.initial.rebalance.delay.ms`, or one heartbeat interval).
const JOIN_TIMEOUT_MIN: Duration = Duration::from_secs(4);

/// The process exits at the latest this long after the first SIGINT or SIGTERM. The last offset commit and leaving the group take less.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Isolation {
    /// Print all records, including those of open and aborted transactions.
    #[value(alias = "read-uncommitted")]
    ReadUncommitted,
    /// Skip aborted records, and stop before the first record of an open transaction.
    #[value(alias = "read-committed")]
    ReadCommitted,
}

#[derive(Args, Debug)]
pub(super) struct ConsumeArguments {
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Read only these partitions (comma-separated).
    #[arg(long, short, value_delimiter = ',', conflicts_with = "group",
        value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Where to start: earliest, latest, an offset, or -N for the last N records of each partition. With --group, this applies only to
    /// partitions without a committed offset.
    #[arg(
        long,
        short = 'o',
        value_name = "WHERE",
        default_value = "earliest",
        allow_hyphen_values = true
    )]
    from: Start,
    /// Start at the first record at or after this time: 2026-11-30T08:00:00Z, milliseconds since 1970, or an age such as 2h.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "from")]
    from_time: Option<TimestampMs>,
    /// Join this consumer group: share the partitions with its other members, start at its committed offsets, and commit.
    #[arg(long, short)]
    group: Option<String>,
    /// Join this share group: take records from the same partitions as its other members, and accept each record that is printed.
    #[arg(long, value_name = "GROUP", conflicts_with_all = [
        "group", "partition", "from", "from_time", "until_end", "until_offset", "until_time", "isolation", "key", "key_base64", "header",
    ])]
    share_group: Option<String>,
    /// Exit after printing this many records.
    #[arg(long, short = 'n', value_name = "COUNT")]
    max_messages: Option<u64>,
    /// Exit when no record has arrived for this long, such as 5s. Time during which no broker is reachable does not count.
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    idle_timeout: Option<Duration>,
    /// Exit after the last record that exists when the command starts.
    #[arg(long, short = 'e')]
    until_end: bool,
    /// Stop each partition before this offset. Without --until-end, wait for a partition that has not reached it.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Stop each partition before its first record at or after this time. Takes the same values as --from-time.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until_time: Option<TimestampMs>,
    /// Which records of transactions to print.
    #[arg(
        long,
        alias = "isolation-level",
        value_name = "LEVEL",
        default_value = "read_uncommitted"
    )]
    isolation: Isolation,
    #[command(flatten)]
    filter: Filter,
    /// Output format of each record: %t topic, %p partition, %o offset, %T timestamp in ms, %k key, %v value, %h headers; \t, \n.
    #[arg(
        long,
        short,
        value_name = "FORMAT",
        default_value = "%v",
        conflicts_with = "json"
    )]
    format: RecordFormat,
    /// Text to print for a null key, value or header.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "null",
        conflicts_with = "json"
    )]
    null_marker: String,
    /// Print JSON, one document per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    decode: DecodeArguments,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(arguments: &ConsumeArguments) -> Result<Outcome, CliError> {
    check_range(arguments)?;
    let mut cluster = arguments.cluster.connect()?;
    cluster.set_isolation(match arguments.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    });
    let start = match arguments.from_time {
        Some(time) => Start::Time(time),
        None => arguments.from,
    };
    let partitions = partitions(&mut cluster, arguments)?;
    let format = match arguments.json {
        true => Format::Json,
        false => Format::Text {
            format: arguments.format.clone(),
            null: arguments.null_marker.clone(),
        },
    };
    let bounds = Bounds {
        records_max: arguments.max_messages,
        idle_timeout: arguments.idle_timeout,
        until: Until {
            log_end: arguments.until_end,
            offset: arguments.until_offset.map(Offset),
            time: arguments.until_time,
        },
    };
    let request = arguments.cluster.timeout();
    let timeouts = Timeouts {
        request,
        outage: arguments.cluster.timeout_or(OUTAGE_DEFAULT),
        join: arguments
            .cluster
            .timeout_or(REBALANCE_TIMEOUT + request)
            .max(JOIN_TIMEOUT_MIN),
    };
    stop_on_signal(cluster.wait().clone())?;
    let mut output = Output::new(format, arguments.decode.open(&arguments.cluster)?);
    let undecodable_count = if let Some(group) = &arguments.share_group {
        let consumer = ShareConsumer::new(group, &arguments.topics);
        ShareSession::new(consumer, bounds, timeouts, &mut output).run(&mut cluster)?;
        output.undecodable_count()
    } else {
        let mut session = Session::new(start, bounds, timeouts, arguments.filter.clone(), output);
        match &arguments.group {
            None => session.run_alone(&mut cluster, &partitions)?,
            Some(group) => {
                session.run_as_member(&mut cluster, Membership::new(group, &arguments.topics))?
            }
        }
        session.undecodable_count()
    };
    Ok(match undecodable_count {
        0 => Outcome::Done,
        _ => Outcome::FoundFault,
    })
}

fn check_range(arguments: &ConsumeArguments) -> Result<(), CliError> {
    if let (Start::Offset(from), Some(until)) = (arguments.from, arguments.until_offset)
        && until < from.0
    {
        return Err(CliError::Usage(format!(
            "--until-offset {until} is before --from {from}"
        )));
    }
    if let (Some(from), Some(until)) = (arguments.from_time, arguments.until_time)
        && until < from
    {
        return Err(CliError::Usage(
            "--until-time is before --from-time".to_owned(),
        ));
    }
    Ok(())
}

/// The partitions given with `--partition`, or else all partitions. Fails if a topic or partition does not exist.
fn partitions(
    cluster: &mut Cluster,
    arguments: &ConsumeArguments,
) -> Result<Vec<TopicPartition>, CliError> {
    let mut partitions = Vec::new();
    for name in &arguments.topics {
        let topic = cluster.topic(name)?;
        let there: Vec<TopicPartition> = topic.partition_indexes().collect();
        let wanted: Vec<TopicPartition> = match arguments.partition.is_empty() {
            true => there.clone(),
            false => arguments
                .partition
                .iter()
                .map(|&index| TopicPartition::new(name, index))
                .collect(),
        };
        if let Some(missing) = wanted.iter().find(|at| !there.contains(at)) {
            return Err(CliError::Input(format!(
                "{name} has {}, so there is no partition {}",
                counted(there.len(), "partition"),
                missing.partition
            )));
        }
        partitions.extend(wanted);
    }
    Ok(partitions)
}

/// The first SIGINT or SIGTERM interrupts every wait for the cluster, so that a member commits and leaves. A write to a full pipe cannot
/// be interrupted, so the process exits after `STOP_TIMEOUT` in any case.
fn stop_on_signal(wait: Wait) -> Result<(), CliError> {
    on_first_signal(move |signal| {
        wait.interrupt();
        thread::sleep(STOP_TIMEOUT);
        // Print from another thread, because stderr may be the same full pipe as stdout, and must not block the exit.
        let print = || print_notice("stopped while blocked on writing to stdout");
        drop(thread::Builder::new().spawn(print));
        thread::sleep(Duration::from_millis(100));
        signal_hook::low_level::exit(128 + signal);
    })
    .map_err(CliError::Signals)
}
