//! Measures how much of a log is dirty (not yet compacted).

use std::rc::Rc;

use crate::segment::sealed_segment::SealedSegment;
use corelog_base::model::{Offset, TimestampMs};

/// The limits on the part of a log that may be cleaned now.
#[derive(Clone, Copy, Debug)]
pub struct CleaningBounds {
    /// The log below this offset is already cleaned.
    pub first_dirty: Offset,
    /// Records at or above this offset are not cleaned, whatever their age.
    pub below: Offset,
    /// `min.compaction.lag.ms`
    pub min_lag_ms: u64,
    /// The time against which ages are measured.
    pub now: TimestampMs,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Dirtiness {
    pub first_dirty: Offset,
    /// The offset at which cleaning must stop: the active segment, or the first segment that is too young or ends above `below`.
    pub first_uncleanable: Offset,
    pub clean_bytes: u64,
    /// The size of the sealed segments that are old enough to clean and not cleaned yet.
    pub dirty_bytes: u64,
}

impl Dirtiness {
    /// Measures a log, given its sealed segments, oldest first.
    pub fn of<'a>(
        sealed: impl Iterator<Item = &'a Rc<SealedSegment>>,
        bounds: CleaningBounds,
    ) -> Self {
        let CleaningBounds {
            first_dirty,
            below,
            min_lag_ms,
            now,
        } = bounds;
        let mut dirtiness = Self {
            first_dirty,
            first_uncleanable: first_dirty,
            clean_bytes: 0,
            dirty_bytes: 0,
        };
        let youngest = now.0.saturating_sub_unsigned(min_lag_ms);
        for segment in sealed {
            let is_dirty = segment.next_offset() > first_dirty;
            let is_too_young = min_lag_ms > 0 && segment.max_timestamp().0 > youngest;
            if segment.next_offset() > below || is_dirty && is_too_young {
                break;
            }
            if is_dirty {
                dirtiness.dirty_bytes += segment.size().0;
                dirtiness.first_uncleanable = segment.next_offset();
            } else {
                dirtiness.clean_bytes += segment.size().0;
            }
        }
        dirtiness
    }

    /// The dirty ratio: dirty bytes divided by the sum of clean and dirty bytes.
    pub fn ratio(&self) -> f64 {
        let bytes = self.clean_bytes + self.dirty_bytes;
        if bytes == 0 {
            return 0.0;
        }
        self.dirty_bytes as f64 / bytes as f64
    }

    pub fn is_clean(&self) -> bool {
        self.dirty_bytes == 0
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use corelog_base::model::FilePosition;

    /// Measures `count` segments of 10 offsets and 100 bytes. Each segment's newest record is one second newer than the previous segment's.
    fn of(count: i64, first_dirty: i64, below: i64, min_lag_ms: u64) -> Dirtiness {
        let segments: Vec<_> = (0..count)
            .map(|n| {
                let (base, next) = (Offset(n * 10), Offset(n * 10 + 10));
                let newest = TimestampMs(n * 1_000);
                let size = FilePosition(100);
                Rc::new(SealedSegment::new(
                    Path::new("d"),
                    base,
                    next,
                    size,
                    newest,
                    4096,
                    None,
                ))
            })
            .collect();
        let bounds = CleaningBounds {
            first_dirty: Offset(first_dirty),
            below: Offset(below),
            min_lag_ms,
            now: TimestampMs(5_000),
        };
        Dirtiness::of(segments.iter(), bounds)
    }

    #[test]
    fn cleaned_segments_are_not_dirty() {
        let dirtiness = of(4, 10, 100, 0);
        assert_eq!((dirtiness.clean_bytes, dirtiness.dirty_bytes), (100, 300));
        assert_eq!(dirtiness.first_uncleanable, Offset(40));
        assert_eq!(dirtiness.ratio(), 0.75);
        assert!(of(4, 40, 100, 0).is_clean());
        assert_eq!(of(0, 0, 100, 0).ratio(), 0.0);
    }

    #[test]
    fn a_partly_cleaned_segment_is_still_dirty() {
        assert_eq!(of(4, 15, 100, 0).dirty_bytes, 300);
    }

    #[test]
    fn cleaning_stops_at_the_first_young_or_uncommitted_segment() {
        let young = of(4, 0, 100, 3_500);
        assert_eq!(
            (young.dirty_bytes, young.first_uncleanable),
            (200, Offset(20))
        );
        let uncommitted = of(4, 0, 25, 0);
        assert_eq!(
            (uncommitted.dirty_bytes, uncommitted.first_uncleanable),
            (200, Offset(20))
        );
    }
}
