use crate::search::partition_point_from_end;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset};

/// Bytes of one entry of an `.index` file.
pub const OFFSET_INDEX_ENTRY_BYTES: usize = 8;

/// Entries that are closer than this may have several small batches between them, and reading those costs little.
const LARGE_BATCH_BYTES: u64 = 2 * PAGE_BYTES as u64;

/// The location of a batch. The batch starts at `position`, and `offset` is its **last** offset. Kafka writes its entries this way, and
/// its dump tool checks that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetIndexEntry {
    pub offset: Offset,
    pub position: FilePosition,
}

/// The end of a segment, after its last batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentEnd {
    pub position: FilePosition,
    pub offset: Offset,
}

/// Why an `.index` or `.timeindex` file is not a complete, valid index. The caller rebuilds it from the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexDamage {
    #[error("its size of {size_bytes} bytes is not a multiple of {entry_bytes}")]
    Length {
        size_bytes: usize,
        entry_bytes: usize,
    },
    #[error("it has {size_bytes} bytes, fewer than the {expected_bytes} that were saved")]
    TooShort {
        size_bytes: usize,
        expected_bytes: usize,
    },
    #[error("entry {entry} is not greater than the previous entry")]
    NotIncreasing { entry: usize },
    #[error("entry {entry} points outside the segment")]
    OutsideSegment { entry: usize },
    #[error("the last entry points to position {position}, where no matching batch starts")]
    NoBatch { position: FilePosition },
    #[error("its last entries are missing")]
    EndLost,
    #[error("the file is missing")]
    Missing,
}

/// A segment's sparse index from offsets to file positions. The file is a sequence of big-endian entries:
///
/// ```text
///  0                              4                      8
/// | last offset of a batch,      | position of that     |
/// | relative to the segment's i32| batch in the file i32|
/// ```
///
/// Offsets and positions both strictly increase. The first batch has no entry, because it is always at position 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetIndex {
    base_offset: Offset,
    /// Each entry is a relative offset and a file position. Both are below 2^31.
    entries: Vec<(u32, u32)>,
}

