use corelog_base::model::{FilePosition, Offset, TimestampMs};

use super::offset_index::{OffsetIndex, OffsetIndexEntry};
use super::time_index::{TimeIndex, TimeIndexEntry};

/// Builds both indexes of one segment from its batches, in order. Appends, recovery and rebuilds all use this code, so they produce
/// identical indexes.
///
/// An entry is due when more than `index.interval.bytes` lie between the last entry's batch and the next one, as in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexBuilder {
    interval_bytes: u64,
    offsets: OffsetIndex,
    times: TimeIndex,
    /// The largest timestamp so far; it may be later than the time index's last entry.
    latest: Option<TimeIndexEntry>,
    /// How many entries are in the index files but no longer in memory, because [`Self::thin`] has dropped them to save memory.
    only_in_files: IndexLengths,
}

/// How many entries of a segment's indexes are in their files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexLengths {
    pub offset_entries: u32,
    pub time_entries: u32,
}

impl IndexBuilder {
    pub fn new(base_offset: Offset, interval_bytes: u64) -> Self {
        Self::resume(
            OffsetIndex::new(base_offset),
            TimeIndex::new(base_offset),
            None,
            interval_bytes,
        )
    }

    /// Creates a builder that continues the existing indexes `offsets` and `times`. `latest` is the largest timestamp of the batches that they
    /// cover, if it is later than the time index's last entry.
    pub fn resume(
        offsets: OffsetIndex,
        times: TimeIndex,
        latest: Option<TimeIndexEntry>,
        interval_bytes: u64,
    ) -> Self {
        debug_assert_eq!(
            offsets.base_offset(),
            times.base_offset(),
            "both indexes belong to one segment"
        );
        let indexed = times.last();
        let later = |latest: &TimeIndexEntry| {
            indexed.is_none_or(|indexed| {
                latest.timestamp > indexed.timestamp && latest.offset > indexed.offset
            })
        };
        Self {
            interval_bytes,
            latest: latest.filter(later).or(indexed),
            offsets,
            times,
            only_in_files: IndexLengths::default(),
        }
    }

    /// Indexes the segment's next batch, which starts at `position`.
    pub fn on_batch(
        &mut self,
        last_offset: Offset,
        max_timestamp: TimestampMs,
        position: FilePosition,
    ) {
        if max_timestamp
            > self
                .latest
                .map_or(TimestampMs::NONE, |latest| latest.timestamp)
        {
            self.latest = Some(TimeIndexEntry {
                timestamp: max_timestamp,
                offset: last_offset,
            });
        }
        let indexed = self
            .offsets
            .last()
            .map_or(FilePosition::ZERO, |entry| entry.position);
        if position.0 - indexed.0 > self.interval_bytes {
            self.offsets.append(OffsetIndexEntry {
                offset: last_offset,
                position,
            });
            self.index_latest();
        }
    }

    /// Completes the indexes of a sealed segment, so that the time index's last entry holds the segment's largest timestamp.
    pub fn seal(&mut self) {
        self.index_latest();
    }

    pub fn base_offset(&self) -> Offset {
        self.offsets.base_offset()
    }

    pub fn offsets(&self) -> &OffsetIndex {
        &self.offsets
    }

    pub fn times(&self) -> &TimeIndex {
        &self.times
    }

    /// The largest timestamp of the segment and the last offset of its batch; `None` if no batch has a timestamp.
    pub fn latest(&self) -> Option<TimeIndexEntry> {
        self.latest
    }

    /// How many entries the index files will have once all entries in memory are written to them.
    pub fn lengths(&self) -> IndexLengths {
        let count = |entries: usize| {
            u32::try_from(entries).expect("a segment below 2 GiB has fewer batches")
        };
        IndexLengths {
            offset_entries: count(self.offsets.len()) + self.only_in_files.offset_entries,
            time_entries: count(self.times.len()) + self.only_in_files.time_entries,
        }
    }

