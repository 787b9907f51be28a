//! Tracks the segments of a log that are no longer appended to: the sealed segments, followed by the rolled segments that are not sealed
//! yet.
//!
//! ```text
//! | sealed: exact length, indexes on disk | being sealed | rolled: writes not yet complete |  active
//! ```

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use crate::cleaner::segment_group::SegmentGroup;
use crate::index::index_files::IndexTail;
use crate::producers::roll_snapshot::RollSnapshot;
use crate::retention::{AgeBasis, Due, RetentionRules, SegmentAge};
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::segment_key::SegmentKey;
use corelog_base::model::{FilePosition, Offset, TimestampMs};

/// A segment whose last write has completed. Sealing truncates its file to the exact length and stores its indexes.
pub struct ToSeal {
    pub key: SegmentKey,
    pub path: PathBuf,
    pub size: FilePosition,
    /// The index entries that are not in the index files yet.
    pub index_tail: IndexTail,
    /// The producer snapshot at the segment's end. Set only in a tiered log.
    pub producers: Option<RollSnapshot>,
}

/// `assert_invariants` checks only this many of the newest segments, to stay cheap on long logs.
const CHECKED_SEGMENTS_MAX: usize = 8;

/// The invariants:
/// - Each segment has at least one offset, and ends where the next segment begins. The last one ends at the active segment.
/// - A rolled segment is not removed before it is sealed.
/// - `size_bytes` is the sum of the segments' sizes.
pub struct SealedSegments {
    /// All segments, oldest first.
    segments: VecDeque<Rc<SealedSegment>>,
    /// The total size of `segments`, cached so that a size query does not walk every segment.
    size_bytes: u64,
    /// The rolled segments whose writes have not all completed, oldest first.
    rolled: VecDeque<ToSeal>,
    /// How many segments `take_to_seal` has returned that are not sealed yet.
    being_sealed_count: usize,
    /// Whether compaction is replacing the files of some segments. No segment may be removed meanwhile.
    is_swapping: bool,
}

impl SealedSegments {
    pub fn new(segments: impl Iterator<Item = SealedSegment>) -> Self {
        let segments: VecDeque<_> = segments.map(Rc::new).collect();
        Self {
            size_bytes: sum_bytes(&segments),
            segments,
            rolled: VecDeque::new(),
            being_sealed_count: 0,
            is_swapping: false,
        }
    }

    pub(crate) fn assert_invariants(&self, active_base: Offset) {
        let (mut next_base, mut size_bytes) = (active_base, 0);
        for segment in self.segments.iter().rev().take(CHECKED_SEGMENTS_MAX) {
            assert!(
                segment.base_offset() < next_base && segment.next_offset() == next_base,
                "a segment ends where the next one begins, at {next_base}"
            );
            next_base = segment.base_offset();
            size_bytes += segment.size().0;
        }
        assert!(
            self.rolled.len() + self.being_sealed_count <= self.len(),
            "a segment stays until it is sealed"
        );
        assert!(
            self.len() > CHECKED_SEGMENTS_MAX || size_bytes == self.size_bytes,
            "the size of a log is that of its segments"
        );
    }

