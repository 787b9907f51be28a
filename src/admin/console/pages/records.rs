//! `/topics/NAME/records`: one page of a topic's records.

use jiff::Timestamp;
use maud::{Html, html};
use serde::Serialize;

use super::{Page, PageError};
use crate::console::html::parts::{self, Tone, badge};
use crate::console::html::units::{length, size};
use crate::console::query::{Query, link};
use crate::console::records::{
    Direction, Displayed, Format, KeptRecord, OFFSET_SEPARATOR, PARTITIONS_MAX, PartitionRead,
    RECORDS_MAX, Read, Selection, display,
};
use corelog_base::model::counted;
use corelog_base::record::TimestampType;
use corelog_metadata::Topic;

/// A page says of at most this many partitions why they lack the requested offset.
const ABSENCES_NAMED_MAX: usize = 4;

#[derive(Serialize)]
pub struct RecordsPage {
    topic: String,
    partition_count: i32,
    order: Direction,
    records: Vec<RecordRow>,
    /// The query string of the page with the older records. `null`: there are none.
    older: Option<String>,
    newer: Option<String>,
    /// The limit on bytes or time that ended the read early, if any. The next page continues where it ended.
    reached_limit: Option<&'static str>,
    /// Where the page starts, if that may differ from what the request meant.
    notices: Vec<String>,
    /// The partitions that this page covers.
    partitions: Vec<PartitionRead>,
}

#[derive(Serialize)]
struct RecordRow {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    /// The record's timestamp in UTC. `null` if the record has none, or one beyond the year 9999.
    time: Option<String>,
    timestamp_type: &'static str,
    compression: &'static str,
    transactional: bool,
    key: Option<Displayed>,
    /// `null`: a tombstone.
    value: Option<Displayed>,
    headers: Vec<Header>,
    /// The record's total number of headers, including those beyond `HEADERS_MAX` that `headers` omits.
    header_count: usize,
}

#[derive(Serialize)]
struct Header {
    key: Displayed,
    value: Option<Displayed>,
}

pub fn build(topic: &Topic, selection: &Selection, read: Read) -> Result<RecordsPage, PageError> {
    let partitions = read.partitions;
    let readable = || partitions.iter().filter(|read| read.error.is_none());
    if read.records.is_empty()
        && readable().next().is_none()
        && let Some(error) = partitions.iter().find_map(|read| read.error.as_ref())
    {
        let message = format!("The records cannot be read: {error}");
        return Err(PageError::unavailable(&message));
    }
    let has_older = readable().any(|read| read.page_start_offset > read.start_offset);
    let has_newer = readable().any(|read| read.page_end_offset < read.last_stable_offset);
    let starts = partitions.iter().map(|read| read.page_start_offset);
    let ends = partitions.iter().map(|read| read.page_end_offset);
    Ok(RecordsPage {
        topic: topic.name.to_string(),
        partition_count: topic.partition_count(),
        order: selection.direction,
        records: read.records.iter().map(RecordRow::of).collect(),
        older: has_older.then(|| continuation(selection, "before", starts.collect())),
        newer: has_newer.then(|| continuation(selection, "offset", ends.collect())),
        reached_limit: read.reached_limit,
        notices: start_notices(selection, &partitions, &read.records),
        partitions,
    })
}

fn start_notices(
    selection: &Selection,
    partitions: &[PartitionRead],
    records: &[KeptRecord],
) -> Vec<String> {
    let mut notices = Vec::new();
    if let Some(offset) = selection.common_offset() {
        let absence = |read| absence(selection, offset, read, records);
        notices.extend(partitions.iter().filter_map(absence));
    }
    if notices.len() > ABSENCES_NAMED_MAX {
        let others = counted(
            notices.drain(ABSENCES_NAMED_MAX..).count(),
            "further partition",
        );
        notices.push(format!("The offset is also missing in {others}."));
    }
    let time = (selection.time).and_then(|time| Timestamp::from_millisecond(time.0).ok());
    notices.extend(time.map(|time| {
        if selection.offsets.contains(&None) {
            format!("The time is read as {time:.3}.")
        } else {
            "The time has no effect while there is an offset.".to_owned()
        }
    }));
    notices
}