    /// Given the number of entries in the index files (`saved`), returns how many of those are still in memory. `thin` has dropped the others.
    pub(super) fn in_memory(&self, saved: IndexLengths) -> IndexLengths {
        let of = |saved: u32, removed: u32| {
            saved
                .checked_sub(removed)
                .expect("the files keep the entries that were saved")
        };
        IndexLengths {
            offset_entries: of(saved.offset_entries, self.only_in_files.offset_entries),
            time_entries: of(saved.time_entries, self.only_in_files.time_entries),
        }
    }

    pub fn memory_bytes(&self) -> usize {
        self.offsets.memory_bytes() + self.times.memory_bytes()
    }

    /// Thins the indexes in memory: keeps only the last entry in each `spacing_bytes` of the segment. The result is an index as a larger
    /// `index.interval.bytes` would have built it: the time index still has the largest timestamp up to each entry of the offset index.
    ///
    /// The index files keep the `saved` entries that they already have. Removed entries that were not saved yet are never written. So a result
    /// of [`Self::lengths`] from before this call must not be saved afterwards.
    pub fn thin(&mut self, spacing_bytes: u64, saved: IndexLengths) {
        let saved = self.in_memory(saved);
        let mut offsets = OffsetIndex::new(self.base_offset());
        let mut entries = self.offsets.iter().zip(0_u32..).peekable();
        while let Some((entry, number)) = entries.next() {
            let part = entry.position.0 / spacing_bytes;
            if entries
                .peek()
                .is_none_or(|(next, _)| next.position.0 / spacing_bytes > part)
            {
                offsets.append(entry);
            } else if number < saved.offset_entries {
                self.only_in_files.offset_entries += 1;
            }
        }
        drop(entries);

        let mut times = TimeIndex::new(self.base_offset());
        let mut kept = offsets.iter().peekable();
        let mut entries = self.times.iter().zip(0_u32..).peekable();
        while let Some((entry, number)) = entries.next() {
            while kept.next_if(|floor| floor.offset < entry.offset).is_some() {}
            let is_needed = entries.peek().is_none_or(|(next, _)| {
                kept.peek().is_some_and(|floor| floor.offset < next.offset)
            });
            if is_needed {
                times.append_if_later(entry);
            } else if number < saved.time_entries {
                self.only_in_files.time_entries += 1;
            }
        }
        drop((entries, kept));
        offsets.shrink_to_fit();
        times.shrink_to_fit();
        (self.offsets, self.times) = (offsets, times);
    }

    pub(crate) fn has_all_saved_entries(&self) -> bool {
        self.only_in_files == IndexLengths::default()
    }

    /// The builder as it was at its last entry below `to`.
    pub(crate) fn below(mut self, to: Offset) -> Self {
        self.offsets.truncate_to(to);
        let end = self
            .offsets
            .last()
            .map_or(self.base_offset(), |last| last.offset.plus(1));
        self.times.truncate_to(end);
        self.latest = self.times.last();
        self
    }

    pub fn into_indexes(self) -> (OffsetIndex, TimeIndex) {
        (self.offsets, self.times)
    }

