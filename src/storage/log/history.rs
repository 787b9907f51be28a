//! Access to a log's sealed segments for logs that have very many of them.

use std::path::Path;
use std::rc::Rc;

use super::{Log, LogSettings, SegmentView};
use crate::index::segment_indexes::SegmentIndexes;
use crate::recovery::recovered::SealedSegmentInfo;
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::sealed_segments::SealedSegments;
use corelog_base::model::{FilePosition, LogMark, Offset, TimestampMs};

impl Log {
    /// The sealed segments that end above `offset`, oldest first.
    pub fn sealed_from(&self, offset: Offset) -> impl Iterator<Item = &Rc<SealedSegment>> {
        self.sealed.iter_from(offset)
    }

    /// The first segment of [`Log::plan_time_lookup`] that is active or ends above `from`.
    pub fn next_by_time(
        &self,
        timestamp: TimestampMs,
        from: Offset,
        end: LogMark,
    ) -> Option<SegmentView> {
        self.views_by_time(timestamp, from, end).next()
    }

    /// Exchanges all sealed segments at once, to move them from a closed log to its successor in the same directory.
    pub fn replace_sealed(&mut self, sealed: SealedSegments) -> SealedSegments {
        sealed.assert_invariants(self.active.base_offset());
        std::mem::replace(&mut self.sealed, sealed)
    }

    /// Gives a reopened log the sealed segments that it had before it was closed, as far as they precede its active segment.
    pub fn adopt_sealed(&mut self, closed: &Log) {
        assert!(
            self.sealed.is_empty(),
            "only a reopened log adopts segments"
        );
        let (directory, active) = (
            Rc::<Path>::from(self.directory()),
            self.active.base_offset(),
        );
        let kept = closed
            .sealed
            .iter()
            .take_while(|segment| segment.base_offset() < active);
        self.sealed = SealedSegments::new(kept.map(|segment| segment.reopened(directory.clone())));
        self.sealed.assert_invariants(active);
    }
}

pub(super) fn of_recovered(
    mut found: Vec<SealedSegmentInfo>,
    directory: &Path,
    settings: LogSettings,
) -> SealedSegments {
    let directory = Rc::<Path>::from(directory);
    // Draining keeps `collect` from reusing the much larger allocation of `found`.
    SealedSegments::new(found.drain(..).map(|segment| {
        SealedSegment::in_directory(
            directory.clone(),
            segment.base_offset..segment.end_offset,
            FilePosition(segment.size_bytes),
            segment
                .latest
                .map_or(TimestampMs::NONE, |latest| latest.timestamp),
            settings.index_interval_bytes,
            segment
                .unstored_indexes
                .map(SegmentIndexes::from)
                .map(Rc::new),
        )
        .written_at(segment.written_at)
    }))
}
