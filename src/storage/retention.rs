//! Decides which segments retention deletes. The rules are Kafka's: whole segments are deleted, oldest first, and deletion stops at the
//! first segment that must be kept.
//!
//! ```text
//! reason to delete a segment                         applies to cleanup.policy
//! it lies below the log start offset                 any
//! the log has at least retention.bytes without it    delete
//! its newest record is older than retention.ms       delete
//! ```
//!
//! A segment whose largest timestamp is in the future does not expire until the clock passes that timestamp plus `retention.ms`. Until
//! then, that segment and all later segments are kept, unless the size limit deletes them. `message.timestamp.after.max.ms` limits how far
//! in the future a timestamp may be. Local retention (`local.retention.ms`) deletes only local copies of tiered segments, so for such a segment
//! it counts the age from the last write instead (KAFKA-20609).

use corelog_base::model::{Offset, TimestampMs};

/// The retention limits, `retention.bytes` and `retention.ms`. `None` means no limit.
#[derive(Clone, Copy, Debug)]
pub struct RetentionRules {
    pub bytes: Option<u64>,
    pub ms: Option<u64>,
}

/// The properties of a segment that decide whether retention deletes it.
#[derive(Clone, Copy, Debug)]
pub struct SegmentAge {
    /// The offset after the segment's last record.
    pub next_offset: Offset,
    /// The largest timestamp of the segment's records, or the time of its last write if no record has a timestamp.
    pub newest: TimestampMs,
    /// The size of the log without this segment and all older segments.
    pub left_bytes: u64,
}

/// The time from which a segment's age counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgeBasis {
    /// The largest timestamp, or the last write if no record has a timestamp.
    Records,
    /// Like `Records`, but never later than the segment's last write.
    RecordsOrWrite,
}

impl AgeBasis {
    pub(crate) fn of(self, max_timestamp: TimestampMs, written_at: TimestampMs) -> TimestampMs {
        match (self, max_timestamp, written_at) {
            (_, TimestampMs::NONE, _) => written_at,
            (Self::Records, ..) | (_, _, TimestampMs::NONE) => max_timestamp,
            (Self::RecordsOrWrite, ..) => max_timestamp.min(written_at),
        }
    }
}

/// Why a segment is due for deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// The segment lies entirely below the log start offset, which DeleteRecords has advanced.
    LogStart,
    Size,
    Age,
}

impl RetentionRules {
    /// Returns why the segment is due for deletion in a log that starts at `start`, or `None` if the segment is kept.
    pub fn judge(self, segment: SegmentAge, start: Offset, now: TimestampMs) -> Option<Due> {
        let age_ms = now.0.saturating_sub(segment.newest.0);
        let is_older = |limit: u64| u64::try_from(age_ms).is_ok_and(|age| age > limit);
        if segment.next_offset <= start {
            Some(Due::LogStart)
        } else if self.bytes.is_some_and(|limit| segment.left_bytes >= limit) {
            Some(Due::Size)
        } else if segment.newest != TimestampMs::NONE && self.ms.is_some_and(is_older) {
            Some(Due::Age)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = TimestampMs(10_000);

    fn judge(rules: RetentionRules, newest: i64, left_bytes: u64) -> Option<Due> {
        let segment = SegmentAge {
            next_offset: Offset(100),
            newest: TimestampMs(newest),
            left_bytes,
        };
        rules.judge(segment, Offset(0), NOW)
    }

    fn by_age(ms: u64) -> RetentionRules {
        RetentionRules {
            bytes: None,
            ms: Some(ms),
        }
    }

    #[test]
    fn a_segment_is_due_when_its_newest_record_is_older_than_the_limit_and_not_before() {
        assert_eq!(judge(by_age(4_000), 6_000, 0), None);
        assert_eq!(judge(by_age(4_000), 5_999, 0), Some(Due::Age));
        assert_eq!(judge(by_age(0), 10_000, 0), None);
    }

    #[test]
    fn a_newest_record_in_the_future_is_never_too_old() {
        assert_eq!(judge(by_age(0), 10_001, 0), None);
        assert_eq!(judge(by_age(0), i64::MAX, 0), None);
        assert_eq!(judge(by_age(u64::MAX), 0, 0), None);
    }

    #[test]
    fn a_segment_without_a_timestamp_does_not_expire() {
        assert_eq!(judge(by_age(0), TimestampMs::NONE.0, 0), None);
    }

    #[test]
    fn a_segment_is_due_by_size_when_the_rest_is_still_large_enough() {
        let rules = RetentionRules {
            bytes: Some(150),
            ms: None,
        };
        assert_eq!(judge(rules, 10_001, 150), Some(Due::Size));
        assert_eq!(judge(rules, 0, 149), None);
    }

    #[test]
    fn without_limits_only_segments_below_the_log_start_are_deleted() {
        let rules = RetentionRules {
            bytes: None,
            ms: None,
        };
        let segment = SegmentAge {
            next_offset: Offset(100),
            newest: TimestampMs(0),
            left_bytes: u64::MAX,
        };
        assert_eq!(rules.judge(segment, Offset(99), NOW), None);
        assert_eq!(rules.judge(segment, Offset(100), NOW), Some(Due::LogStart));
    }
}
