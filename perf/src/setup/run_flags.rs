//! The flags of `corelog-perf run`. `plan` merges them with the driver and the workload, and validates the result.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use corelog_client::bootstrap::without_login;
use corelog_client::security::{SecurityArguments, without_quoted_secret};
use corelog_report::analysis::conditions::FailOn;
use corelog_report::model::run::Hold;

use crate::input::quantity::{self, Bytes};
use crate::input::replay_from::ReplayFrom;
use crate::kafka::compression::Compression;
use crate::load::keys::KeyDistributor;
use crate::probe::broker_metrics::MetricsUrl;
use crate::setup::offer::RateTerm;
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
    /// Check every record against its ack, during the load if retention could delete it
    Full,
    /// Compare the number and the offsets of acknowledged records with the high watermarks
    Watermark,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GroupAssignmentArg {
    Range,
    #[value(name = "roundrobin")]
    RoundRobin,
    Uniform,
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GroupProtocolArg {
    Classic,
    Consumer,
}

/// The headings in `run --help`.
const CLUSTER: &str = "Cluster and topic";
const OFFERED: &str = "Offered load";
const RECORDS: &str = "Records";
const PRODUCERS: &str = "Producers";
const CONSUMERS: &str = "Consumers";
const MEASURED: &str = "Audit, broker resources and baselines";
const REPORT: &str = "Report";

/// Which properties of `--command-config` a run applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientFileUse {
    #[default]
    Everything,
    /// Only the connection properties, for `rerun`. The other properties come from the old report, and the run warns if the file now differs.
    Recorded,
    /// Only the connection properties. The calling subcommand defines its own loads, and warns that the file's other properties are ignored.
    Connection,
}

/// The options that another subcommand, such as `unit-costs` or `reproduce`, sets for a run that it starts internally.
#[derive(Clone, Default)]
pub struct Embedding {
    pub client_file_use: ClientFileUse,
    /// Whether the run is against a replicated cluster that `local` started. This makes acks=all the default.
    pub is_replicated: bool,
    /// Gives client properties the defaults of Kafka's Java client, as a driver file does.
    pub has_java_defaults: bool,
    /// Shows no progress, only warnings.
    pub is_quiet: bool,
    /// Measures brokers only through `--broker-metrics`, even if they run on this machine.
    pub ignores_processes: bool,
    /// Runs with the same number may share a load-generating worker, which otherwise serves one run at a time.
    pub worker_group: Option<u64>,
    /// Once set, the load ends as if its duration had passed, and the audit follows.
    pub ends_load: Arc<AtomicBool>,
}