    pub fn len(&self) -> usize {
        self.segments.len()
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Rc<SealedSegment>> {
        self.segments.iter()
    }

    /// The completely sealed segments, oldest first: they are synced and have their exact length. Empty while compaction is replacing segments.
    pub fn settled(&self) -> impl Iterator<Item = &Rc<SealedSegment>> {
        self.segments.iter().take(self.sealed_count())
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub fn max_timestamp(&self) -> TimestampMs {
        let timestamps = self.segments.iter().map(|segment| segment.max_timestamp());
        timestamps.max().unwrap_or(TimestampMs::NONE)
    }

    /// The segment that holds `offset`, or the next segment if `offset` is in a gap.
    pub fn find(&self, offset: Offset) -> Option<&Rc<SealedSegment>> {
        self.iter_from(offset).next()
    }

    /// The segments that end above `offset`, oldest first.
    pub(crate) fn iter_from(&self, offset: Offset) -> impl Iterator<Item = &Rc<SealedSegment>> {
        let at = self
            .segments
            .partition_point(|segment| segment.next_offset() <= offset);
        self.segments.range(at..)
    }

    /// Adds the former active segment after a roll.
    pub fn push_rolled(&mut self, segment: SealedSegment, to_seal: ToSeal) {
        self.size_bytes += segment.size().0;
        self.segments.push_back(Rc::new(segment));
        self.rolled.push_back(to_seal);
    }

    pub(crate) fn keep_roll_snapshot(&mut self, snapshot: RollSnapshot) {
        let rolled = self.rolled.back_mut().expect("a segment was just rolled");
        rolled.producers = Some(snapshot);
    }

    /// Returns the rolled segments that are ready to be sealed: those with a base offset below `written`. All their writes have completed.
    pub fn take_to_seal(&mut self, written: Offset) -> Vec<ToSeal> {
        let done = self
            .rolled
            .iter()
            .take_while(|segment| segment.key.segment < written)
            .count();
        self.being_sealed_count += done;
        self.rolled.drain(..done).collect()
    }

    /// Records that a segment from `take_to_seal` has its exact length. If `are_indexes_stored` is false, its indexes are only in memory.
    pub fn on_sealed(&mut self, base_offset: Offset, are_indexes_stored: bool) {
        self.being_sealed_count -= 1;
        if are_indexes_stored && let Some(segment) = self.find(base_offset) {
            segment.note_indexes_stored();
        }
    }

    /// The segments whose indexes exist only in memory.
    pub fn with_unstored_indexes(&self) -> Vec<Rc<SealedSegment>> {
        let segments = self.segments.iter().take(self.sealed_count());
        let unstored = segments.filter(|segment| segment.unstored_indexes().is_some());
        unstored.cloned().collect()
    }

    /// Whether all segments are sealed, so that none is still waiting for its writes or its seal.
    pub fn is_sealed_up(&self) -> bool {
        self.rolled.is_empty() && self.being_sealed_count == 0
    }

    /// Whether the segment has been rolled but is not sealed yet. True for every segment while compaction is replacing segments.
    pub fn awaits_seal(&self, base_offset: Offset) -> bool {
        let awaiting = self.segments.iter().skip(self.sealed_count());
        awaiting
            .into_iter()
            .any(|it| it.base_offset() == base_offset)
    }

    /// Frees the indexes in memory, unless a segment is not sealed yet. The next lookup loads them again.
    pub fn release_indexes(&self) {
        if self.is_sealed_up() {
            self.segments
                .iter()
                .for_each(|segment| segment.release_indexes());
        }
    }

    /// Returns the reason why retention deletes each of the oldest segments, and stops at the first segment that is kept. `log_bytes` is the log's
    /// size, and `start` its start offset. A segment is kept if it ends above `below` or is not sealed yet. All are kept during a compaction swap.
    pub(crate) fn due(
        &self,
        basis: AgeBasis,
        rules: RetentionRules,
        log_bytes: u64,
        Range { start, end: below }: Range<Offset>,
        now: TimestampMs,
    ) -> Vec<Due> {
        let sealed_count = self.sealed_count();
        let mut left_bytes = log_bytes;
        let due = self
            .segments
            .iter()
            .take(sealed_count)
            .map_while(|segment| {
                left_bytes -= segment.size().0;
                let age = SegmentAge {
                    next_offset: segment.next_offset(),
                    newest: basis.of(segment.max_timestamp(), segment.last_write()),
                    left_bytes,
                };
                let is_below = segment.next_offset() <= below;
                rules.judge(age, start, now).filter(|_| is_below)
            });
        due.collect()
    }

    /// Removes and returns the segments that lie entirely below `start`, except those that are not sealed yet.
    pub fn drop_below(&mut self, start: Offset) -> Vec<Rc<SealedSegment>> {
        let sealed = self.segments.iter().take(self.sealed_count());
        let below = sealed.take_while(|segment| segment.next_offset() <= start);
        let count = below.count();
        let dropped: Vec<_> = self.segments.drain(..count).collect();
        self.size_bytes -= sum_bytes(&dropped);
        dropped
    }

    /// Begins compaction's swap of the segments in `group`, and returns true, if all of them are still in the log. They then stay in the log
    /// until [`Self::end_swap`].
    pub fn begin_swap(&mut self, group: &SegmentGroup) -> bool {
        assert!(!self.is_swapping, "one group is replaced at a time");
        self.is_swapping = self.place_of(group).is_some();
        self.is_swapping
    }

    /// Ends compaction's swap. If `cleaned` is given, that compacted segment replaces the segments of `group`.
    pub fn end_swap(&mut self, group: &SegmentGroup, cleaned: Option<SealedSegment>) {
        assert!(self.is_swapping, "a swap has begun");
        self.is_swapping = false;
        if let Some(cleaned) = cleaned {
            let at = self
                .place_of(group)
                .expect("segments are not removed during their swap");
            let replaced = self.segments.drain(at..at + group.segments().len());
            let replaced: Vec<_> = replaced.collect();
            self.size_bytes = self.size_bytes - sum_bytes(&replaced) + cleaned.size().0;
            self.segments.insert(at, Rc::new(cleaned));
            debug_assert_eq!(self.size_bytes, sum_bytes(&self.segments));
        }
    }

    fn place_of(&self, group: &SegmentGroup) -> Option<usize> {
        let first = group.base_offset();
        let at = self.segments.partition_point(|it| it.base_offset() < first);
        let here = self.segments.iter().skip(at);
        let mut both = here.zip(group.segments());
        let is_whole = self.segments.len() >= at + group.segments().len();
        (is_whole && both.all(|(here, there)| Rc::ptr_eq(here, there))).then_some(at)
    }

    /// The number of segments that are completely sealed. Returns 0 while compaction is replacing segments, so that no segment is removed.
    fn sealed_count(&self) -> usize {
        match self.is_swapping {
            true => 0,
            false => self.segments.len() - self.rolled.len() - self.being_sealed_count,
        }
    }
}

fn sum_bytes<'a>(segments: impl IntoIterator<Item = &'a Rc<SealedSegment>>) -> u64 {
    segments.into_iter().map(|segment| segment.size().0).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn three() -> SealedSegments {
        let segment = |n: i64| {
            let (base, next) = (Offset(n * 10), Offset(n * 10 + 10));
            let size = FilePosition(100);
            SealedSegment::new(
                Path::new("d"),
                base,
                next,
                size,
                TimestampMs(n * 1_000),
                4096,
                None,
            )
        };
        SealedSegments::new((0..3).map(segment))
    }

    fn due(bytes: Option<u64>, ms: Option<u64>, start: i64, below: i64) -> Vec<Due> {
        let rules = RetentionRules { bytes, ms };
        three().due(
            AgeBasis::Records,
            rules,
            350,
            Offset(start)..Offset(below),
            TimestampMs(3_000),
        )
    }

    #[test]
    fn the_size_is_the_sum_of_the_current_segments() {
        let mut segments = three();
        assert_eq!(segments.size_bytes(), 300);
        assert_eq!(segments.drop_below(Offset(25)).len(), 2);
        assert_eq!(segments.size_bytes(), sum_bytes(segments.iter()));
        assert_eq!(segments.size_bytes(), 100);
    }

    #[test]
    fn the_oldest_segments_are_due_up_to_the_first_retained_segment() {
        assert_eq!(due(None, Some(1_500), 0, 100), [Due::Age; 2]);
        assert_eq!(due(None, Some(5_000), 0, 100), []);
        assert_eq!(due(Some(150), None, 0, 100), [Due::Size; 2]);
        assert_eq!(due(Some(300), None, 0, 100), []);
        assert_eq!(due(None, None, 20, 100), [Due::LogStart; 2]);
        let all_three = [Due::LogStart, Due::Size, Due::Age];
        assert_eq!(due(Some(150), Some(500), 10, 100), all_three);
    }

    #[test]
    fn no_segment_is_due_above_the_high_watermark_or_before_it_is_sealed() {
        assert_eq!(due(None, Some(0), 0, 15), [Due::Age]);
        let mut segments = three();
        segments.being_sealed_count = 1;
        let rules = RetentionRules {
            bytes: None,
            ms: Some(0),
        };
        let due = segments.due(
            AgeBasis::Records,
            rules,
            350,
            Offset(0)..Offset(100),
            TimestampMs(9_000),
        );
        assert_eq!(due, [Due::Age; 2]);
    }

    #[test]
    fn an_offset_is_found_in_its_segment() {
        let segments = three();
        assert_eq!(
            segments.find(Offset(10)).map(|it| it.base_offset()),
            Some(Offset(10))
        );
        assert_eq!(
            segments.find(Offset(29)).map(|it| it.base_offset()),
            Some(Offset(20))
        );
        assert!(segments.find(Offset(30)).is_none());
    }
}
