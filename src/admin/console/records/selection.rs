//! Parses which records a request asks for.

use std::ops::Range;

use crate::console::html::units::count;
use crate::console::pages::PageError;
use crate::console::query::Query;
use corelog_base::model::TimestampMs;
use corelog_client::time::parse_time;

const RECORDS_DEFAULT: usize = 50;

/// The most records on one page. A larger `limit` parameter is clamped to this.
pub const RECORDS_MAX: usize = 200;

/// The most partitions that one page reads. For a longer range, the page reads the first partitions and links to the rest.
pub const PARTITIONS_MAX: i32 = 64;

/// The records of a page share these bytes equally. A record is truncated to its share.
pub const SHOWN_BYTES_MAX: usize = 1024 * 1024;

/// Separates the offsets of several partitions. A comma groups digits, as in the console's tables.
pub const OFFSET_SEPARATOR: &str = "_";

/// All partitions together buffer up to this many pages of records, so that a page whose records come from few partitions needs few fetches.
const PAGES_AHEAD_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Direction {
    #[serde(rename = "oldest_first")]
    Forward,
    #[serde(rename = "newest_first")]
    Backward,
}

/// The records that a request asks for. A partition is read from its entry in `offsets` if it has one, or else from `time`, or else from its end.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The partitions to read; never empty.
    pub partitions: Range<i32>,
    pub direction: Direction,
    /// The offset to start from, if any, for each of `partitions`.
    pub offsets: Vec<Option<i64>>,
    pub time: Option<TimestampMs>,
    /// Only the records with exactly this key.
    pub key: Option<String>,
    pub limit: usize,
}

impl Selection {
    pub fn parse(query: &Query, partition_count: i32) -> Result<Self, PageError> {
        let get = |name| query.get(name).trim();
        let partitions = parse_partitions(get("partition"), partition_count)?;
        let (direction, offsets) = match (get("offset"), get("before"), get("time")) {
            ("", "", "") => (Direction::Backward, ""),
            (offsets, "", _) => (Direction::Forward, offsets),
            ("", offsets, _) => (Direction::Backward, offsets),
            _ => return Err(PageError::bad_request("Give either offset or before.")),
        };
        let time = (!get("time").is_empty()).then(|| parse_time(get("time")));
        let time = time
            .transpose()
            .map_err(|reason| PageError::bad_request(&format!("Invalid time: {reason}.")))?;
        let limit = get("limit").parse().unwrap_or(RECORDS_DEFAULT);
        Ok(Self {
            offsets: parse_offsets(offsets, partitions.len())?,
            partitions,
            direction,
            time,
            key: Some(query.get("key").to_owned()).filter(|key| !key.is_empty()),
            limit: limit.clamp(1, RECORDS_MAX),
        })
    }

    /// Spaces around a pasted key do not hide its records.
    pub fn admits_key(&self, key: Option<&[u8]>) -> bool {
        self.key.as_ref().is_none_or(|wanted| {
            key.is_some_and(|key| key == wanted.as_bytes() || key == wanted.trim().as_bytes())
        })
    }

    /// The offset from which every partition is read forward, if the request names one for all.
    pub fn common_offset(&self) -> Option<i64> {
        let is_common = self.offsets.iter().all(|offset| *offset == self.offsets[0]);
        self.offsets[0].filter(|_| is_common && self.direction == Direction::Forward)
    }

    /// The most bytes to keep of one record: an equal share of `SHOWN_BYTES_MAX`. Each partition buffers at least one record while the partitions
    /// are merged by timestamp, so many partitions reduce the share too.
    pub fn record_bytes_max(&self) -> usize {
        SHOWN_BYTES_MAX / self.limit.max(self.partitions.len())
    }

    /// How many records one partition may buffer while the partitions are merged by timestamp.
    pub fn ahead_count_max(&self) -> usize {
        (PAGES_AHEAD_MAX * self.limit / self.partitions.len()).clamp(1, self.limit)
    }
}

/// Parses the `partition` parameter: `3`, `0-9`, or empty for all partitions.
fn parse_partitions(text: &str, partition_count: i32) -> Result<Range<i32>, PageError> {
    let bounds = match text.split_once('-').unwrap_or((text, text)) {
        _ if text.is_empty() => Some((0, i32::MAX)),
        (first, last) => first.parse::<i32>().ok().zip(last.parse().ok()),
    };
    let Some((first, last)) = bounds.filter(|(first, last)| first <= last) else {
        return Err(PageError::bad_request(
            "Invalid partition: expected a number, or a range such as 0-9.",
        ));
    };
    if first >= partition_count {
        return Err(PageError::not_found("There is no such partition."));
    }
    let end = last.min(partition_count - 1) + 1;
    Ok(first..end.min(first.saturating_add(PARTITIONS_MAX)))
}

/// Parses start offsets: one offset for all partitions, or a list with one entry, which may be empty, for each partition.
fn parse_offsets(text: &str, partition_count: usize) -> Result<Vec<Option<i64>>, PageError> {
    let invalid = || {
        PageError::bad_request(
            "Invalid offset: expected a number from 0, or one for each partition.",
        )
    };
    let parse = |entry: &str| match entry.parse::<i64>() {
        _ if entry.is_empty() => Ok(None),
        Ok(offset @ 0..) => Ok(Some(offset)),
        _ => Err(invalid()),
    };
    let text = without_grouping(text);
    // Links from releases up to 0.5.0 separate the offsets with commas.
    let entries = text
        .split(OFFSET_SEPARATOR)
        .flat_map(|part| part.split(','));
    let offsets: Vec<_> = entries.map(parse).collect::<Result<_, _>>()?;
    match offsets[..] {
        [offset] => Ok(vec![offset; partition_count]),
        _ if offsets.len() == partition_count => Ok(offsets),
        _ => Err(invalid()),
    }
}

/// Removes the commas of a number such as `27,160`.
fn without_grouping(text: &str) -> String {
    let digits = text.replace(',', "");
    match digits.parse::<i64>() {
        Ok(number) if count(number) == text => digits,
        _ => text.to_owned(),
    }
}
