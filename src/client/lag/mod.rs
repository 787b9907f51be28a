//! The lag of groups. The CLI, the console and the metrics all follow the rules in this file:
//!
//! - A consumer group reads every partition of each topic that it subscribes to or has committed in.
//! - Without a committed offset, the whole log is unread. The broker cannot know the members'
//!   `auto.offset.reset`, and a consumer that is stuck on its first record must not show 0.
//! - A share group without a start offset counts from the log start if it has one elsewhere in the
//!   topic. Otherwise its first fetch decides, so only the lag of an empty log is known.
//! - The lag in time is the age of the oldest unread batch.
//! - A total is unknown if one of its parts is, because the others would understate it.

mod group;
mod measure;
mod of_cluster;
mod oldest;

use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

use corelog_base::model::{Offset, TimestampMs};
pub use group::{GroupLag, MemberLag, PartitionLag};
pub use measure::{Lags, Leaders, Progress, measure};
pub use of_cluster::ClusterLeaders;
pub use oldest::{FetchAllowance, Oldest, Position, oldest_unread};

/// The lag in one partition or in several. `None` is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Lag {
    #[serde(rename = "lag")]
    pub records: Option<i64>,
    #[serde(rename = "lag_seconds")]
    pub seconds: Option<f64>,
}

impl Lag {
    pub const ZERO: Self = Self {
        records: Some(0),
        seconds: Some(0.0),
    };

    pub fn plus(self, other: Self) -> Self {
        let (records, seconds) = (
            self.records.zip(other.records),
            self.seconds.zip(other.seconds),
        );
        Self {
            records: records.map(|(one, other)| one.saturating_add(other)),
            seconds: seconds.map(|(one, other)| one.max(other)),
        }
    }

    /// Unknown without any part: nothing then says what the group reads.
    pub fn total(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().reduce(Self::plus).unwrap_or_default()
    }
}

/// A partition's log start offset and high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub start: Offset,
    pub end: Offset,
}

/// The records of one partition that a group has not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    pub record_count: i64,
    /// The first of them that is still in the log.
    pub first: Option<Offset>,
}

impl Backlog {
    pub fn of_consumers(committed: Option<Offset>, log: Bounds) -> Self {
        let from = committed.unwrap_or(log.start);
        Self::starting_at(from, log.end.0.saturating_sub(from.0), log)
    }

    /// For a partition in which a share group has no start offset.
    pub fn without_share_start(has_start_in_topic: bool, log: Bounds) -> Option<Self> {
        (has_start_in_topic || log.start == log.end).then(|| Self::of_consumers(None, log))
    }

    /// A share group finishes records out of order, so its count does not follow from `from`.
    pub fn starting_at(from: Offset, record_count: i64, log: Bounds) -> Self {
        Self {
            record_count: record_count.max(0),
            first: Some(from.max(log.start)).filter(|first| record_count > 0 && *first < log.end),
        }
    }

    /// `oldest_at` returns what was found at an offset, if it was read.
    pub fn lag(self, now: TimestampMs, oldest_at: impl FnOnce(Offset) -> Option<Oldest>) -> Lag {
        let seconds = match self.first.map(oldest_at) {
            None | Some(Some(Oldest::OnlyMarkers)) => Some(0.0),
            Some(Some(Oldest::WrittenAt(time))) => Some((now.0 - time.0).max(0) as f64 / 1e3),
            Some(Some(Oldest::Undated) | None) => None,
        };
        Lag {
            records: Some(self.record_count),
            seconds,
        }
    }
}

/// The time against which ages are measured.
pub fn now() -> TimestampMs {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    TimestampMs(since_epoch.unwrap_or_default().as_millis() as i64)
}
