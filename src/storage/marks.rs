//! Tracks how far a log is durable, which means that killing the process cannot lose it. A byte becomes durable once it is in the shard's ack
//! buffer (a memory-mapped file), the shard's journal (its write-ahead log) or the log's segment. Each position below is called a mark:
//!
//! ```text
//! the bytes are in    mark              mark once synced   what depends on the first | on the second mark
//! any of the three    durable                              acks, high watermark
//!                        >=
//! journal or segment  written       >=  durable_synced     freeing the ack buffer | flush.messages, flush.ms
//!                        >=                >=
//! segment             in_segment    >=  segment_synced     eviction, disk reads, sealing | recovery point, freeing the journal
//! ```
//!
//! No mark ever decreases. With `write.caching`, `durable` and `written` also count bytes that are only in memory.

use std::collections::VecDeque;

use corelog_base::model::LogMark;
use corelog_io::planted::Planted;

/// A byte position in a log, which may lie inside a batch. `mark.offset` is the offset of a batch boundary at or before that position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The position as a count of the bytes appended since the log was opened.
    pub bytes: u64,
    pub mark: LogMark,
}

impl Reach {
    fn raise(&mut self, to: Self) {
        let offset = self.mark.offset.max(to.mark.offset);
        if (to.bytes, to.mark.segment) >= (self.bytes, self.mark.segment) {
            *self = to;
        }
        self.mark.offset = offset;
    }
}

/// The range of a log's bytes that one journal entry holds.
#[derive(Clone, Copy, Debug)]
pub struct JournalRange {
    pub start_bytes: u64,
    pub end: Reach,
}

/// The fdatasync calls that are needed to advance `durable_synced` and `segment_synced`.
#[derive(Clone, Copy, Debug)]
pub struct SyncPlan {
    /// If set, the segments must be synced, and `segment_synced` then advances to this value.
    pub segments: Option<Reach>,
    pub needs_journal: bool,
    durable: Reach,
}

#[derive(Debug)]
pub struct LogMarks {
    written: Reach,
    /// The end of the bytes copied to the ack buffer.
    buffered: Reach,
    durable_synced: Reach,
    in_segment: Reach,
    segment_synced: Reach,
    /// The journal holds all written bytes from this position on, counted in bytes since the log was opened.
    journaled_from_bytes: u64,
    /// Journal entries that are written, but do not count as `written` yet, because the segment write of earlier bytes has not completed.
    after_gap: VecDeque<JournalRange>,
}

impl LogMarks {
    /// Creates the marks of a log that is synced up to its `end`.
    pub fn new(end: Reach) -> Self {
        Self {
            written: end,
            buffered: end,
            durable_synced: end,
            in_segment: end,
            segment_synced: end,
            journaled_from_bytes: end.bytes,
            after_gap: VecDeque::new(),
        }
    }

    pub fn durable(&self) -> LogMark {
        self.durable_reach().mark
    }

    pub(crate) fn durable_reach(&self) -> Reach {
        let mut durable = self.buffered;
        durable.raise(self.written);
        durable
    }

    /// How many of the bytes appended since the log was opened are written to the journal or the segments.
    #[inline]
    pub fn written_bytes(&self) -> u64 {
        self.written.bytes
    }

    /// The end of the bytes copied to the ack buffer, counted in bytes since the log was opened.
    #[inline]
    pub fn buffered_bytes(&self) -> u64 {
        self.buffered.bytes
    }

    /// Whether some durable bytes are only in the ack buffer, and not yet written to the journal or the segment.
    #[inline]
    pub fn has_buffered_writes(&self) -> bool {
        self.buffered.bytes > self.written.bytes
    }

    /// Records that the log's bytes up to `end` were copied to the ack buffer. They now survive a process kill.
    pub(crate) fn on_buffered(&mut self, end: Reach) {
        assert!(
            !self.has_cached_writes(),
            "an entry in the ack buffer follows no gap"
        );
        self.buffered.raise(end);
    }

    pub fn durable_synced(&self) -> LogMark {
        self.durable_synced.mark
    }

    pub fn in_segment(&self) -> LogMark {
        self.in_segment.mark
    }

    pub fn segment_synced(&self) -> LogMark {
        self.segment_synced.mark
    }

    /// Whether some bytes count as durable although they are only in memory (`write.caching`).
    pub fn has_cached_writes(&self) -> bool {
        self.journaled_from_bytes > self.in_segment.bytes
    }

    /// Records that all segment writes up to `end` have completed.
    pub fn on_in_segment(&mut self, end: Reach) {
        self.in_segment.raise(end);
        self.on_durable_without_journal(end);
    }

    /// Counts the log as durable up to `end`, because the bytes are in their segments or the topic acknowledges from memory.
    pub fn on_durable_without_journal(&mut self, end: Reach) {
        if end.bytes > self.written.bytes {
            self.journaled_from_bytes = end.bytes;
        }
        self.written.raise(end);
        self.close_gaps();
    }

    /// Records that the journal is written up to and including the block that holds `range`. Calls must come in the order of the entries.
    pub fn on_journaled(&mut self, range: JournalRange) {
        if self.follows_written(range) || Planted::DurableAcrossHole.is_here() {
            self.written.raise(range.end);
            self.assert_invariants();
        } else {
            self.after_gap.push_back(range);
        }
    }

