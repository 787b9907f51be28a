//! Writes a capture as a load file, which a person can read and change.

use corelog_perf_engine::capture::{Capture, CapturedTopic};
use corelog_sizing::defaults::TIME_S_MAX;
use corelog_sizing::notation::bytes_per_s;
use serde_json::Value;

use super::text::busiest_first;
use crate::setup::load_file::CleanupPolicy;

const HEAD: &str = "# Written by corelog-perf capture. You can change, add and remove topics.
#   corelog-perf size --load workload.yaml
#   corelog-perf run workload.yaml --bootstrap TEST:PORT [--scale 2]
# A run creates its own topics, so use a test cluster. A plan has at least each topic's `size`, so
# remove that key if you lower a rate or a retention.
name: replay
warmup: 6s
duration: 1min
topics:
";
/// No disk holds a partition of this size.
const RETENTION_BYTES_MAX: i64 = 1_000_000_000_000_000;

/// A key, and its value if the capture knows it.
type Entry = (&'static str, Option<String>);

pub fn text(capture: &Capture) -> String {
    let mut topics = Vec::from_iter(&capture.topics);
    topics.sort_by_key(|(_, topic)| busiest_first(topic));
    let mut text = HEAD.to_owned();
    for (name, topic) in topics {
        // A JSON string is valid YAML, and keeps a name such as `null` a name.
        text += &format!("  - name: {}\n", Value::from(name.as_str()));
        text += &lines("    ", &settings(topic));
        text += &match lines("      ", &measured(topic)).as_str() {
            "" => "    measured: {}\n".to_owned(),
            block => format!("    measured:\n{block}"),
        };
    }
    text
}

fn lines(indent: &str, entries: &[Entry]) -> String {
    let line = |(key, value): &Entry| Some(format!("{indent}{key}: {}\n", value.as_ref()?));
    entries.iter().filter_map(line).collect()
}

/// The amount for each record of an active topic.
fn per_record(topic: &CapturedTopic, per_s: Option<f64>) -> Option<f64> {
    Some(per_s? / topic.traffic.records_per_s?).filter(|amount| amount.is_finite())
}

/// The payload per stored byte, if the topic is compressed.
fn compression_ratio(topic: &CapturedTopic) -> Option<f64> {
    let traffic = &topic.traffic;
    let ratio = traffic.payload_bytes_per_s? / traffic.stored_bytes_per_s?;
    (traffic.codec.as_ref()? != "none").then_some(ratio.max(1.0))
}

fn is_usual(share: Option<f64>) -> bool {
    share.is_some_and(|share| share >= 0.5)
}

fn settings(topic: &CapturedTopic) -> Vec<Entry> {
    let (traffic, configs) = (&topic.traffic, &topic.configs);
    let rate = match traffic.records_per_s {
        None => "unknown".to_owned(),
        Some(0.0) => "0".to_owned(),
        Some(records) => {
            let payload = traffic.payload_bytes_per_s.map(bytes_per_s);
            format!(
                "{}msg/s{}",
                number(records),
                payload.map_or_default(|rate| format!("  # {rate}"))
            )
        }
    };
    let deletes = configs
        .cleanup_policy
        .as_ref()
        .is_some_and(|policy| policy.contains("delete"));
    let policy = if deletes {
        CleanupPolicy::Both
    } else {
        CleanupPolicy::Compact
    };
    let size_limit = configs
        .retention_bytes
        .filter(|bytes| (0..=RETENTION_BYTES_MAX).contains(bytes));
    let producers = traffic.idempotent_producers.filter(|count| *count > 0);
    vec![
        ("rate", Some(rate)),
        (
            "messageSize",
            per_record(topic, traffic.payload_bytes_per_s).map(number),
        ),
        ("partitions", Some(topic.partitions.to_string())),
        (
            "keys",
            traffic.keyed_share.map(|share| {
                if is_usual(Some(share)) {
                    "uniform"
                } else {
                    "none"
                }
                .to_owned()
            }),
        ),
        ("replicas", Some(topic.replication_factor.to_string())),
        ("retention", configs.retention_ms.map(retention)),
        ("retentionBytes", size_limit.map(|bytes| size(bytes as u64))),
        (
            "cleanupPolicy",
            (configs.compacted == Some(true)).then(|| policy.name().to_owned()),
        ),
        ("size", topic.size_bytes.map(size)),
        ("readers", topic.readers.map(number)),
        (
            "consumers",
            topic
                .consumers_per_group
                .filter(|count| *count >= 1.0)
                .map(number),
        ),
        ("producers", producers.map(|count| count.to_string())),
        (
            "compression",
            compression_ratio(topic).and(traffic.codec.clone()),
        ),
        ("compressionRatio", compression_ratio(topic).map(number)),
    ]
}

fn measured(topic: &CapturedTopic) -> Vec<Entry> {
    let (traffic, configs) = (&topic.traffic, &topic.configs);
    let of_record = |per_s| per_record(topic, per_s);
    let compressed_bytes = of_record(traffic.payload_bytes_per_s)
        .map(|bytes| bytes.max(1.0) / compression_ratio(topic).unwrap_or(1.0));
    let framing = of_record(traffic.stored_bytes_per_s)
        .zip(compressed_bytes)
        .map(|(stored, compressed)| stored / compressed);
    let sizes = traffic
        .record_sizes
        .as_ref()
        .filter(|sizes| sizes.len() > 1);
    let sizes = sizes.map(|sizes| {
        list(
            sizes
                .iter()
                .map(|size| list([size.mean_bytes, size.share].map(number))),
        )
    });
    let now = topic.offsets_per_s.filter(|rate| *rate > 0.0);
    let hours = topic.history.as_ref().zip(now).map(|(history, now)| {
        list(
            history
                .hourly_offsets_per_s
                .iter()
                .map(|rate| number(rate / now)),
        )
    });
    let is_spread = topic.partitions > 1 && traffic.records_per_s > Some(0.0);
    let weights = is_spread.then(|| list(topic.partition_shares().into_iter().map(number)));
    let own_configs = [
        (
            "segment.bytes",
            configs.segment_bytes.map(|bytes| bytes.to_string()),
        ),
        ("segment.ms", configs.segment_ms.map(|ms| ms.to_string())),
        (
            "flush.messages",
            (configs.flush_messages == Some(1)).then(|| "1".to_owned()),
        ),
        (
            "remote.storage.enable",
            (configs.tiered == Some(true)).then(|| "true".to_owned()),
        ),
    ];
    let own_configs = Vec::from_iter(lines("", &own_configs).lines().map(str::to_owned)).join(", ");
    let switch = |share| is_usual(share).then(|| "true".to_owned());
    vec![
        (
            "recordsPerBatch",
            of_record(traffic.batches_per_s)
                .filter(|batches| *batches > 0.0)
                .map(|batches| number(batches.recip().max(1.0))),
        ),
        ("framingFactor", framing.map(number)),
        ("idempotent", switch(traffic.idempotent_share)),
        ("transactional", switch(traffic.transactional_share)),
        (
            "markersPerRecord",
            of_record(traffic.transactions_per_s)
                .filter(|markers| *markers > 0.0)
                .map(number),
        ),
        ("messageSizes", sizes),
        ("partitionWeights", weights),
        ("hourlyRates", hours),
        (
            "largestPartition",
            topic
                .largest_partition_bytes
                .filter(|bytes| *bytes > 0)
                .map(size),
        ),
        (
            "configs",
            (!own_configs.is_empty()).then(|| format!("{{{own_configs}}}")),
        ),
    ]
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(items).join(", "))
}

/// Keeps five significant digits.
fn number(value: f64) -> String {
    let rounded: f64 = format!("{value:.4e}")
        .parse()
        .expect("a formatted number parses");
    rounded.to_string()
}

fn size(bytes: u64) -> String {
    let units = [("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("KB", 1e3)];
    let (unit, factor) = units
        .into_iter()
        .find(|(_, factor)| bytes as f64 >= *factor)
        .unwrap_or(("B", 1.0));
    format!("{}{unit}", number(bytes as f64 / factor))
}

fn retention(ms: i64) -> String {
    if !(0..=TIME_S_MAX as i64 * 1_000).contains(&ms) {
        return "unlimited".to_owned();
    }
    let units = [
        ("d", 86_400_000),
        ("h", 3_600_000),
        ("min", 60_000),
        ("s", 1_000),
    ];
    let (unit, factor) = units
        .into_iter()
        .find(|(_, factor)| ms % factor == 0)
        .unwrap_or(("ms", 1));
    format!("{}{unit}", ms / factor)
}
