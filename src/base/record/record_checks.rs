//! The checks that each record of a produced batch must pass, whether or not the batch is compressed.

use crate::model::TimestampMs;

use super::header::{RecordBatchHeader, TimestampType};
use super::invalid_batch::InvalidBatch;
use super::records::RecordProblem;
use super::validate::ValidationRules;

/// The most record errors that a produce response lists for one rejected batch. Further errors are not reported.
const RECORD_ERRORS_MAX: usize = 1_000;

/// The fields of a well-formed record that validation checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordFacts {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub has_key: bool,
}

/// Validates the records of one batch in order.
pub(super) struct RecordChecks {
    pub rules: ValidationRules,
    pub now: TimestampMs,
    base_timestamp: TimestampMs,
    record_count: i32,
    next_index: i32,
    max_timestamp: TimestampMs,
    /// The records without a key in a compacted topic, or with a timestamp out of range.
    rejected: Vec<i32>,
    first_bad_timestamp: Option<Box<InvalidBatch>>,
    /// Whether `finish` has failed with `first_bad_timestamp`.
    is_reported: bool,
}

impl RecordChecks {
    pub fn new(header: &RecordBatchHeader, rules: ValidationRules, now: TimestampMs) -> Self {
        Self {
            rules,
            now,
            base_timestamp: header.base_timestamp,
            record_count: header.record_count,
            next_index: 0,
            max_timestamp: TimestampMs(i64::MIN),
            rejected: Vec::new(),
            first_bad_timestamp: None,
            is_reported: false,
        }
    }

    /// Whether as many records were checked as the batch declares.
    #[inline]
    pub fn is_done(&self) -> bool {
        self.next_index >= self.record_count
    }

    #[cold]
    pub fn refused(&self, problem: RecordProblem) -> InvalidBatch {
        InvalidBatch::Record {
            index: self.next_index,
            problem,
        }
    }

    /// Checks the next record.
    #[inline]
    pub fn check(&mut self, record: RecordFacts) -> Result<(), InvalidBatch> {
        let index = self.next_index;
        let RecordFacts {
            timestamp_delta,
            offset_delta,
            has_key,
        } = record;
        if offset_delta != index {
            return Err(self.refused(RecordProblem::OffsetDelta { offset_delta }));
        }
        let timestamp = self.base_timestamp.0.checked_add(timestamp_delta);
        let timestamp = timestamp.map(TimestampMs);
        let timestamp = timestamp.ok_or_else(|| self.refused(RecordProblem::Timestamp))?;
        if self.rules.timestamp_type == TimestampType::CreateTime
            && let Err(error) = check_timestamp(timestamp, Some(index), &self.rules, self.now)
        {
            self.reject(Some(error));
        } else if self.rules.is_compacted && !has_key {
            self.reject(None);
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.next_index += 1;
        Ok(())
    }

    /// Validation continues after such a record, because the response lists all of them.
    #[cold]
    fn reject(&mut self, bad_timestamp: Option<InvalidBatch>) {
        if self.rejected.len() < RECORD_ERRORS_MAX {
            self.rejected.push(self.next_index);
        }
        if self.first_bad_timestamp.is_none() {
            self.first_bad_timestamp = bad_timestamp.map(Box::new);
        }
    }

    /// Call this after the last record. Returns the largest record timestamp. As in Kafka, a bad
    /// timestamp decides the error even if other records lack a key. That error has room for only
    /// one index, so `into_reported` has all of them.
    pub fn finish(&mut self) -> Result<TimestampMs, InvalidBatch> {
        if let Some(error) = self.first_bad_timestamp.take() {
            self.is_reported = true;
            return Err(*error);
        }
        if !self.rejected.is_empty() {
            let indexes = std::mem::take(&mut self.rejected);
            return Err(InvalidBatch::NullKeys { indexes });
        }
        Ok(self.max_timestamp)
    }

    pub fn into_reported(self) -> Vec<i32> {
        if self.is_reported {
            self.rejected
        } else {
            Vec::new()
        }
    }
}

pub(super) fn check_timestamp(
    timestamp: TimestampMs,
    index: Option<i32>,
    rules: &ValidationRules,
    now: TimestampMs,
) -> Result<(), InvalidBatch> {
    let ahead_ms = timestamp.0.saturating_sub(now.0);
    let behind_ms = now.0.saturating_sub(timestamp.0);
    let is_in_range =
        ahead_ms <= rules.timestamp_after_max_ms && behind_ms <= rules.timestamp_before_max_ms;
    if timestamp == TimestampMs::NONE || is_in_range {
        return Ok(());
    }
    Err(InvalidBatch::Timestamp {
        index,
        timestamp,
        now,
        before_max_ms: rules.timestamp_before_max_ms,
        after_max_ms: rules.timestamp_after_max_ms,
    })
}