/// Why the partition's records on this page do not start at `offset`, if they do not.
fn absence(
    selection: &Selection,
    offset: i64,
    read: &PartitionRead,
    records: &[KeptRecord],
) -> Option<String> {
    let (partition, start, end) = (read.partition, read.start_offset?, read.high_watermark?);
    let first = records.iter().find(|record| record.partition == partition);
    let next = first.map(|record| record.offset).or(read.page_end_offset)?;
    let reason = if offset < start {
        format!("it was deleted, and the log starts at offset {start}")
    } else if offset > end {
        format!("the log ends before offset {end}")
    } else if next > offset && selection.key.is_none() && read.skipped.is_none() {
        "it was compacted away, or belongs to a marker or an aborted transaction".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "Partition {partition} has no record at offset {offset}: {reason}."
    ))
}

/// Builds the query string of the next older or newer page. It lists the partitions explicitly, so that it stays valid when the topic gets
/// more. It keeps the `time` parameter if any partition has no offset to continue from.
fn continuation(selection: &Selection, parameter: &str, offsets: Vec<Option<i64>>) -> String {
    let text = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
    let time = selection.time.filter(|_| offsets.contains(&None));
    let offsets: Vec<_> = offsets.into_iter().map(text).collect();
    let partitions = &selection.partitions;
    let parameters = [
        ("partition", range(partitions.start, partitions.end - 1)),
        (parameter, offsets.join(OFFSET_SEPARATOR)),
        ("time", text(time.map(|time| time.0.max(0)))),
        ("key", selection.key.clone().unwrap_or_default()),
        ("limit", selection.limit.to_string()),
    ];
    link(
        "",
        parameters
            .iter()
            .map(|(name, value)| (*name, value.as_str())),
    )
}

fn range(first: i32, last: i32) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}

