//! Searches for a segment in a manifest, which lists its older segments in separate page objects. `load` gets a page, from a cache or from the
//! store. Each search loads only the pages whose summary in the manifest can match.

use std::borrow::Borrow;

use corelog_base::model::{Offset, TimestampMs};
use corelog_storage::retention::{RetentionRules, SegmentAge};

use super::manifest::Manifest;
use super::page::{Page, PageEntry, SegmentEntry, Span};
use crate::key::Object;

impl Manifest {
    /// The segment that contains `offset`.
    pub async fn segment_at<P: Borrow<Page>, E>(
        &self,
        offset: Offset,
        load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Option<SegmentEntry>, E> {
        if offset < self.start() {
            return Ok(None);
        }
        self.first_segment(offset, |_| true, load).await
    }

    /// The first segment that ends above `from` and has a timestamp of at least `timestamp`. If `from` lies inside that segment, the
    /// matching records may all be below `from`: the caller then continues from the segment's end.
    pub async fn segment_by_time<P: Borrow<Page>, E>(
        &self,
        timestamp: TimestampMs,
        from: Offset,
        load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Option<SegmentEntry>, E> {
        self.first_segment(from, |span| span.max_timestamp >= timestamp, load)
            .await
    }

    /// Of the segments that end above `from`, the first with the largest timestamp.
    pub async fn segment_with_max_timestamp<P: Borrow<Page>, E>(
        &self,
        from: Offset,
        mut load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Option<SegmentEntry>, E> {
        let largest_of = |segments: &[SegmentEntry]| {
            let kept = segments.iter().filter(|segment| segment.span.end > from);
            kept.map(|segment| segment.span.max_timestamp).max()
        };
        let mut largest = largest_of(&self.segments);
        for entry in self.pages.iter().filter(|page| page.span.end > from) {
            largest = largest.max(if entry.span.start >= from {
                Some(entry.span.max_timestamp)
            } else {
                largest_of(load(*entry).await?.borrow().segments(entry))
            });
        }
        match largest {
            Some(timestamp) => self.segment_by_time(timestamp, from, load).await,
            None => Ok(None),
        }
    }

    /// The first segment that ends above `from` and whose span `matches`. `matches` must hold for a page if it holds for one of the page's segments.
    async fn first_segment<P: Borrow<Page>, E>(
        &self,
        from: Offset,
        matches: impl Fn(&Span) -> bool,
        mut load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Option<SegmentEntry>, E> {
        let first_of = |segments: &[SegmentEntry]| {
            let below = segments.partition_point(|segment| segment.span.end <= from);
            segments[below..]
                .iter()
                .find(|segment| matches(&segment.span))
                .copied()
        };
        let below = self.pages.partition_point(|page| page.span.end <= from);
        for entry in self.pages[below..]
            .iter()
            .filter(|page| matches(&page.span))
        {
            if let Some(segment) = first_of(load(*entry).await?.borrow().segments(entry)) {
                return Ok(Some(segment));
            }
        }
        Ok(first_of(&self.segments))
    }

    /// The log start offset after retention: the end of the last segment that is due for deletion, or `log_start` if that is higher. `local_bytes` is
    /// the size of the local log above the manifest's end, so that each offset counts once towards `retention.bytes`.
    pub async fn retained_start<P: Borrow<Page>, E>(
        &self,
        rules: RetentionRules,
        (log_start, local_bytes): (Offset, u64),
        now: TimestampMs,
        mut load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Offset, E> {
        let (mut start, mut left_bytes) = (log_start, self.size_bytes() + local_bytes);
        // If a whole page is due for deletion, so is each of its segments, and the page need not be loaded.
        let mut drop_if_due = |span: Span| {
            let age = SegmentAge {
                next_offset: span.end,
                newest: span.newest,
                left_bytes: left_bytes - span.size_bytes,
            };
            let is_due = rules.judge(age, log_start, now).is_some();
            if is_due {
                (start, left_bytes) = (start.max(span.end), age.left_bytes);
            }
            is_due
        };
        for entry in &self.pages {
            if !drop_if_due(entry.span) {
                let page = load(*entry).await?;
                let segments = page.borrow().segments(entry);
                if !segments.iter().all(|segment| drop_if_due(segment.span)) {
                    return Ok(start);
                }
            }
        }
        for segment in &self.segments {
            if !drop_if_due(segment.span) {
                break;
            }
        }
        Ok(start)
    }

    /// Whether `object` is part of the remote log that this manifest describes. It loads at most one page.
    pub async fn references<P: Borrow<Page>, E>(
        &self,
        object: Object,
        load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<bool, E> {
        Ok(match object {
            Object::Manifest(id) | Object::Mirror(id) => id == self.id,
            Object::Page(id) => self.pages.iter().any(|page| page.id == id),
            Object::Data { start, id } | Object::Index { start, id } => {
                let segment = self.segment_at(start, load).await?;
                segment.is_some_and(|segment| (segment.span.start, segment.id) == (start, id))
            }
        })
    }
}