    /// Whether `range` continues the written bytes without a gap. Bytes that `write.caching` has left in memory count as a gap: a process kill
    /// would lose them, and so everything after them.
    fn follows_written(&self, range: JournalRange) -> bool {
        range.start_bytes <= self.written.bytes && !self.has_cached_writes()
    }

    fn close_gaps(&mut self) {
        while let Some(&next) = self.after_gap.front()
            && self.follows_written(next)
        {
            self.written.raise(next.end);
            self.after_gap.pop_front();
        }
        self.assert_invariants();
    }

    /// Plans the syncs that make all written bytes survive a power loss. Segments are synced only for bytes that the journal lacks.
    pub fn plan_sync(&self) -> SyncPlan {
        if self.has_cached_writes() {
            return self.plan_segment_sync();
        }
        let needs_segments = self.journaled_from_bytes > self.segment_synced.bytes;
        let segments = needs_segments.then_some(self.in_segment);
        let covered_bytes = segments.map_or(0, |end| end.bytes);
        SyncPlan {
            segments,
            needs_journal: self.written.bytes > covered_bytes.max(self.durable_synced.bytes),
            durable: self.written,
        }
    }

    /// Plans the sync that advances `segment_synced` to `in_segment`.
    pub fn plan_segment_sync(&self) -> SyncPlan {
        let is_behind = self.in_segment.bytes > self.segment_synced.bytes;
        SyncPlan {
            segments: is_behind.then_some(self.in_segment),
            needs_journal: false,
            durable: self.in_segment,
        }
    }

    /// Records that the fdatasync calls of `plan` have completed.
    pub fn on_synced(&mut self, plan: SyncPlan) {
        if let Some(end) = plan.segments {
            self.segment_synced.raise(end);
        }
        self.durable_synced.raise(plan.durable);
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        let in_order = |low: Reach, high: Reach| {
            low.bytes <= high.bytes && low.mark.offset <= high.mark.offset
        };
        assert!(
            in_order(self.segment_synced, self.in_segment)
                && in_order(self.segment_synced, self.durable_synced)
                && in_order(self.in_segment, self.written)
                && in_order(self.durable_synced, self.written),
            "the marks of a log are out of order: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{FilePosition, Offset};

    /// The log end after `count` batches of 100 bytes.
    fn after(count: i64) -> Reach {
        let bytes = 100 * count as u64;
        let mark = LogMark {
            segment: Offset::ZERO,
            position: FilePosition(bytes),
            offset: Offset(count),
        };
        Reach { bytes, mark }
    }

    fn entry(from: i64, to: i64) -> JournalRange {
        JournalRange {
            start_bytes: after(from).bytes,
            end: after(to),
        }
    }

    #[test]
    fn a_journal_entry_after_an_unwritten_range_is_not_durable() {
        let mut marks = LogMarks::new(after(0));
        marks.on_journaled(entry(5, 6));
        assert_eq!(marks.durable().offset, Offset(0));
        marks.on_in_segment(after(5));
        assert_eq!(marks.durable().offset, Offset(6));
    }

    #[test]
    fn journaled_bytes_need_only_a_journal_sync_which_leaves_the_segment_unsynced() {
        let mut marks = LogMarks::new(after(0));
        marks.on_journaled(entry(0, 3));
        marks.on_in_segment(after(2));
        let plan = marks.plan_sync();
        assert!(plan.needs_journal && plan.segments.is_none());
        marks.on_synced(plan);
        assert_eq!(marks.durable_synced().offset, Offset(3));
        assert_eq!(marks.segment_synced().offset, Offset(0));
    }

    #[test]
    fn bytes_that_bypassed_the_journal_need_a_segment_sync() {
        let mut marks = LogMarks::new(after(0));
        marks.on_in_segment(after(2));
        let plan = marks.plan_sync();
        assert!(!plan.needs_journal && plan.segments == Some(after(2)));
        marks.on_journaled(entry(2, 3));
        let plan = marks.plan_sync();
        assert!(plan.needs_journal && plan.segments == Some(after(2)));
    }

    #[test]
    fn no_sync_covers_bytes_that_are_only_in_memory() {
        let mut marks = LogMarks::new(after(0));
        marks.on_durable_without_journal(after(4));
        marks.on_in_segment(after(1));
        marks.on_synced(marks.plan_sync());
        assert_eq!(marks.durable().offset, Offset(4));
        assert_eq!(marks.durable_synced().offset, Offset(1));
    }

    #[test]
    fn a_journal_entry_after_cached_bytes_is_durable_once_they_are_in_the_segment() {
        let mut marks = LogMarks::new(after(0));
        marks.on_durable_without_journal(after(4));
        marks.on_journaled(entry(4, 5));
        marks.on_in_segment(after(3));
        assert_eq!(marks.durable().offset, Offset(4));
        marks.on_in_segment(after(4));
        assert_eq!(marks.durable().offset, Offset(5));
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn only_written_bytes_are_synced() {
        let mark = LogMark::segment_start(corelog_base::model::Offset::ZERO);
        let mut marks = LogMarks::new(Reach { bytes: 0, mark });
        marks.segment_synced.bytes = 1;
        marks.assert_invariants();
    }
}