impl RecordRow {
    fn of(record: &KeptRecord) -> Self {
        let time = Timestamp::from_millisecond(record.timestamp.0).ok();
        let headers = record.headers.iter().map(|(key, value)| Header {
            key: display(key),
            value: value.as_ref().map(display),
        });
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp.0,
            time: (time.filter(|_| record.timestamp.0 >= 0)).map(|time| format!("{time:.3}")),
            timestamp_type: match record.timestamp_type {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            },
            compression: record.compression,
            transactional: record.is_transactional,
            key: record.key.as_ref().map(display),
            value: record.value.as_ref().map(display),
            headers: headers.collect(),
            header_count: record.header_count,
        }
    }

    fn card(&self, path: &str) -> Html {
        let (partition, offset) = (self.partition, self.offset);
        html! {
            article.record {
                header {
                    a href={ (path) "?partition=" (partition) "&offset=" (offset) "&limit=1" } title="Show this record alone, with up to 1 MiB" {
                        "Partition " (partition) ", offset " (offset)
                    }
                    span title={ (self.timestamp_type) " " (self.timestamp_ms) } {
                        @if let Some(time) = &self.time { (time) } @else { "timestamp " (self.timestamp_ms) }
                    }
                    @if self.value.is_none() { (badge(Tone::Warn, "tombstone")) }
                    @if self.transactional { (badge(Tone::Plain, "committed transaction")) }
                    @if self.compression != "none" { (badge(Tone::Plain, self.compression)) }
                }
                dl {
                    dt { "Key" } dd { (payload(self.key.as_ref())) }
                    dt { "Value" } dd { (payload(self.value.as_ref())) }
                    @if self.header_count > 0 {
                        dt { "Headers" }
                        dd.headers {
                            @for header in &self.headers {
                                div { (payload(Some(&header.key))) }
                                div { (payload(header.value.as_ref())) }
                            }
                            @if self.header_count > self.headers.len() {
                                small { "and " (length(self.header_count - self.headers.len())) " more" }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a record's key or value. The text gets an HTML block of its own, so that it cannot reorder or cover the text around it.
fn payload(field: Option<&Displayed>) -> Html {
    let Some(field) = field else {
        return html! { small { "null" } };
    };
    html! {
        @if !field.text.is_empty() { div.payload.binary[field.format == Format::Binary] { (field.text) } }
        @if let Some(schema) = &field.schema {
            small {
                @if let Some(format) = schema.format { (format.name()) " " }
                "schema " (schema.id)
                @if schema.truncated { ", truncated" }
                @if let Some(error) = &schema.error { ", not decoded: " (parts::name(error)) }
            } " "
        }
        @if field.truncated {
            small { "truncated from " (size(field.size_bytes as u64)) }
        } @else if field.size_bytes == 0 {
            small { "empty" }
        }
    }
}

impl RecordsPage {
    fn form(&self, query: &Query) -> Html {
        let kept = ["partition", "key", "limit"].map(|name| (name, query.get(name)));
        let oldest = kept.into_iter().chain([("offset", "0")]);
        html! {
            div.tools {
                form.wide action=(query.path()) {
                    label { "Partition" input name="partition" value=(query.get("partition")) placeholder="all"; }
                    label { "From offset" input name="offset" value=(query.get("offset")) inputmode="numeric"; }
                    label { "From time (UTC) or age" input name="time" value=(query.get("time")) placeholder="2026-01-31 08:00, or 15m"; }
                    label { "Key" input name="key" value=(query.get("key")) placeholder="any"; }
                    label { "Records" input name="limit" type="number" min="1" max=(RECORDS_MAX) value=(query.get("limit")) placeholder="50"; }
                    button { "Show" }
                }
                span.links {
                    a.button href=(link(query.path(), kept)) { "Newest" }
                    a.button href=(link(query.path(), oldest)) { "Oldest" }
                }
            }
        }
    }

    fn notices(&self, query: &Query) -> Html {
        html! {
            @for notice in &self.notices { p.notice { (notice) } }
            @if self.partition_count > PARTITIONS_MAX && self.partitions.len() > 1 {
                @let last = self.partitions.last().map_or(0, |read| read.partition);
                @let first = if last + 1 < self.partition_count { last + 1 } else { 0 };
                @let next = range(first, (first + PARTITIONS_MAX).min(self.partition_count) - 1);
                p.notice {
                    "A page reads at most " (PARTITIONS_MAX) " of the topic's " (self.partition_count) " partitions. "
                    a href=(link(query.path(), [("partition", next.as_str()), ("key", query.get("key"))])) { "Show " (next) }
                }
            }
            @if let Some(limit) = self.reached_limit {
                p.notice.warn {
                    "The read reached its limit on " (limit) ". "
                    @if query.get("key").is_empty() {
                        "The next page has the remaining records, even if their timestamps belong on this page."
                    } @else {
                        "The next page continues the search. Selecting the key's partition makes it faster."
                    }
                }
            }
            @for read in &self.partitions {
                @if let Some(error) = &read.error {
                    p.notice.warn { strong { "Partition " (read.partition) " cannot be read" } ": " (parts::name(error)) }
                }
                @if let Some(skipped) = &read.skipped {
                    p.notice.warn { strong { "Partition " (read.partition) " has unreadable batches" } " among the " (parts::name(skipped)) }
                }
                @if let Some(stable) = read.last_stable_offset.filter(|_| read.has_open_transaction()) {
                    p.notice { "Partition " (read.partition) " has an open transaction. The records from offset " (stable) " on appear when it ends." }
                }
            }
        }
    }

    fn pager(&self, path: &str) -> Html {
        let (order, next) = match self.order {
            Direction::Forward => ("oldest first", "Newer"),
            Direction::Backward => ("newest first", "Older"),
        };
        let bounds = self.partitions.first().zip(self.partitions.last());
        html! {
            div.pager {
                span {
                    (counted(self.records.len(), "record")) " of " (parts::topic_link(&self.topic))
                    @if let Some((first, last)) = bounds { " · partition " (range(first.partition, last.partition)) }
                    " · " (order)
                }
                @for (label, target) in [("Newer", &self.newer), ("Older", &self.older)] {
                    @if let Some(target) = target {
                        a href={ (path) (target) } rel=(if label == next { "next" } else { "prev" }) { (label) }
                    }
                }
            }
        }
    }
}

impl Page for RecordsPage {
    fn title(&self) -> String {
        format!("Records of {}", self.topic)
    }

    fn body(&self, query: &Query) -> Html {
        let path = query.path();
        html! {
            (self.form(query))
            (self.notices(query))
            (self.pager(path))
            @for record in &self.records { (record.card(path)) }
            @if self.records.is_empty() { p.empty.record { "No records found." } } @else { (self.pager(path)) }
            footer { "Records of aborted transactions are hidden. Control characters appear as \\uXXXX, and binary data as a hex dump." }
        }
    }
}
