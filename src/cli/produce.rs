//! `corelog produce`: sends each input line as a record.

mod batches;
mod encoding;
mod input;
mod line_reader;
mod lines;

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde::Serialize;

use corelog_base::model::counted;
use corelog_base::record::Codec;
use corelog_client::cluster::Cluster;
use corelog_client::configs::Resource;
use corelog_client::error::ErrorCode;
use corelog_client::metadata::TopicMetadata;
use corelog_client::produce::{Acks, Delivery};
use corelog_client::topics::NewTopic;

use super::assignment::parse_assignment;
use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::time::{now, parse_duration};
use super::{print, print_notice, to_json};
use batches::Batches;
use encoding::EncodeArguments;
use input::{InputFormat, Parser};
use lines::{Block, Framing, LineFormat, Lines};

const DELIVERY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(120);

#[derive(Args, Debug)]
pub(super) struct ProduceArguments {
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Create the topic with the broker's defaults if it does not exist.
    #[arg(long)]
    create: bool,
    /// Read this file instead of stdin.
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Keep every byte except the line feeds. By default, the CR of CRLF, a byte order mark and trailing blank lines are removed, and
    /// UTF-16 is converted to UTF-8.
    #[arg(long)]
    raw: bool,
    /// Separator between the key and the value in each line, such as ':'. By default, records have no key.
    #[arg(long, short, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Send a null value for a value that equals this text. In a compacted topic, that record is a tombstone.
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Add a header to every record; may be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = parse_assignment)]
    header: Vec<(String, String)>,
    /// Send to this partition [default: by key hash as in Kafka's clients; without a key, round-robin per batch]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Acknowledgements to wait for: none (0), the leader's (1), or those of all in-sync replicas (all).
    #[arg(long, short, value_enum, default_value_t = AcksArgument::All)]
    acks: AcksArgument,
    /// Compression codec of the batches.
    #[arg(long, short = 'z', value_enum, default_value_t = CodecArgument::None)]
    compression: CodecArgument,
    /// How long to retry records that fail, for example during a broker restart [default: --timeout if given, otherwise 2m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    delivery_timeout: Option<Duration>,
    /// What each line is: text, or a JSON record with "value" and optionally "key", "headers", "timestamp_ms" and "partition"
    /// [default: text; with --json, json if the first line is output of `corelog consume --json`]
    #[arg(long, value_enum, value_name = "FORMAT")]
    input_format: Option<InputFormat>,
    /// Ignore the "partition" of JSON records, and choose partitions by key.
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Read the output of `corelog consume --json` as records, and print the summary as JSON. Other input is still sent as text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    encode: EncodeArguments,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum AcksArgument {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    All,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CodecArgument {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<AcksArgument> for Acks {
    fn from(acks: AcksArgument) -> Self {
        match acks {
            AcksArgument::None => Self::None,
            AcksArgument::Leader => Self::Leader,
            AcksArgument::All => Self::All,
        }
    }
}

impl From<CodecArgument> for Codec {
    fn from(codec: CodecArgument) -> Self {
        match codec {
            CodecArgument::None => Self::None,
            CodecArgument::Gzip => Self::Gzip,
            CodecArgument::Snappy => Self::Snappy,
            CodecArgument::Lz4 => Self::Lz4,
            CodecArgument::Zstd => Self::Zstd,
        }
    }
}

/// The summary that `corelog produce --json` prints.
#[derive(Debug, Serialize)]
struct Produced {
    topic: String,
    records: u64,
    /// Whether the brokers acknowledged the records. False with acks=0.
    confirmed: bool,
}

pub(super) fn run(arguments: &ProduceArguments) -> Result<Outcome, CliError> {
    let input_format = input_format(arguments)?;
    let encoding = arguments
        .encode
        .open(&arguments.topic, &arguments.cluster)?;
    let mut cluster = arguments.cluster.connect()?;
    let topic = topic(&mut cluster, arguments)?;
    let partitions = topic.partitions.len();
    if let Some(partition) = arguments.partition
        && partition as usize >= partitions
    {
        return Err(CliError::Input(format!(
            "{} has {}, so there is no partition {partition}",
            arguments.topic,
            counted(partitions, "partition")
        )));
    }
    let batch_limit_bytes = batch_limit_bytes(&mut cluster, &arguments.topic);
    let format = LineFormat {
        key_separator: arguments.key_separator.clone(),
        null_marker: arguments.null_marker.clone(),
    };
    let framing = match (arguments.raw, &format.key_separator) {
        (true, _) => Framing::Raw,
        (false, None) => Framing::Text,
        (false, Some(separator)) => Framing::KeyedText(separator.clone()),
    };
    let lines = match &arguments.file {
        Some(path) => {
            let file = std::fs::File::open(path).map_err(|error| {
                CliError::Input(format!("cannot read {}: {error}", path.display()))
            })?;
            Lines::read(file, framing)
        }
        None => {
            if io::stdin().is_terminal() {
                print_notice("reading lines from the terminal; press Ctrl-D to finish");
            }
            Lines::read(io::stdin(), framing)
        }
    };
    let lines = lines.map_err(CliError::Thread)?;
    let acks: Acks = arguments.acks.into();
    let delivery = Delivery {
        acks,
        is_idempotent: acks != Acks::None,
        timeout: arguments
            .delivery_timeout
            .unwrap_or(arguments.cluster.timeout_or(DELIVERY_TIMEOUT_DEFAULT)),
    };
    // Allow the first attempt the full --timeout, even if --delivery-timeout is shorter.
    let limit = delivery.timeout.max(arguments.cluster.timeout());
    cluster.wait().restart(limit, Duration::ZERO);
    let mut batches = Batches::new(
        &arguments.topic,
        partitions,
        arguments.partition,
        arguments.compression.into(),
        arguments.header.clone(),
    );
    let led = topic.partitions.iter().filter(|it| it.leader.is_some());
    batches.prefer(led.map(|it| it.index).collect());
    if let Some(limit_bytes) = batch_limit_bytes {
        batches.stay_below(limit_bytes);
    }
    let mut acked_count = 0;
    let sent = send_all(
        &mut cluster,
        &delivery,
        &lines,
        &mut Parser::new(input_format, format).with_encoding(encoding),
        arguments.repartition,
        &mut batches,
        &mut acked_count,
    );
    let produced = Produced {
        topic: arguments.topic.clone(),
        records: acked_count,
        confirmed: !matches!(arguments.acks, AcksArgument::None),
    };
    print(&if arguments.json {
        to_json(&produced)
    } else {
        produced.to_string()
    })?;
    sent.map(|()| Outcome::Done)
}

/// Returns `None` if the format is to be detected from the first line.
fn input_format(arguments: &ProduceArguments) -> Result<Option<InputFormat>, CliError> {
    let has_text_flag =
        arguments.raw || arguments.key_separator.is_some() || arguments.null_marker.is_some();
    match arguments.input_format {
        Some(InputFormat::Json) if has_text_flag => Err(CliError::Usage(
            "--raw, --key-separator and --null-marker apply only to text input".to_owned(),
        )),
        None if has_text_flag || !arguments.json => Ok(Some(InputFormat::Text)),
        format => Ok(format),
    }
}

/// Looks up the topic. A missing topic is created only with `--create`, so that a typo does not create a new topic.
fn topic(cluster: &mut Cluster, arguments: &ProduceArguments) -> Result<TopicMetadata, CliError> {
    let name = &arguments.topic;
    let found = cluster.topic(name);
    let is_missing = found
        .as_ref()
        .is_err_and(|error| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    match found {
        Err(error) if is_missing && !arguments.create => Err(CliError::Input(format!(
            "{error}; add --create to create the topic"
        ))),
        Err(_) if is_missing => {
            let topic = NewTopic {
                name: name.clone(),
                ..NewTopic::default()
            };
            match cluster.create_topic(&topic) {
                Err(error) if error.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                    Err(error.into())
                }
                _ => Ok(cluster.created_topic(name)?),
            }
        }
        found => Ok(found?),
    }
}

/// The largest batch that the topic accepts. `None` if the user may not describe its configs.
fn batch_limit_bytes(cluster: &mut Cluster, topic: &str) -> Option<usize> {
    if cluster.may_describe_configs(topic).is_ok_and(|may| !may) {
        return None;
    }
    let configs = cluster
        .describe_configs(&Resource::Topic(topic.to_owned()))
        .ok()?;
    let limits = configs
        .into_iter()
        .filter(|entry| ["max.message.bytes", "segment.bytes"].contains(&entry.name.as_str()));
    limits.filter_map(|entry| entry.value?.parse().ok()).min()
}

/// Sends all input lines as records. Counts the acknowledged records in `acked_count`, which is also valid after an error.
fn send_all(
    cluster: &mut Cluster,
    delivery: &Delivery,
    lines: &Lines,
    parser: &mut Parser,
    repartition: bool,
    batches: &mut Batches,
    acked_count: &mut u64,
) -> Result<(), CliError> {
    loop {
        let block = match lines.next(batches.deadline()) {
            Ok(block) => block,
            Err(RecvTimeoutError::Timeout) => Block::default(),
            Err(RecvTimeoutError::Disconnected) => {
                return send(cluster, delivery, batches, acked_count);
            }
        };
        let now = now();
        for (line_number, line) in block.lines() {
            let parsed = line
                .map_err(|error| format!("cannot be read: {error}"))
                .and_then(|line| parser.parse(line));
            let pushed = match parsed {
                Ok(Some(mut record)) => {
                    record.partition.take_if(|_| repartition);
                    if batches.must_precede(&record) {
                        send(cluster, delivery, batches, acked_count)?;
                    }
                    batches.push(&record, now)
                }
                blank_or_invalid => blank_or_invalid.map(drop),
            };
            // Send the records that precede an invalid line before reporting the error.
            if pushed.is_err() || batches.is_full() {
                send(cluster, delivery, batches, acked_count)?;
            }
            pushed.map_err(|reason| CliError::Input(format!("line {line_number} {reason}")))?;
        }
        if batches.deadline().is_some_and(|due| due <= Instant::now()) {
            send(cluster, delivery, batches, acked_count)?;
        }
    }
}

fn send(
    cluster: &mut Cluster,
    delivery: &Delivery,
    batches: &mut Batches,
    acked_count: &mut u64,
) -> Result<(), CliError> {
    let (counts, batches) = batches.take();
    let mut is_reported = false;
    cluster.produce(
        delivery,
        batches,
        |at, _| *acked_count += counts[at],
        |error| {
            is_reported = true;
            let limit_s = delivery.timeout.as_secs_f64();
            print_notice(&format!("{error}; retrying for up to {limit_s} s"));
        },
    )?;
    if is_reported {
        print_notice("the cluster is reachable again");
    }
    Ok(())
}

impl std::fmt::Display for Produced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let records = counted(self.records, "record");
        let state = if self.confirmed {
            "acknowledged"
        } else {
            "sent"
        };
        write!(f, "{}: {records} {state}", self.topic)
    }
}
