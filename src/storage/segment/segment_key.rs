//! Identifies a log and its segment files within the process, for the cache and the open files.

use corelog_base::model::Offset;

/// Identifies a log within the process, so that the files and cached blocks of a recreated log are never confused with the old log's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId(pub u64);

/// A segment file of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentKey {
    pub log: LogId,
    pub segment: Offset,
    /// How many times compaction has replaced the segment. A cleaned segment has the same file name but different bytes.
    pub generation: u32,
}

impl SegmentKey {
    /// The key of a segment that compaction has not replaced (generation 0).
    pub fn appended(log: LogId, segment: Offset) -> Self {
        Self {
            log,
            segment,
            generation: 0,
        }
    }
}
