//! Checks the batches of one partition as they are read. Keeps the ranges of offsets and sequences that it saw, to compare them later with
//! the producers' ledgers of sent and acked records.
//!
//! Memory grows with the number of gaps in these ranges (aborted transactions, failed batches, deleted offsets), not with the records.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::findings::{Anomalies, Anomaly, Finding};
use super::stream::StreamScan;
use crate::kafka::client::batches::Batch;
use crate::load::range_set::RangeSet;
use crate::load::record::{ProducerNumber, RunId, Stamp, StampError};

/// The most samples in `Scan::timestamps`. At this limit, every second sample is dropped and the sampling interval doubles.
const TIMESTAMPS_MAX: usize = 64;

const TIMESTAMP_INTERVAL_MS_MIN: i64 = 1000;

/// The offsets, sequence numbers and anomalies that a consumer has found so far while reading one partition in offset order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scan {
    run: RunId,
    pub(super) topic: String,
    pub(super) partition: usize,
    /// Whether the topic is compacted. If so, gaps in the offsets are expected.
    pub(super) is_compacted: bool,
    /// The offset range that the reader has passed. It read all of these offsets except those in `unread`.
    pub(super) offsets: Range<i64>,
    pub(super) unread: RangeSet<i64>,
    /// Records below this offset were already checked and are ignored. `resume_at` sets it, because a consumer may go back to its group's
    /// committed offset and read them again. It is reset at the first new record.
    repeated_end: i64,
    pub(super) streams: BTreeMap<ProducerNumber, StreamScan>,
    /// Samples of a batch's first offset and its timestamp in Unix ms, to check that the broker deleted no record before `retention.ms`.
    pub(super) timestamps: Vec<(i64, i64)>,
    timestamp_interval_ms: i64,
    pub(super) records_read: u64,
    pub(super) records_foreign: u64,
    pub(super) anomalies: Anomalies,
}

impl Scan {
    /// Starts a scan at `first_offset`. No record of the run may have a lower offset.
    pub fn new(
        run: RunId,
        topic: &str,
        partition: usize,
        first_offset: i64,
        is_compacted: bool,
    ) -> Self {
        Self {
            run,
            topic: topic.to_owned(),
            partition,
            is_compacted,
            offsets: first_offset..first_offset,
            unread: RangeSet::default(),
            repeated_end: i64::MIN,
            streams: BTreeMap::new(),
            timestamps: Vec::new(),
            timestamp_interval_ms: TIMESTAMP_INTERVAL_MS_MIN,
            records_read: 0,
            records_foreign: 0,
            anomalies: Anomalies::default(),
        }
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn partition(&self) -> usize {
        self.partition
    }

    pub fn next_offset(&self) -> i64 {
        self.offsets.end
    }

    /// Records that the reader continues at `offset`. It may have jumped ahead, which leaves offsets unread, or gone back to its group's
    /// committed offset.
    pub fn resume_at(&mut self, offset: i64) {
        self.unread.insert(self.offsets.end..offset);
        self.offsets.end = self.offsets.end.max(offset);
        self.repeated_end = self.offsets.end;
    }

    /// Advances to `offset` without reporting a gap, because the offsets before it hold transaction markers and aborted records.
    pub fn skip_to(&mut self, offset: i64) {
        if self.is_compacted {
            self.resume_at(offset);
        }
        self.offsets.end = self.offsets.end.max(offset);
    }

    /// Checks a batch. Calls `each` for every record that this run produced and that is intact, in order and not a duplicate. Its arguments
    /// are the offset, the `Stamp` (the header in the record's value) and the value's size.
    pub fn batch(&mut self, batch: &Batch, mut each: impl FnMut(i64, Stamp, usize)) {
        if batch.next_offset() <= self.repeated_end {
            return;
        }
        let mut is_first = true;
        let checked = match batch.check() {
            Err(error) => Err((batch.record_count.max(1) as u64, error)),
            Ok(()) if batch.is_control() => return self.skip_to(batch.next_offset()),
            Ok(()) => batch
                .records(|offset, value| {
                    if let Some(stamp) = self.record(offset, value) {
                        if is_first {
                            self.sample_timestamp(offset, stamp.intended_unix_ns / 1_000_000);
                        }
                        each(offset, stamp, value.len());
                    }
                    is_first = false;
                })
                .map_err(|error| (1, error)),
        };
        if let Err((record_count, error)) = checked {
            let offset = Some(batch.base_offset);
            self.anomaly(Anomaly::Corrupted, record_count, offset, error.to_string());
            self.offsets.end = batch.next_offset();
        }
    }

    fn record(&mut self, offset: i64, value: &[u8]) -> Option<Stamp> {
        if offset < self.repeated_end {
            return None;
        }
        let expected = self.offsets.end;
        if self.is_compacted && offset > expected {
            self.unread.insert(expected..offset);
        } else if offset != expected {
            let detail = format!("found offset {offset}, expected {expected}");
            let missing = offset.abs_diff(expected);
            self.anomaly(Anomaly::OffsetHole, missing, Some(offset), detail);
        }
        self.repeated_end = i64::MIN;
        self.offsets.end = offset + 1;
        self.records_read += 1;
        match Stamp::decode_checked(value) {
            Ok(stamp) if stamp.run == self.run => {
                let stream = self.streams.entry(stamp.producer).or_default();
                let Some(anomaly) = stream.place(stamp.sequence, offset, self.unread.end()) else {
                    return Some(stamp);
                };
                let name = format!("record {} of producer {}", stamp.sequence, stamp.producer.0);
                self.anomaly(anomaly, 1, Some(offset), name);
            }
            Ok(_) | Err(StampError::Foreign) => self.records_foreign += 1,
            Err(error @ StampError::Checksum) => {
                self.anomaly(Anomaly::Corrupted, 1, Some(offset), error.to_string());
            }
        }
        None
    }

    fn sample_timestamp(&mut self, offset: i64, unix_ms: i64) {
        let last = self.timestamps.last();
        if last.is_some_and(|last| unix_ms < last.1 + self.timestamp_interval_ms) {
            return;
        }
        if self.timestamps.len() == TIMESTAMPS_MAX {
            self.timestamps = self.timestamps.iter().copied().step_by(2).collect();
            self.timestamp_interval_ms *= 2;
        }
        self.timestamps.push((offset, unix_ms));
    }

    /// The offsets that this scan has read.
    pub(super) fn covered(&self) -> RangeSet<i64> {
        RangeSet::from(self.offsets.clone()).without(&self.unread)
    }

    pub(super) fn anomaly(
        &mut self,
        anomaly: Anomaly,
        record_count: u64,
        offset: Option<i64>,
        detail: String,
    ) {
        let finding = self.finding(anomaly, offset, detail);
        self.anomalies.add(record_count, finding);
    }

    pub(super) fn finding(&self, anomaly: Anomaly, offset: Option<i64>, detail: String) -> Finding {
        Finding {
            anomaly,
            topic: self.topic.clone(),
            partition: self.partition,
            offset,
            detail,
        }
    }
}