impl OffsetIndex {
    pub fn new(base_offset: Offset) -> Self {
        Self {
            base_offset,
            entries: Vec::new(),
        }
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Whether `offset` fits in an entry as a relative offset. If not, the segment is full.
    pub fn can_hold(&self, offset: Offset) -> bool {
        (0..=i64::from(i32::MAX)).contains(&offset.since(self.base_offset))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn last(&self) -> Option<OffsetIndexEntry> {
        self.entries.last().map(|&entry| self.expand(entry))
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = OffsetIndexEntry> + '_ {
        self.entries.iter().map(|&entry| self.expand(entry))
    }

    /// Appends an entry. Panics if the entry is out of range or not above the last entry, because the log itself is then out of order.
    pub fn append(&mut self, entry: OffsetIndexEntry) {
        assert!(
            self.can_hold(entry.offset),
            "offset {} is out of range for a segment with base offset {}",
            entry.offset,
            self.base_offset
        );
        let position = u32::try_from(entry.position.0)
            .ok()
            .filter(|&position| position <= i32::MAX as u32);
        let position = position.expect("a segment is below 2 GiB");
        let relative = entry.offset.since(self.base_offset) as u32;
        let last = self.entries.last().copied().unwrap_or((0, 0));
        assert!(
            last.0 < relative && last.1 < position,
            "entry {entry:?} is not greater than the last index entry"
        );
        self.entries.push((relative, position));
    }

    /// The last entry at or below `offset`, or the segment's start if there is no such entry. A reader scans forward from its position to
    /// find `offset`.
    ///
    /// No checksum covers an index, so the reader compares the entry's offset with the batch at that position.
    pub fn lookup(&self, offset: Offset) -> OffsetIndexEntry {
        let below = partition_point_from_end(self.entries.len(), |at| {
            i64::from(self.entries[at].0) <= offset.since(self.base_offset)
        });
        let start = OffsetIndexEntry {
            offset: self.base_offset,
            position: FilePosition::ZERO,
        };
        below
            .checked_sub(1)
            .map_or(start, |at| self.expand(self.entries[at]))
    }

    /// The entry whose batch probably starts at `offset`, if a large batch ends just before it. [`Self::lookup`] returns that earlier batch,
    /// because entries hold last offsets. Only the batch's header can confirm the guess.
    pub fn likely_start_of(&self, offset: Offset) -> Option<OffsetIndexEntry> {
        let relative = offset.since(self.base_offset);
        let at = (self.entries).partition_point(|entry| i64::from(entry.0) < relative);
        let previous = self.expand(self.entries[at.checked_sub(1)?]);
        let entry = self.expand(*self.entries.get(at)?);
        let is_far = entry.position.0 - previous.position.0 >= LARGE_BATCH_BYTES;
        (is_far && previous.offset.plus(1) == offset && entry.offset > offset).then_some(entry)
    }

    /// The last batch boundary at or before `position` that this index knows.
    pub fn boundary_at_most(&self, position: FilePosition) -> FilePosition {
        let count = self
            .entries
            .partition_point(|entry| u64::from(entry.1) <= position.0);
        FilePosition(
            self.entries[..count]
                .last()
                .map_or(0, |entry| entry.1.into()),
        )
    }

    /// Drops the entries of all batches whose last offset is `offset` or higher.
    pub fn truncate_to(&mut self, offset: Offset) {
        let kept = self
            .entries
            .partition_point(|entry| i64::from(entry.0) < offset.since(self.base_offset));
        self.entries.truncate(kept);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.entries.capacity() * OFFSET_INDEX_ENTRY_BYTES
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.entries.shrink_to_fit();
    }

    /// Encodes the entries from index `first` on, in the file format.
    pub fn encode_from(&self, first: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity((self.entries.len() - first) * OFFSET_INDEX_ENTRY_BYTES);
        for (relative, position) in &self.entries[first..] {
            bytes.extend_from_slice(&relative.to_be_bytes());
            bytes.extend_from_slice(&position.to_be_bytes());
        }
        bytes
    }

    /// Decodes the index file of a segment that ends at `end`.
    pub fn decode(base_offset: Offset, file: &[u8], end: SegmentEnd) -> Result<Self, IndexDamage> {
        let (chunks, rest) = file.as_chunks::<OFFSET_INDEX_ENTRY_BYTES>();
        if !rest.is_empty() {
            return Err(IndexDamage::Length {
                size_bytes: file.len(),
                entry_bytes: OFFSET_INDEX_ENTRY_BYTES,
            });
        }
        let mut index = Self {
            base_offset,
            entries: Vec::with_capacity(chunks.len()),
        };
        let mut last = (0, 0);
        for (entry, &[r0, r1, r2, r3, p0, p1, p2, p3]) in chunks.iter().enumerate() {
            let (relative, position) = (
                u32::from_be_bytes([r0, r1, r2, r3]),
                u32::from_be_bytes([p0, p1, p2, p3]),
            );
            let inside = u64::from(position) < end.position.0
                && i64::from(relative) < end.offset.since(base_offset);
            if !inside || relative > i32::MAX as u32 || position > i32::MAX as u32 {
                return Err(IndexDamage::OutsideSegment { entry });
            }
            if relative <= last.0 || position <= last.1 {
                return Err(IndexDamage::NotIncreasing { entry });
            }
            last = (relative, position);
            index.entries.push(last);
        }
        Ok(index)
    }

    fn expand(&self, (relative, position): (u32, u32)) -> OffsetIndexEntry {
        OffsetIndexEntry {
            offset: self.base_offset.plus(i64::from(relative)),
            position: FilePosition(u64::from(position)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(offset: i64, position: u64) -> OffsetIndexEntry {
        OffsetIndexEntry {
            offset: Offset(offset),
            position: FilePosition(position),
        }
    }

    fn end(position: u64, offset: i64) -> SegmentEnd {
        SegmentEnd {
            position: FilePosition(position),
            offset: Offset(offset),
        }
    }

    fn index() -> OffsetIndex {
        let mut index = OffsetIndex::new(Offset(100));
        for (offset, position) in [(109, 5_000), (119, 10_000), (139, 20_000)] {
            index.append(entry(offset, position));
        }
        index
    }

    #[test]
    fn lookup_gives_the_last_entry_at_or_below() {
        let index = index();
        assert_eq!(index.lookup(Offset(100)), entry(100, 0));
        assert_eq!(index.lookup(Offset(108)), entry(100, 0));
        assert_eq!(index.lookup(Offset(109)), entry(109, 5_000));
        assert_eq!(index.lookup(Offset(138)), entry(119, 10_000));
        assert_eq!(index.lookup(Offset(i64::MAX)), entry(139, 20_000));
        assert_eq!(index.lookup(Offset(0)), entry(100, 0));
    }

    #[test]
    fn only_the_offset_after_a_large_batch_has_a_likely_start() {
        let likely = [100, 110, 119, 120, 121, 140].map(|it| index().likely_start_of(Offset(it)));
        assert_eq!(
            likely,
            [None, None, None, Some(entry(139, 20_000)), None, None]
        );
    }

    #[test]
    fn truncation_drops_batches_that_end_at_or_above_an_offset() {
        let mut index = index();
        index.truncate_to(Offset(140));
        assert_eq!(index.len(), 3);
        index.truncate_to(Offset(139));
        assert_eq!(index.last(), Some(entry(119, 10_000)));
        index.truncate_to(Offset(119));
        assert_eq!(index.last(), Some(entry(109, 5_000)));
        index.truncate_to(Offset(0));
        assert!(index.is_empty());
    }

    #[test]
    fn the_file_is_big_endian_pairs() {
        let index = index();
        assert_eq!(index.encode_from(0)[..8], [0, 0, 0, 9, 0, 0, 0x13, 0x88]);
        assert_eq!(index.encode_from(2), [0, 0, 0, 39, 0, 0, 0x4e, 0x20]);
        assert_eq!(
            OffsetIndex::decode(Offset(100), &index.encode_from(0), end(20_001, 140)),
            Ok(index)
        );
    }

    #[test]
    fn a_malformed_index_file_is_rejected() {
        let file = index().encode_from(0);
        let decode = |file: &[u8], end| OffsetIndex::decode(Offset(100), file, end).unwrap_err();
        let fits = end(20_001, 140);
        assert_eq!(
            decode(&file[..23], fits),
            IndexDamage::Length {
                size_bytes: 23,
                entry_bytes: 8
            }
        );
        assert_eq!(
            decode(&file, end(20_000, 140)),
            IndexDamage::OutsideSegment { entry: 2 }
        );
        assert_eq!(
            decode(&file, end(20_001, 139)),
            IndexDamage::OutsideSegment { entry: 2 }
        );
        assert_eq!(
            decode(&[0; 8], fits),
            IndexDamage::NotIncreasing { entry: 0 }
        );
        assert_eq!(
            decode(&[file.as_slice(), &[0; 8]].concat(), fits),
            IndexDamage::NotIncreasing { entry: 3 }
        );
        assert_eq!(
            decode(&[file.as_slice(), &file].concat(), fits),
            IndexDamage::NotIncreasing { entry: 3 }
        );
        assert_eq!(
            decode(&[0xff; 8], end(u64::MAX, i64::MAX)),
            IndexDamage::OutsideSegment { entry: 0 }
        );
    }

    #[test]
    #[should_panic(expected = "not greater than the last")]
    fn entries_only_go_up() {
        index().append(entry(139, 30_000));
    }

    #[test]
    fn a_segment_is_full_where_relative_offsets_end() {
        let index = index();
        assert!(index.can_hold(Offset(100 + i64::from(i32::MAX))));
        assert!(!index.can_hold(Offset(101 + i64::from(i32::MAX))));
        assert!(!index.can_hold(Offset(99)));
    }
}