#[derive(Args, Clone)]
pub struct RunArgs {
    #[arg(skip)]
    pub embedding: Embedding,
    /// The whole command line, for the report
    #[arg(skip)]
    pub argv: Vec<String>,
    /// Set for the warm-up rounds of `versus`, to drop the backlog of a workload file
    #[arg(skip)]
    pub skip_backlog: bool,
    /// A built-in workload, a load file or an OpenMessaging Benchmark workload file (a path that ends in .yaml or .yml, or contains a '/')
    #[arg(default_value = workload::DEFAULT)]
    pub workload: String,
    /// OpenMessaging Benchmark driver file for Kafka or Redpanda, with cluster, topic, producer and consumer configs. Configs that
    /// it omits take the defaults of Kafka's Java client, such as acks=all and idempotence
    #[arg(help_heading = CLUSTER, long, value_name = "FILE")]
    pub driver: Option<PathBuf>,
    /// Kafka producer or consumer property, such as linger.ms=20; may be repeated. The load also applies such properties from
    /// --command-config. Other flags override this one, which overrides --command-config, which overrides the driver
    #[arg(help_heading = CLUSTER, long = "command-property", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub command_properties: Vec<(String, String)>,
    /// Bootstrap servers, separated by commas; the default port is 9092 [default: from --command-config or the driver, or
    /// $CORELOG_BOOTSTRAP, or 127.0.0.1:9092]
    #[arg(help_heading = CLUSTER, long, short, value_parser = without_login)]
    pub bootstrap: Option<String>,
    /// Rates to offer, separated by commas: 200MB/s, 50000msg/s, max, or a percentage of an earlier max, as in max,20%.
    /// ramp:50MB/s..400MB/s:8 offers 8 rising rates. search or search:START finds the highest rate that meets --hold [default: from the
    /// workload]
    #[arg(help_heading = OFFERED, long, value_delimiter = ',')]
    pub rate: Vec<RateTerm>,
    /// Offer the workload's own rate times this factor, such as 0.1 or 3
    #[arg(help_heading = OFFERED, long, value_name = "FACTOR", conflicts_with = "rate", value_parser = scale, allow_hyphen_values = true)]
    pub scale: Option<f64>,
    /// If only a busy disk suggests a limit at the rate max, double the producers in short trials
    /// until the rate stops rising. `local` always does this
    #[arg(help_heading = OFFERED, long)]
    pub saturate: bool,
    /// Condition for a search: keep-up (no growing backlog), or also a limit on p50, p90, p99, p99.9 or max latency, such as
    /// p99:10ms, or e2e-p99:20ms from end to end [default: keep-up]
    #[arg(help_heading = OFFERED, long, value_name = "keep-up|QUANTILE:TIME")]
    pub hold: Option<Hold>,
    /// Duration of each search trial; the final rate is then measured for --duration [default: 5s, or --duration if that is shorter]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub try_duration: Option<Duration>,
    /// Measurement time at each rate [default: from the workload file, or 20s]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub duration: Option<Duration>,
    /// Unmeasured load before each measurement [default: from the workload file, or 2s]
    #[arg(help_heading = OFFERED, long, value_parser = quantity::duration)]
    pub warmup: Option<Duration>,
    /// Size of a record's value [default: from the workload]
    #[arg(help_heading = RECORDS, long)]
    pub message_size: Option<Bytes>,
    /// Maximum size of a record batch, estimated after compression [default: from the driver, or from the workload]
    #[arg(help_heading = PRODUCERS, long)]
    pub batch_bytes: Option<Bytes>,
    /// Maximum size of a Produce request that carries batches for several partitions [default: from the driver, or 1MB]
    #[arg(help_heading = PRODUCERS, long)]
    pub request_bytes: Option<Bytes>,
    /// Number of topics; each has its own partitions, producers and subscriptions [default: from the workload]
    #[arg(help_heading = CLUSTER, long)]
    pub topics: Option<u32>,
    /// Partitions per topic [default: from the workload]
    #[arg(help_heading = CLUSTER, long)]
    pub partitions: Option<u32>,
    /// Replication factor of the created topics [default: from the driver, or 1]
    #[arg(help_heading = CLUSTER, long = "replication-factor", value_name = "COUNT")]
    pub replication: Option<u16>,
    /// Use this topic, create it if needed, and keep it; an existing topic keeps its partitions, replicas and configs. With several topics, a number is appended to the name [default: a temporary
    /// topic]
    #[arg(help_heading = CLUSTER, long)]
    pub topic: Option<String>,
    /// Produce to --topic even if it has an application's records. Retention and compaction may then
    /// delete those, and its consumers get the load's records
    #[arg(help_heading = CLUSTER, long, requires = "topic")]
    pub allow_data_loss: bool,
    /// Config of the created topics, such as flush.messages=1; may be repeated
    #[arg(help_heading = CLUSTER, long = "topic-config", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub topic_settings: Vec<(String, String)>,
    /// Do not delete the created topics after the run
    #[arg(help_heading = CLUSTER, long)]
    pub keep_topic: bool,
    /// The producers' acks config [default: from the driver, or 1]
    #[arg(help_heading = PRODUCERS, long)]
    pub acks: Option<AcksArg>,
    /// How long a batch waits for more records (linger.ms) [default: from the driver, or 5]
    #[arg(help_heading = PRODUCERS, long)]
    pub linger_ms: Option<u64>,
    /// Maximum requests in flight per producer and broker [default: from the driver, or 5]
    #[arg(help_heading = PRODUCERS, long)]
    pub in_flight: Option<usize>,
    /// Producer threads per topic; 0 only reads an existing topic, with --topic and --replay-consumers [default: from the workload]
    #[arg(help_heading = PRODUCERS, long)]
    pub producers: Option<u32>,
    /// Subscriptions per topic; each subscription reads every record [default: from the workload]
    #[arg(help_heading = CONSUMERS, long)]
    pub subscriptions: Option<u32>,
    /// Consumers per subscription, which share its partitions and read at the log end; 0 measures only producing [default: from the
    /// workload]
    #[arg(help_heading = CONSUMERS, long)]
    pub consumers: Option<u32>,
    /// Make each subscription a consumer group with this assignor; none assigns fixed partitions without a group [default: from the
    /// driver; otherwise range with a workload file and none without]
    #[arg(help_heading = CONSUMERS, long, value_name = "range|roundrobin|uniform|none")]
    pub group_assignment: Option<GroupAssignmentArg>,
    /// Make each subscription a consumer group with this protocol. consumer is KIP-848, whose assignors are uniform (its default) and
    /// range [default: from the driver, or classic]
    #[arg(help_heading = CONSUMERS, long, value_name = "classic|consumer")]
    pub group_protocol: Option<GroupProtocolArg>,
    /// How often group members commit their offsets; 0s commits after each fetch [default: from the driver, or 5s]
    #[arg(help_heading = CONSUMERS, long, value_name = "TIME", value_parser = quantity::duration)]
    pub commit_interval: Option<Duration>,
    /// Force rebalances: at this interval, one member of each group leaves and rejoins
    #[arg(help_heading = CONSUMERS, long, value_name = "TIME", value_parser = quantity::duration)]
    pub rebalance_every: Option<Duration>,
    /// After the warm-up, pause the consumers until this much is unread across all subscriptions. Then measure how fast they catch
    /// up while the producers continue. The load runs for --duration after that [default: from the workload]
    #[arg(help_heading = OFFERED, long, value_name = "SIZE", value_parser = quantity::bytes_with_unit)]
    pub backlog: Option<Bytes>,
    /// Fraction of the backlog that must be read before it counts as drained, from 0 to 1 [default: from the workload, or 1]
    #[arg(help_heading = OFFERED, long, value_name = "RATIO")]
    pub backlog_drain_ratio: Option<f64>,
    /// Additional consumers per topic; during the load, each repeatedly reads the whole topic from --replay-from to the end
    #[arg(help_heading = CONSUMERS, long, value_name = "COUNT", default_value_t = 0)]
    pub replay_consumers: u32,
    /// Where replay consumers start: earliest, an offset, a time such as 2026-11-30T08:00:00Z, an age such as -10m, or spread (evenly
    /// spaced over the log, a different position for each consumer) [default: earliest]
    #[arg(help_heading = CONSUMERS, long, value_name = "POSITION", allow_hyphen_values = true)]
    pub replay_from: Option<ReplayFrom>,
    /// Replay consumers read to the end only once
    #[arg(help_heading = CONSUMERS, long)]
    pub replay_once: bool,
    /// Generate the load on these 'corelog-perf worker' processes (HOST:PORT, separated by commas) instead of locally; producers and
    /// consumers are distributed among them
    #[arg(help_heading = OFFERED, long, value_name = "ADDRESSES", value_delimiter = ',')]
    pub workers: Vec<String>,
    /// Compression codec of the batches [default: from the driver, or none]
    #[arg(help_heading = RECORDS, long)]
    pub compression: Option<Compression>,
    /// Generate text like JSON whose full batches compress by this ratio [default: from the
    /// workload, or 2]
    #[arg(help_heading = RECORDS, long, value_name = "RATIO", conflicts_with_all = ["random_bytes_ratio", "payload_file"], value_parser = quantity::factor)]
    pub compression_ratio: Option<f64>,
    /// Fraction of random bytes in a payload, from 0 to 1; the rest is zeros, which compress well [default: from the workload]
    #[arg(help_heading = RECORDS, long, value_name = "RATIO")]
    pub random_bytes_ratio: Option<f64>,
    /// Send this whole file, of at most 1 GiB, in slices of the message size [default: from the workload]
    #[arg(help_heading = RECORDS, long, value_name = "FILE", conflicts_with = "random_bytes_ratio")]
    pub payload_file: Option<PathBuf>,
    /// Distribution of record keys [default: from the workload]
    #[arg(help_heading = RECORDS, long)]
    pub keys: Option<KeyDistributor>,
    /// Number of distinct keys [default: 10000]
    #[arg(help_heading = RECORDS, long)]
    pub key_count: Option<u32>,
    /// Skew of --keys zipf: the n-th key occurs 1/n^EXPONENT times as often as the first [default: 0.99]
    #[arg(help_heading = RECORDS, long, value_name = "EXPONENT")]
    pub zipf_exponent: Option<f64>,
    /// Use idempotent producers; needs --acks all [default: from the driver, or false]
    #[arg(help_heading = PRODUCERS, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    pub idempotence: Option<bool>,
    /// Use transactions, and commit each after this many records. Consumers and the audit then use read_committed [default: from the driver]
    #[arg(help_heading = PRODUCERS, long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub transaction_records: Option<u32>,
    /// Use transactions, each of which takes records for this time, such as 100ms, and commits when they are acknowledged
    #[arg(help_heading = PRODUCERS, long, value_name = "DURATION", value_parser = quantity::duration)]
    pub transaction_duration: Option<Duration>,
    /// Abort every N-th transaction of each producer, so that the audit can check that its records stay hidden
    #[arg(help_heading = PRODUCERS, long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    pub abort_every: Option<u32>,
    /// Time limit for each read benchmark after the load; 0s skips them
    #[arg(help_heading = CONSUMERS, long, default_value = "3s", value_parser = quantity::duration)]
    pub read_duration: Duration,
    /// How much data at the log end the in-memory read benchmark fetches repeatedly
    #[arg(help_heading = CONSUMERS, long, default_value = "64MB")]
    pub recent_bytes: Bytes,
    /// Maximum size of a fetch response [default: from the driver, or 16MiB]
    #[arg(help_heading = CONSUMERS, long)]
    pub fetch_bytes: Option<Bytes>,
    /// How to check for lost records after the load
    #[arg(help_heading = MEASURED, long, default_value = "full")]
    pub audit: AuditArg,
    /// Process ids of the local brokers, separated by commas; their resource use is summed [default: the local processes that listen
    /// on the cluster's addresses]
    #[arg(help_heading = MEASURED, long, value_delimiter = ',', value_name = "PID")]
    pub broker_pid: Vec<u32>,
    /// Prometheus endpoints of remote brokers, separated by commas, such as http://10.0.0.1:9644/metrics; they supply CPU, memory,
    /// disk and network use. An https endpoint gets the same trust store and credentials as the brokers
    #[arg(help_heading = MEASURED, long, value_delimiter = ',', value_name = "URL")]
    pub broker_metrics: Vec<MetricsUrl>,
    /// Directory for the disk baseline [default: next to the log directories of a local broker, one on each disk]
    #[arg(help_heading = MEASURED, long)]
    pub baseline_dir: Option<PathBuf>,
    /// Duration of each baseline measurement before and after the load; 0s skips them
    #[arg(help_heading = MEASURED, long, default_value = "200ms", value_parser = quantity::duration)]
    pub baseline_seconds: Duration,
    /// Size of the file that the disk baseline overwrites and reads
    #[arg(help_heading = MEASURED, long, default_value = "256MiB")]
    pub baseline_bytes: Bytes,
    /// Duration of the sustained write to fresh disk space, which stops early at 8 GiB or a quarter of the free space; 0s skips it
    /// [default: 10 times --baseline-seconds]
    #[arg(help_heading = MEASURED, long, value_name = "TIME", value_parser = quantity::duration)]
    pub baseline_sustained: Option<Duration>,
    /// Measure the disk's sustained write rate for this long, once before the load. With --baseline-seconds 0s it is the only baseline
    #[arg(help_heading = MEASURED, long, value_name = "TIME", default_value = "0s", value_parser = quantity::duration)]
    pub baseline_write: Duration,
    /// Report the write factor of the block device that holds this directory, together with a local broker's other disks. Syncs their
    /// file systems before and after each rate
    #[arg(help_heading = MEASURED, long, value_name = "DIR")]
    pub write_factor_dir: Option<PathBuf>,
    /// Repeat the run this many times and report the spread; each run has its own report
    #[arg(help_heading = REPORT, long, default_value_t = 1)]
    pub runs: u32,
    /// Exit with 3 if one of these holds, separated by commas: unsustainable, errors, a produce or end-to-end latency above a limit at
    /// a fixed rate (p99:10ms, e2e-p99:20ms), or a sustainable rate below a limit (below:100MB/s)
    #[arg(help_heading = REPORT, long, value_name = "CONDITIONS", value_delimiter = ',')]
    pub fail_on: Vec<FailOn>,
    /// Run once for each value of a flag, such as batch-bytes=16KiB,1MB or topic-config=flush.messages=1,100, and report one table
    /// and one chart. A second --sweep runs every combination
    #[arg(help_heading = REPORT, long, value_name = "NAME=A,B,C", value_parser = name_and_value)]
    pub sweep: Vec<(String, String)>,
    /// Write only the JSON report, to this file
    #[arg(help_heading = REPORT, long)]
    pub json: Option<PathBuf>,
    /// Write report.html, report.json, report.txt and the raw histograms to this directory, which must be new or empty [default,
    /// without --json: results/DATE-WORKLOAD]
    #[arg(help_heading = REPORT, long)]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub security: SecurityArguments,
}

/// Why a stored command line is not a valid `run` command.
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
    /// Parses a whole `corelog-perf run ...` command line. The resulting run takes only the connection properties from `--command-config`.
    pub fn from_argv(argv: Vec<String>) -> Result<Self, ArgvError> {
        match RunCommand::try_parse_from(&argv)
            .map_err(|error| without_quoted_secret(error, &argv))?
        {
            RunCommand::Run(mut run) => {
                run.embedding.client_file_use = ClientFileUse::Connection;
                Ok(Self { argv, ..*run })
            }
            RunCommand::Other(words) => Err(ArgvError::NotARun(
                words.into_iter().next().unwrap_or_default(),
            )),
        }
    }
}

pub fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("'{text}' is not NAME=VALUE")),
    }
}

fn scale(text: &str) -> Result<f64, String> {
    let factor = text.trim_end_matches('x').parse().ok();
    factor
        .filter(|factor| *factor > 0.0 && *factor <= 1e6)
        .ok_or_else(|| "expected a factor above 0 and at most 1000000, such as 0.1 or 3".to_owned())
}
