//! Log offsets and file positions.

use std::fmt;

/// A record's offset in its partition. The log end offset is the offset that the next record will get.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct Offset(pub i64);

impl Offset {
    pub const ZERO: Self = Self(0);
    /// Kafka's wire value for "no offset".
    pub const UNKNOWN: Self = Self(-1);

    /// Adds `count` to the offset. Panics on overflow, because only a bug can produce a log of 2^63 records.
    pub fn plus(self, count: i64) -> Self {
        Self(self.0.checked_add(count).expect("an offset overflowed i64"))
    }

    /// Returns `self - earlier`, which is negative if `earlier` is the larger offset.
    pub fn since(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A byte position in one segment file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilePosition(pub u64);

impl FilePosition {
    pub const ZERO: Self = Self(0);

    pub fn plus(self, bytes: u64) -> Self {
        Self(self.0 + bytes)
    }
}

impl fmt::Display for FilePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A boundary between two batches of a log. `offset` is the first offset after the boundary. `segment` (a base offset) and `position` give
/// the file and the byte at which the next batch starts or will start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogMark {
    pub segment: Offset,
    pub position: FilePosition,
    pub offset: Offset,
}

impl LogMark {
    pub fn segment_start(base_offset: Offset) -> Self {
        Self {
            segment: base_offset,
            position: FilePosition::ZERO,
            offset: base_offset,
        }
    }

    /// Returns whichever of `self` and `end` has the lower offset, or `end` if the offsets are equal.
    #[must_use]
    pub fn at_most(self, end: Self) -> Self {
        if self.offset < end.offset { self } else { end }
    }
}