    fn index_latest(&mut self) {
        if let Some(latest) = self.latest {
            self.times.append_if_later(latest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::offset_index::SegmentEnd;
    use super::*;

    /// Appends batches of 10 records and `batch_bytes` each.
    fn build(
        builder: &mut IndexBuilder,
        batches: std::ops::Range<u64>,
        batch_bytes: u64,
        timestamp: impl Fn(u64) -> i64,
    ) {
        for batch in batches {
            let last_offset = builder.base_offset().plus(batch as i64 * 10 + 9);
            builder.on_batch(
                last_offset,
                TimestampMs(timestamp(batch)),
                FilePosition(batch * batch_bytes),
            );
        }
    }

    #[test]
    fn an_entry_is_due_when_more_than_the_interval_was_appended() {
        let mut builder = IndexBuilder::new(Offset(1_000), 4_096);
        build(&mut builder, 0..9, 2_048, |batch| batch as i64);
        let positions: Vec<u64> = builder
            .offsets()
            .iter()
            .map(|entry| entry.position.0)
            .collect();
        // 4,096 bytes do not exceed the interval, so the third batch after an entry gets the next entry.
        assert_eq!(positions, [6_144, 12_288]);
        assert_eq!(builder.offsets().last().unwrap().offset, Offset(1_069));
    }

    #[test]
    fn the_first_batch_never_has_an_entry() {
        let mut builder = IndexBuilder::new(Offset(0), 0);
        build(&mut builder, 0..3, 100, |batch| batch as i64);
        assert_eq!(
            builder
                .offsets()
                .iter()
                .map(|entry| entry.position.0)
                .collect::<Vec<_>>(),
            [100, 200]
        );
    }

    #[test]
    fn the_time_index_points_to_the_batch_with_the_largest_timestamp() {
        let mut builder = IndexBuilder::new(Offset(0), 4_096);
        build(&mut builder, 0..9, 2_048, |batch| {
            if batch == 2 { 900 } else { batch as i64 }
        });
        let latest = TimeIndexEntry {
            timestamp: TimestampMs(900),
            offset: Offset(29),
        };
        assert_eq!(builder.times().iter().collect::<Vec<_>>(), [latest]);
        assert_eq!(builder.latest(), Some(latest));
    }

    #[test]
    fn sealing_indexes_the_largest_timestamp_once() {
        let mut builder = IndexBuilder::new(Offset(0), 4_096);
        build(&mut builder, 0..2, 2_048, |batch| 50 + batch as i64);
        assert!(builder.times().is_empty());
        builder.seal();
        builder.seal();
        let latest = TimeIndexEntry {
            timestamp: TimestampMs(51),
            offset: Offset(19),
        };
        assert_eq!(builder.times().iter().collect::<Vec<_>>(), [latest]);
        assert_eq!(
            builder.lengths(),
            IndexLengths {
                offset_entries: 0,
                time_entries: 1
            }
        );
    }

    #[test]
    fn a_segment_without_timestamps_has_no_time_entry() {
        let mut builder = IndexBuilder::new(Offset(0), 0);
        build(&mut builder, 0..4, 100, |_| -1);
        builder.seal();
        assert_eq!((builder.latest(), builder.times().len()), (None, 0));
    }

    #[test]
    fn resuming_anywhere_gives_the_same_indexes() {
        let timestamp = |batch: u64| (batch as i64 * 7_919) % 101;
        let mut whole = IndexBuilder::new(Offset(500), 4_096);
        build(&mut whole, 0..60, 1_500, timestamp);
        for stop in 0..60 {
            let mut first = IndexBuilder::new(Offset(500), 4_096);
            build(&mut first, 0..stop, 1_500, timestamp);
            let end = SegmentEnd {
                position: FilePosition(stop * 1_500),
                offset: Offset(500 + stop as i64 * 10),
            };
            let offsets =
                OffsetIndex::decode(Offset(500), &first.offsets().encode_from(0), end).unwrap();
            let times = TimeIndex::decode(Offset(500), &first.times().encode_from(0), end).unwrap();
            let mut second = IndexBuilder::resume(offsets, times, first.latest(), 4_096);
            build(&mut second, stop..60, 1_500, timestamp);
            assert_eq!(second, whole, "resumed at batch {stop}");
        }
    }

    #[test]
    fn a_thinned_time_index_has_the_largest_timestamp_up_to_each_kept_offset() {
        let timestamp = |number: i64| TimestampMs(number / 40 * 30 + number * 7 % 50);
        let mut builder = IndexBuilder::new(Offset(0), 4_096);
        for number in 0..1_000 {
            let position = FilePosition(number as u64 * 1_000);
            builder.on_batch(Offset(number), timestamp(number), position);
        }
        let (saved, last) = (builder.lengths(), builder.offsets().last());
        for spacing_bytes in [16_384, 65_536] {
            builder.thin(spacing_bytes, saved);
            assert_eq!((builder.lengths(), builder.offsets().last()), (saved, last));
            assert_eq!(
                builder.offsets().len() as u64,
                last.unwrap().position.0 / spacing_bytes + 1
            );
            assert!(builder.times().len() <= builder.offsets().len());
            for entry in builder.offsets().iter() {
                let indexed = builder.times().last_below(entry.offset.plus(1));
                let largest = (0..=entry.offset.0).map(timestamp).max();
                assert_eq!(indexed.map(|indexed| indexed.timestamp), largest);
            }
        }
    }
}
