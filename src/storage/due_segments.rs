//! Applies the rules of `retention` to the segments of a log.

use crate::log::Log;
use crate::retention::{AgeBasis, Due, RetentionRules, SegmentAge};
use corelog_base::model::{FilePosition, Offset, TimestampMs};

/// The segments of a log that are due for deletion at one moment.
#[derive(Debug)]
pub struct DueSegments {
    reasons: Vec<Due>,
    bases: Vec<Offset>,
    start: Offset,
    is_active_due: bool,
}

impl DueSegments {
    /// Finds the due segments. A segment that ends above `below` is never due.
    pub fn of(log: &Log, rules: RetentionRules, below: Offset, now: TimestampMs) -> Self {
        Self::by(AgeBasis::Records, log, rules, below, now)
    }

    /// Like `of`, for the local retention of a tiered log. Here a record timestamp in the future does not delay the deletion of the local segment.
    pub fn to_evict(log: &Log, rules: RetentionRules, below: Offset, now: TimestampMs) -> Self {
        Self::by(AgeBasis::RecordsOrWrite, log, rules, below, now)
    }

    fn by(
        basis: AgeBasis,
        log: &Log,
        rules: RetentionRules,
        below: Offset,
        now: TimestampMs,
    ) -> Self {
        let sealed = log.sealed();
        let reasons = sealed.due(basis, rules, log.size_bytes(), log.start()..below, now);
        let oldest = || sealed.iter().take(reasons.len());
        let last = oldest().last().map(|last| last.next_offset());
        Self {
            bases: oldest().map(|segment| segment.base_offset()).collect(),
            start: last.map_or(log.start(), |last| last.max(log.start())),
            is_active_due: reasons.len() == sealed.len()
                && is_active_due(basis, log, rules, below, now),
            reasons,
        }
    }

    /// Also marks the active segment as due if all its records are below the log start offset. Used when the disk is short of space.
    #[must_use]
    pub fn with_emptied_active(mut self, log: &Log) -> Self {
        let end = log.end();
        self.is_active_due |= self.reasons.len() == log.sealed().len()
            && end.position > FilePosition::ZERO
            && end.offset <= log.start();
        self
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.reasons.is_empty() && !self.is_active_due
    }

    /// Why each sealed segment is due, the oldest first.
    pub fn reasons(&self) -> &[Due] {
        &self.reasons
    }

    /// The base offsets of the sealed segments that are due, the oldest first.
    pub fn bases(&self) -> &[Offset] {
        &self.bases
    }

    /// The log start offset after the due sealed segments are deleted.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Whether all sealed segments are due, and the active segment is due too. The log must roll before that segment can be deleted.
    pub fn is_active_due(&self) -> bool {
        self.is_active_due
    }
}

/// Whether the active segment is due by age or size. The log start offset, which DeleteRecords moves, is ignored here: see `with_emptied_active`.
fn is_active_due(
    basis: AgeBasis,
    log: &Log,
    rules: RetentionRules,
    below: Offset,
    now: TimestampMs,
) -> bool {
    let (end, active) = (log.end(), log.active());
    let age = SegmentAge {
        next_offset: end.offset,
        newest: basis.of(active.max_timestamp(), active.last_append()),
        left_bytes: 0,
    };
    end.position > FilePosition::ZERO
        && end.offset <= below
        && log.is_all_durable()
        && rules.judge(age, Offset::ZERO, now).is_some()
}

/// The newest timestamp of a log's oldest segment.
pub fn oldest_segment_timestamp(log: &Log) -> TimestampMs {
    let oldest = log.sealed().iter().next();
    oldest.map_or(log.active().max_timestamp(), |segment| segment.newest())
}
