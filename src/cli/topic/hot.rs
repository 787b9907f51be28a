//! `corelog topic hot`.

use std::time::Duration;

use clap::Args;
use indicatif::DecimalBytes;

use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use crate::cli::time::parse_timeout;
use crate::cli::{print, to_json};
use corelog_base::model::counted;
use corelog_client::skew::{self, KEYS_VISIBLE_CONFIG, Load, Options, Period, Skew};

/// The text output lists this many partitions and shards. The JSON has all.
const ROWS_MAX: usize = 10;

#[derive(Args, Debug)]
pub(in crate::cli) struct HotArguments {
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Measure from each partition's first record whose timestamp is at most this old.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_timeout)]
    last: Duration,
    /// Wait this long and measure the records that arrive, whatever their timestamps.
    #[arg(long, value_name = "DURATION", conflicts_with = "last", value_parser = parse_timeout)]
    next: Option<Duration>,
    /// Show the keys of this partition [default: the 16 hottest partitions]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Number of keys to show.
    #[arg(long, short = 'n', value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    top: u16,
    /// Stop sampling keys after this time, at most 1h.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_sample_time)]
    sample_time: Duration,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

fn parse_sample_time(text: &str) -> Result<Duration, String> {
    let time = parse_timeout(text)?;
    if time > Duration::from_secs(3600) {
        return Err("the duration must be at most 1h".to_owned());
    }
    Ok(time)
}

pub(super) fn run(arguments: &HotArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let count = cluster.topic(&arguments.topic)?.partitions.len();
    if let Some(partition) = arguments.partition.filter(|&index| index as usize >= count) {
        return Err(CliError::Input(format!(
            "topic '{}' has no partition {partition}; it has {}",
            arguments.topic,
            counted(count, "partition")
        )));
    }
    let options = Options {
        period: arguments
            .next
            .map_or(Period::Last(arguments.last), Period::Next),
        partition: arguments.partition,
        key_count: arguments.top.into(),
        sample_time: arguments.sample_time,
        ..Options::default()
    };
    let skew = skew::measure(&mut cluster, &arguments.topic, &options)?;
    print(&if arguments.json {
        to_json(&skew)
    } else {
        paragraphs(&skew, options.period).join("\n\n")
    })?;
    Ok(Outcome::Done)
}

fn paragraphs(skew: &Skew, period: Period) -> Vec<String> {
    let mut paragraphs = vec![format!(
        "{}: {} in {:.1} s",
        skew.topic,
        counted(skew.records, "record"),
        skew.period_ms as f64 / 1000.0,
    )];
    if !skew.offline_partitions.is_empty() {
        let indexes: Vec<String> = skew.offline_partitions.iter().map(i32::to_string).collect();
        paragraphs.push(format!(
            "Not counted, because they had no leader: partitions {}.",
            indexes.join(", ")
        ));
    }
    if skew.records == 0 {
        if matches!(period, Period::Last(_)) {
            paragraphs.push(
                "Try a longer --last. If the producers set old timestamps, use --next 10s."
                    .to_owned(),
            );
        }
        return paragraphs;
    }
    paragraphs.push(partition_table(skew).to_string());
    paragraphs.push(shard_table(skew).to_string());
    let sampled: u64 = skew
        .partitions
        .iter()
        .map(|partition| partition.sampled_records)
        .sum();
    if sampled == 0 {
        paragraphs.push("The sample has no records, so there are no keys to show.".to_owned());
        return paragraphs;
    }
    if skew.keys.is_empty() {
        paragraphs.push(
            "The sample has no frequent key. The records have no keys, or each has its own."
                .to_owned(),
        );
        return paragraphs;
    }
    paragraphs.push(key_table(skew).to_string());
    let mut note = format!(
        "The keys are from a sample of {}.",
        counted(sampled, "record")
    );
    if !skew.keys_visible {
        note += &format!(
            " They are hidden, because a leader of the topic does not have {KEYS_VISIBLE_CONFIG}=true."
        );
    }
    paragraphs.push(note);
    paragraphs.extend(
        skew.compaction_warning()
            .map(|warning| warning + " Measure a shorter period."),
    );
    paragraphs
}

const LOAD_COLUMNS: [&str; 3] = ["SHARE", "RECORDS/S", "BYTES/S"];

fn load_table(first_columns: [&str; 3]) -> Table {
    let titles = first_columns.into_iter().chain(LOAD_COLUMNS);
    Table::new(
        &titles
            .map(|title| (title, Align::Right))
            .collect::<Vec<_>>(),
    )
}

fn push_load(table: &mut Table, [a, b, c]: [String; 3], load: &Load) {
    let bytes = or_dash(load.bytes_per_s.map(|bytes| DecimalBytes(bytes as u64)));
    table.push([
        a,
        b,
        c,
        percent(load.share),
        rate(load.records_per_s),
        bytes,
    ]);
}

fn partition_table(skew: &Skew) -> Table {
    let mut table = load_table(["PARTITION", "BROKER", "SHARD"]);
    for row in skew.partitions.iter().take(ROWS_MAX) {
        let cells = [
            row.partition.to_string(),
            row.broker.to_string(),
            or_dash(row.shard),
        ];
        push_load(&mut table, cells, &row.load);
    }
    table
}

fn shard_table(skew: &Skew) -> Table {
    let mut table = load_table(["BROKER", "SHARD", "PARTITIONS"]);
    for row in skew.shards.iter().take(ROWS_MAX) {
        let cells = [
            row.broker.to_string(),
            or_dash(row.shard),
            row.partitions.to_string(),
        ];
        push_load(&mut table, cells, &row.load);
    }
    table
}

fn key_table(skew: &Skew) -> Table {
    let mut table = Table::new(&[
        ("KEY", Align::Left),
        ("PARTITION", Align::Right),
        ("OF-PARTITION", Align::Right),
        ("OF-TOPIC", Align::Right),
        ("RECORDS/S", Align::Right),
    ]);
    for row in &skew.keys {
        let key = match row.key.as_deref() {
            None => "(hidden)",
            Some("") => "(empty)",
            Some(key) => key,
        };
        table.push([
            key.to_owned(),
            row.partition.to_string(),
            percent(row.partition_share),
            percent(row.topic_share),
            rate(row.records_per_s),
        ]);
    }
    table
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

fn percent(share: f64) -> String {
    format!("{:.1}%", 100.0 * share)
}

fn rate(per_s: f64) -> String {
    format!("{per_s:.1}")
}
