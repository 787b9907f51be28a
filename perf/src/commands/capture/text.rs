//! The summary of a capture.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelog_perf_engine::capture::{Capture, CapturedTopic};
use corelog_report::document::columns::{Column, Columns};
use corelog_sizing::notation::{bytes, bytes_per_s, count, number, seconds};

use crate::output::plural::counted;

const TOPICS_SHOWN_MAX: usize = 15;
const UNKNOWN: &str = "unknown";
const METHOD: &str = "Offsets, sizes and commits are measured. Bytes, batches and markers are sampled.\n\
    Not visible: topics that this user may not describe, and consumers that never commit, so readers are a lower bound.\n\
    Assumed for the replay: acks=all (--acks), one producer for a topic without idempotence (--producers), several batches in a request \
    only with idempotence (--request-bytes), and Java's fetch configs (--command-property).";

pub fn busiest_first(topic: &CapturedTopic) -> Reverse<[Option<u64>; 3]> {
    let whole = |rate: Option<f64>| Some(rate.unwrap_or(0.0) as u64);
    Reverse([
        whole(topic.traffic.stored_bytes_per_s),
        whole(topic.offsets_per_s),
        topic.size_bytes,
    ])
}

pub fn text(capture: &Capture, columns: Columns) -> String {
    let cost = &capture.cost;
    let mut notes = unknowns(capture);
    notes.extend(
        capture
            .warnings
            .iter()
            .map(|warning| format!("Warning: {warning}")),
    );
    notes.push(METHOD.to_owned());
    notes.push(format!(
        "Cost: {}, which fetched {} of records: {} of a budget of {}. Nothing was written to the cluster.",
        counted(count(cost.requests.values().sum()), "request"),
        bytes(cost.fetched_bytes as f64),
        bytes_per_s(cost.fetched_bytes as f64 / capture.seconds),
        bytes_per_s(cost.budget_bytes_per_s as f64)
    ));
    [
        columns.fit(&totals(capture)),
        table(capture, columns),
        columns.fit(&notes.join("\n")),
    ]
    .join("\n")
}

fn totals(capture: &Capture) -> String {
    let topics = || capture.topics.values();
    let total = |of: fn(&CapturedTopic) -> Option<f64>, show: fn(f64) -> String| {
        let sum = topics().filter_map(of).fold(0.0, |sum, value| sum + value);
        if topics().all(|topic| of(topic).is_some()) {
            show(sum)
        } else if sum > 0.0 {
            format!("at least {}", show(sum))
        } else {
            UNKNOWN.to_owned()
        }
    };
    format!(
        "Captured {} with {} on {} for {}{}.\n  Ingest before compression: {}. As stored: {}. Records/s: {}.\n  Size of one replica: {}. Groups: {}.",
        counted(count(topics().len() as u64), "topic"),
        counted(
            count(topics().map(|topic| u64::from(topic.partitions)).sum()),
            "partition"
        ),
        counted(capture.brokers, "broker"),
        seconds(capture.seconds),
        if capture.complete {
            ""
        } else {
            " (partial: the capture ended early)"
        },
        total(|topic| topic.traffic.payload_bytes_per_s, bytes_per_s),
        total(|topic| topic.traffic.stored_bytes_per_s, bytes_per_s),
        total(|topic| topic.traffic.records_per_s, number),
        total(|topic| Some(topic.size_bytes? as f64), bytes),
        capture
            .groups
            .map_or(UNKNOWN.to_owned(), |groups| count(groups as u64))
    )
}

fn table(capture: &Capture, columns: Columns) -> String {
    let mut topics: Vec<_> = capture.topics.iter().collect();
    topics.sort_by_key(|(_, topic)| busiest_first(topic));
    let row = |&(name, topic): &(&String, &CapturedTopic)| {
        let absent = if topic.offsets_per_s == Some(0.0) {
            "-"
        } else {
            UNKNOWN
        };
        let cells = [
            Some(name.clone()),
            topic.traffic.records_per_s.map(number),
            topic.traffic.stored_bytes_per_s.map(bytes_per_s),
            topic.traffic.batch_bytes.map(|size| bytes(size.round())),
            topic.traffic.codec.clone(),
            topic.readers.map(number),
            Some(
                topic
                    .size_bytes
                    .map_or(UNKNOWN.to_owned(), |size| bytes(size as f64)),
            ),
        ];
        cells.map(|cell| cell.unwrap_or(absent.to_owned())).to_vec()
    };
    let head = [
        "topic",
        "records/s",
        "stored",
        "batch",
        "codec",
        "readers",
        "size",
    ]
    .map(str::to_owned)
    .to_vec();
    let layout = [&[Column::Name][..], &[Column::Number; 6]].concat();
    let table = columns.table(
        &layout,
        std::iter::once(head).chain(topics.iter().take(TOPICS_SHOWN_MAX).map(row)),
    );
    match topics.len().saturating_sub(TOPICS_SHOWN_MAX) {
        0 => table.to_string(),
        more => format!("{table}capture.json has {}.\n", counted(more, "more topic")),
    }
}

/// One line for each cause, with its remedy.
fn unknowns(capture: &Capture) -> Vec<String> {
    let mut by_cause = BTreeMap::<_, Vec<&str>>::new();
    for (name, topic) in &capture.topics {
        let mut causes = Vec::from_iter(
            topic
                .unknown
                .iter()
                .map(|(part, reason)| (part.as_str(), reason.as_str())),
        );
        if topic
            .configs
            .compression_type
            .as_ref()
            .is_some_and(|codec| codec != "producer")
        {
            causes.push((
                "producers' codec",
                "compression.type hides it, so recompression is not counted",
            ));
        }
        for cause in causes {
            by_cause.entry(cause).or_default().push(name);
        }
    }
    let line = |((part, reason), names): ((&str, &str), Vec<&str>)| match names[..] {
        [_] | [_, _] => format!("Unknown {part} of {}: {reason}.", names.join(" and ")),
        _ => format!("Unknown {part} of {} topics: {reason}.", names.len()),
    };
    by_cause.into_iter().map(line).collect()
}
