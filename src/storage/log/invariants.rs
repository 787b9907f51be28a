//! Checks the invariants that `log.rs` lists, in debug builds. Release builds check only the order of the `LogMarks`, in `marks.rs`.

use super::Log;

impl Log {
    #[inline]
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (start, durable, end) = (self.start, self.durable(), self.end());
        assert!(
            start <= self.planned_start && self.planned_start <= durable.offset,
            "a log starts within its durable records: {start}, {durable:?}"
        );
        assert!(
            durable.offset <= end.offset
                && (durable.segment, durable.position) <= (end.segment, end.position),
            "only appended bytes are durable: {durable:?}, {end:?}"
        );
        assert!(
            end.segment == self.active.base_offset() && end.position == self.active.size(),
            "the active segment ends at the log end {end:?}"
        );
        assert!(
            self.active.space.holds(end.position),
            "the log ends in preallocated space: {end:?}"
        );
        self.appender.assert_invariants();
        self.sealed.assert_invariants(end.segment);
    }
}

#[cfg(test)]
mod tests {
    use crate::log::*;
    use crate::recovery::recovered::{ActiveSegmentInfo, SealedSegmentInfo};
    use crate::segment::segment_times::SegmentTimes;

    /// A log with one sealed segment that ends at offset `end`, and an active segment with the offsets 5 to 9.
    fn log_sealed_to(end: i64) -> Log {
        let sealed = SealedSegmentInfo {
            base_offset: Offset::ZERO,
            size_bytes: 100,
            end_offset: Offset(end),
            latest: None,
            written_at: TimestampMs::NONE,
            unstored_indexes: None,
        };
        let settings = LogSettings {
            roll: RollRules {
                segment_bytes: 1 << 20,
                segment_ms: 1,
                jitter_ms: 0,
                index_entries_max: 1,
            },
            index_interval_bytes: 1,
        };
        let found = FoundLog {
            start: Offset::ZERO,
            end: Offset(10),
            sealed: vec![sealed],
            active: ActiveSegmentInfo {
                base_offset: Offset(5),
                size_bytes: 4096,
                indexes: IndexBuilder::new(Offset(5), 1),
                saved: Default::default(),
            },
            active_times: SegmentTimes::EMPTY,
            epochs: Default::default(),
            tail_page: Box::default(),
        };
        Log::open(LogId(1), "t-0".into(), settings, ChunkPool::new(0), found)
    }

    #[test]
    #[should_panic(expected = "where the next one begins")]
    fn segments_leave_no_gap() {
        log_sealed_to(4);
    }

    #[test]
    #[should_panic(expected = "a log starts")]
    fn the_start_is_planned_before_it_is_shown() {
        let mut log = log_sealed_to(5);
        log.start = Offset(1);
        log.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "only appended")]
    fn the_durable_end_lies_in_the_log() {
        let mut log = log_sealed_to(5);
        let mut end = log.appender.end();
        end.mark.offset = Offset(11);
        log.marks.on_in_segment(end);
        log.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "the active segment ends")]
    fn the_appender_does_not_roll_alone() {
        let mut log = log_sealed_to(5);
        log.appender.start_segment();
        log.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "preallocated")]
    fn used_space_is_not_released() {
        let mut log = log_sealed_to(5);
        log.space().give_back(FilePosition(1));
        log.assert_invariants();
    }
}
