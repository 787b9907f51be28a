//! The flags of `corelog-perf run`. `plan` merges them with the driver and the workload, and validates the result.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};

use crate::input::quantity::{self, Bytes};
use crate::input::replay_from::ReplayFrom;
use crate::kafka::compression::Compression;
use crate::load::keys::KeyDistributor;
use crate::probe::broker_metrics::MetricsUrl;
use crate::setup::offer::{Hold, RateTerm};
use crate::setup::workload;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AuditArg {
    /// Read every record back and check it against what the producers were told
    Full,
    /// Compare the number of acked records with the high watermarks
    Watermark,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GroupAssignmentArg {
    Range,
    #[value(name = "roundrobin")]
    RoundRobin,
    None,
}

/// The groups of `run --help`.
const CLUSTER: &str = "Cluster and topic";
const OFFERED: &str = "Offered load";
const RECORDS: &str = "Records";
const PRODUCERS: &str = "Producers";
const CONSUMERS: &str = "Consumers";
const MEASURED: &str = "What is measured beside it";
const REPORT: &str = "Report";

#[derive(Args)]
pub struct RunArgs {
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// Set for the warm-up rounds of `versus`, to drop the backlog of a workload file
    #[arg(skip)]
    pub skip_backlog: bool,
    /// A built-in workload, or the path of a workload file of the OpenMessaging Benchmark: it ends in .yaml or
    /// .yml or has a '/'
    #[arg(default_value = workload::DEFAULT)]
    pub workload: String,
    /// Driver file of the OpenMessaging Benchmark for Kafka or Redpanda: cluster, topic, producer and consumer settings. What it
    /// leaves unset has the default of Kafka's Java client, such as acks=all and idempotence
    #[arg(help_heading = CLUSTER, long, value_name = "FILE")]
    pub driver: Option<PathBuf>,
    /// Address of any broker, or several separated by commas; without a port 9092 [default: the driver's, or
    /// $CORELOG_BOOTSTRAP, or 127.0.0.1:9092]
    #[arg(help_heading = CLUSTER, long, short)]
    pub bootstrap: Option<String>,
    /// Load offered: 200MB/s, 50000msg/s, max, or a share of the max measured before in this run, as in max,20%;
    /// rising rates as ramp:50MB/s..400MB/s:8; search, or search:START, looks for the highest rate that holds --hold
    /// [default: the workload's]
    #[arg(help_heading = OFFERED, long, value_delimiter = ',')]
    pub rate: Vec<RateTerm>,
    /// What a searched rate must hold: keep-up, or that within a latency (p50, p90, p99, p99.9, max), as p99:10ms
    /// [default: keep-up]
    #[arg(help_heading = OFFERED, long, value_name = "keep-up|QUANTILE:TIME")]
    pub hold: Option<Hold>,
    /// How long each try of a search is measured; the rate that is found is then measured for --duration
    /// [default: 5s, or --duration if that is shorter]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub try_duration: Option<Duration>,
    /// How long each rate is measured [default: the workload file's, or 20s]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub duration: Option<Duration>,
    /// Load before that which does not count [default: the workload file's, or 2s]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub warmup: Option<Duration>,
    /// Payload of a record [default: the workload's]
    #[arg(help_heading = RECORDS, long)]
    pub message_size: Option<Bytes>,
    /// Largest record batch, before compression [default: the driver's, or the workload's]
    #[arg(help_heading = PRODUCERS, long)]
    pub batch_bytes: Option<Bytes>,
    /// Largest Produce request, if batches of several partitions are due together [default: the driver's, or 1MB]
    #[arg(help_heading = PRODUCERS, long)]
    pub request_bytes: Option<Bytes>,
    /// Topics, each with partitions, producers and subscriptions of its own [default: the workload's]
    #[arg(help_heading = CLUSTER, long)]
    pub topics: Option<u32>,
    /// Partitions of each topic [default: the workload's]
    #[arg(help_heading = CLUSTER, long)]
    pub partitions: Option<u32>,
    /// Copies of each partition [default: the driver's, or 1]
    #[arg(help_heading = CLUSTER, long)]
    pub replication: Option<u16>,
    /// Use this topic, created if it is not there, and keep it; of several topics each has a number behind the
    /// name [default: a new one that is deleted afterwards]
    #[arg(help_heading = CLUSTER, long)]
    pub topic: Option<String>,
    /// Setting of the created topic, as flush.messages=1; may be repeated
    #[arg(help_heading = CLUSTER, long = "topic-config", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub topic_settings: Vec<(String, String)>,
    /// Keep the topic that was created
    #[arg(help_heading = CLUSTER, long)]
    pub keep_topic: bool,
    /// Which replicas must have a record before it is confirmed [default: the driver's, or 1]
    #[arg(help_heading = PRODUCERS, long)]
    pub acks: Option<AcksArg>,
    /// How long the first record of a batch may wait for more [default: the driver's, or 5]
    #[arg(help_heading = PRODUCERS, long)]
    pub linger_ms: Option<u64>,
    /// Requests under way from one producer to one broker [default: the driver's, or 5]
    #[arg(help_heading = PRODUCERS, long)]
    pub in_flight: Option<usize>,
    /// Producer threads of each topic; 0 reads a topic that is there, with --topic and --replay-consumers [default: the workload's]
    #[arg(help_heading = PRODUCERS, long)]
    pub producers: Option<u32>,
    /// Sets of consumers of each topic; every set reads every record [default: the workload's]
    #[arg(help_heading = CONSUMERS, long)]
    pub subscriptions: Option<u32>,
    /// Consumers of each subscription, which follow the producers and share its partitions; 0 measures producing alone [default: the workload's]
    #[arg(help_heading = CONSUMERS, long)]
    pub consumers: Option<u32>,
    /// How a subscription's consumers get their partitions: as members of a group, by one of Kafka's assignors, or each the same
    /// ones for good [default: the driver's; with a workload file range, otherwise none]
    #[arg(help_heading = CONSUMERS, long, value_name = "range|roundrobin|none")]
    pub group_assignment: Option<GroupAssignmentArg>,
    /// How often the members of a group commit where they stand; 0s: after each fetch [default: the driver's, or 5s]
    #[arg(help_heading = CONSUMERS, long, value_name = "TIME", value_parser = quantity::duration)]
    pub commit_interval: Option<Duration>,
    /// So often a member of each group leaves and comes back, one after the other
    #[arg(help_heading = CONSUMERS, long, value_name = "TIME", value_parser = quantity::duration)]
    pub rebalance_every: Option<Duration>,
    /// Pause the consumers after the warm-up until this much is unread, over all subscriptions, then measure how long they take to
    /// catch up while producers go on; the load lasts for --duration after that [default: the workload's]
    #[arg(help_heading = OFFERED, long, value_name = "SIZE", value_parser = quantity::bytes_with_unit)]
    pub backlog: Option<Bytes>,
    /// Which share of the backlog must be read for it to count as drained, from 0 to 1 [default: the workload's, or 1]
    #[arg(help_heading = OFFERED, long, value_name = "RATIO")]
    pub backlog_drain_ratio: Option<f64>,
    /// Consumers of each topic that read it from --replay-from to its end over and over, each all of it, while the load goes on
    #[arg(help_heading = CONSUMERS, long, value_name = "COUNT", default_value_t = 0)]
    pub replay_consumers: u32,
    /// Where they begin: earliest, an offset, a time as 2026-11-30T08:00:00Z, or how long ago as -10m [default: earliest]
    #[arg(help_heading = CONSUMERS, long, value_name = "PLACE", allow_hyphen_values = true)]
    pub replay_from: Option<ReplayFrom>,
    /// They read to the end once and not over and over
    #[arg(help_heading = CONSUMERS, long)]
    pub replay_once: bool,
    /// Let these workers put the load on instead of this process: HOST:PORT each, separated by commas, where
    /// 'corelog-perf worker' listens; producers and consumers are dealt out to them
    #[arg(help_heading = OFFERED, long, value_name = "ADDRESSES", value_delimiter = ',')]
    pub workers: Vec<String>,
    /// Codec of the batches [default: the driver's, or none]
    #[arg(help_heading = RECORDS, long)]
    pub compression: Option<Compression>,
    /// Share of random bytes in a payload, from 0 to 1; the rest is zeros and compresses [default: the workload's]
    #[arg(help_heading = RECORDS, long, value_name = "RATIO")]
    pub random_bytes_ratio: Option<f64>,
    /// Cut the payloads from this file, one after the other, as many as a batch holds [default: the workload's]
    #[arg(help_heading = RECORDS, long, value_name = "FILE", conflicts_with = "random_bytes_ratio")]
    pub payload_file: Option<PathBuf>,
    /// Which keys the records have [default: the workload's]
    #[arg(help_heading = RECORDS, long)]
    pub keys: Option<KeyDistributor>,
    /// How many different keys there are [default: 10000]
    #[arg(help_heading = RECORDS, long)]
    pub key_count: Option<u32>,
    /// How uneven zipf is: the n-th key comes 1/n^EXPONENT as often as the first [default: 0.99]
    #[arg(help_heading = RECORDS, long, value_name = "EXPONENT")]
    pub zipf_exponent: Option<f64>,
    /// Number the batches so that the broker drops repeats; needs --acks all [default: the driver's, or false]
    #[arg(help_heading = PRODUCERS, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    pub idempotence: Option<bool>,
    /// How long each read afterwards may take; 0s leaves them out
    #[arg(help_heading = CONSUMERS, long, default_value = "3s", value_parser = quantity::duration)]
    pub read_duration: Duration,
    /// How much at the log's end the read from memory goes over again and again
    #[arg(help_heading = CONSUMERS, long, default_value = "64MB")]
    pub recent_bytes: Bytes,
    /// Largest answer to a fetch [default: the driver's, or 16MiB]
    #[arg(help_heading = CONSUMERS, long)]
    pub fetch_bytes: Option<Bytes>,
    /// Proof at the end that nothing was lost
    #[arg(help_heading = MEASURED, long, default_value = "full")]
    pub audit: AuditArg,
    /// Processes of the brokers on this machine, separated by commas; what they use is added up [default: who listens at the
    /// cluster's addresses, if they are of this machine]
    #[arg(help_heading = MEASURED, long, value_delimiter = ',', value_name = "PID")]
    pub broker_pid: Vec<u32>,
    /// Prometheus pages of brokers on other machines, as http://10.0.0.1:9644/metrics, separated by commas: CPU time, memory, disk and
    /// network bytes as they tell them
    #[arg(help_heading = MEASURED, long, value_delimiter = ',', value_name = "URL")]
    pub broker_metrics: Vec<MetricsUrl>,
    /// Where to measure the disk [default: beside the broker's log directory, if that is on this machine]
    #[arg(help_heading = MEASURED, long)]
    pub baseline_dir: Option<PathBuf>,
    /// How long each baseline measurement takes, before and after the load; 0s leaves them out
    #[arg(help_heading = MEASURED, long, default_value = "200ms", value_parser = quantity::duration)]
    pub baseline_seconds: Duration,
    /// Size of the file that the disk baseline overwrites and reads
    #[arg(help_heading = MEASURED, long, default_value = "256MiB")]
    pub baseline_bytes: Bytes,
    /// Duration of the sustained write to fresh disk space, which stops early at 8 GiB or a quarter of the free space; 0s skips it
    /// [default: 10 times --baseline-seconds]
    #[arg(help_heading = MEASURED, long, value_name = "TIME", value_parser = quantity::duration)]
    pub baseline_sustained: Option<Duration>,
    /// Runs, one after the other, and how far they lie apart; each has its report
    #[arg(help_heading = REPORT, long, default_value_t = 1)]
    pub runs: u32,
    /// Write only the report's JSON, to this file
    #[arg(help_heading = REPORT, long)]
    pub json: Option<PathBuf>,
    /// Write report.html, report.json, report.txt and the raw histograms into this directory, which is new, or empty
    /// [default, without --json: results/DATE-WORKLOAD]
    #[arg(help_heading = REPORT, long)]
    pub out: Option<PathBuf>,
}

/// Why a stored command line is not one of a run.
#[derive(Debug, thiserror::Error)]
pub enum ArgvError {
    #[error("{0}")]
    Refused(#[from] clap::Error),
    #[error("the subcommand is '{0}', not 'run'")]
    NotARun(String),
}

/// Parses `corelog-perf run ...` without depending on the other subcommands.
#[derive(Parser)]
#[command(name = "corelog-perf")]
enum RunCommand {
    Run(Box<RunArgs>),
    #[command(external_subcommand)]
    Other(Vec<String>),
}

impl RunArgs {
    /// From a whole command line, `corelog-perf run ...`.
    pub fn from_argv(argv: Vec<String>) -> Result<Self, ArgvError> {
        match RunCommand::try_parse_from(&argv)? {
            RunCommand::Run(run) => Ok(Self { argv, ..*run }),
            RunCommand::Other(words) => Err(ArgvError::NotARun(
                words.into_iter().next().unwrap_or_default(),
            )),
        }
    }
}

fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("'{text}' is not NAME=VALUE")),
    }
}
