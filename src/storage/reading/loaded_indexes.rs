//! Limits the memory of the indexes of a shard's sealed segments.
//!
//! Complete indexes may fill half of the memory limit. Beyond that, the oldest are thinned (made sparser), so that readers of many segments
//! skip more batch headers instead of reading index files again and again. When thinned indexes fill the other half, the oldest are dropped.

use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use crate::index::segment_indexes::SegmentIndexes;
use crate::segment::sealed_segment::SealedSegment;

/// The memory counted for each queue entry besides its indexes: the entry, and the allocations that its `Weak`s keep after a segment is deleted.
const ENTRY_OVERHEAD_BYTES: usize = 512;

pub(super) struct LoadedIndexes {
    limit_bytes: usize,
    complete: Queue,
    thinned: Queue,
}

/// The segments with indexes in memory, oldest first. If other code frees a segment's indexes, they still count in `bytes` until it is popped.
#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
}

struct Entry {
    segment: Weak<SealedSegment>,
    indexes: Weak<SegmentIndexes>,
    bytes: usize,
}

impl LoadedIndexes {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            complete: Queue::default(),
            thinned: Queue::default(),
        }
    }

    pub fn add(&mut self, segment: &Rc<SealedSegment>) {
        self.complete.push(segment);
        while let Some(oldest) = self.complete.pop_above(self.limit_bytes / 2) {
            oldest.thin_indexes();
            self.thinned.push(&oldest);
        }
        while let Some(oldest) = self.thinned.pop_above(self.limit_bytes / 2) {
            oldest.release_indexes();
        }
    }
}

impl Queue {
    fn push(&mut self, segment: &Rc<SealedSegment>) {
        if let Some(indexes) = segment.indexes_in_memory() {
            let bytes = indexes.memory_bytes() + ENTRY_OVERHEAD_BYTES;
            self.bytes += bytes;
            self.entries.push_back(Entry {
                segment: Rc::downgrade(segment),
                indexes: Rc::downgrade(&indexes),
                bytes,
            });
        }
    }

    /// If the queue exceeds `bytes_max`, pops and returns the oldest segment, whose indexes the caller must shrink or drop. Skips stale entries,
    /// whose indexes were already freed or replaced. The newest entry always stays.
    fn pop_above(&mut self, bytes_max: usize) -> Option<Rc<SealedSegment>> {
        while self.bytes > bytes_max && self.entries.len() > 1 {
            let entry = self.entries.pop_front()?;
            self.bytes -= entry.bytes;
            let segment = entry.segment.upgrade().filter(|segment| {
                let current = segment.indexes_in_memory();
                current.is_some_and(|current| Rc::as_ptr(&current) == entry.indexes.as_ptr())
            });
            if segment.is_some() {
                return segment;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::index::offset_index::{OffsetIndex, OffsetIndexEntry};
    use crate::index::time_index::{TimeIndex, TimeIndexEntry};
    use corelog_base::model::{FilePosition, Offset, TimestampMs};

    const BATCH_COUNT: i64 = 1_000;
    const BATCH_BYTES: u64 = 4096;

    /// Batch `n` has offset `n` and timestamp `n`.
    fn segment() -> Rc<SealedSegment> {
        let mut offsets = OffsetIndex::new(Offset::ZERO);
        let mut times = TimeIndex::new(Offset::ZERO);
        for number in 1..BATCH_COUNT {
            let (offset, timestamp) = (Offset(number), TimestampMs(number));
            let position = FilePosition(number as u64 * BATCH_BYTES);
            offsets.append(OffsetIndexEntry { offset, position });
            times.append_if_later(TimeIndexEntry { timestamp, offset });
        }
        let segment = SealedSegment::new(
            Path::new("t-0"),
            Offset::ZERO,
            Offset(BATCH_COUNT),
            FilePosition(BATCH_COUNT as u64 * BATCH_BYTES),
            TimestampMs(BATCH_COUNT - 1),
            BATCH_BYTES,
            Some(SegmentIndexes::of_both(offsets, times)),
        );
        segment.note_indexes_stored();
        Rc::new(segment)
    }

    #[test]
    fn the_oldest_indexes_are_thinned_and_then_dropped() {
        const LIMIT_BYTES: usize = 100_000;
        let mut loaded = LoadedIndexes::new(LIMIT_BYTES);
        let segments: Vec<_> = (0..100).map(|_| segment()).collect();
        segments.iter().for_each(|segment| loaded.add(segment));
        let indexes: Vec<_> = segments
            .iter()
            .filter_map(|segment| segment.indexes_in_memory())
            .collect();
        assert!(
            indexes
                .iter()
                .map(|indexes| indexes.memory_bytes())
                .sum::<usize>()
                <= LIMIT_BYTES
        );
        assert!(
            indexes.len() > 20,
            "five complete ones would fill the limit"
        );
        assert!(segments[0].indexes_in_memory().is_none());

        let (thinned, complete) = (&indexes[0], &indexes[indexes.len() - 1]);
        for number in 0..BATCH_COUNT {
            assert_eq!(complete.floor_entry(Offset(number)).offset, Offset(number));
            let by_offset = thinned.floor_entry(Offset(number)).offset;
            let by_time = thinned.floor_by_time(TimestampMs(number));
            for floor in [by_offset, by_time] {
                assert!(
                    (number - 16..=number).contains(&floor.0),
                    "{floor} for {number}"
                );
            }
        }
    }
}
