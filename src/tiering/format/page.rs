//! The entries of a manifest (a partition's list of remote segments), and pages: immutable objects that list the manifest's older segments.

use bytes::{Buf, BufMut};

use corelog_base::model::{Offset, TimestampMs};
use corelog_io::checksum_frame::ChecksumFrame;

use super::fields::{Damage, expect_id, put_id, put_list, take_id, take_list, take_offset};
use crate::key::{Object, ObjectId};

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLRP",
    version: 1,
};

/// Summarizes one segment, or a run of adjacent segments.
///
/// ```text
///  0           8         16               24                  32           40
/// | start i64 | end i64 | size bytes u64 | max timestamp i64 | newest i64 |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub start: Offset,
    /// The end offset, exclusive.
    pub end: Offset,
    /// The total size of the record batches.
    pub size_bytes: u64,
    pub max_timestamp: TimestampMs,
    /// What `retention.ms` counts from: the largest timestamp, or the time of writing for a segment without timestamps.
    pub newest: TimestampMs,
}

impl Span {
    /// The summary of adjacent spans. `None` if there are none.
    pub(super) fn of_all(spans: impl Iterator<Item = Self>) -> Option<Self> {
        spans.reduce(|earlier, later| Self {
            start: earlier.start,
            end: later.end,
            size_bytes: earlier.size_bytes.saturating_add(later.size_bytes),
            max_timestamp: earlier.max_timestamp.max(later.max_timestamp),
            newest: earlier.newest.max(later.newest),
        })
    }

    /// Checks that no span is empty and that each begins where the previous one ends. Returns the end of the last.
    pub(super) fn check_adjacent(
        spans: impl Iterator<Item = Self>,
    ) -> Result<Option<Offset>, Damage> {
        let mut end = None;
        for span in spans {
            let is_next = end.is_none_or(|end| end == span.start);
            if !is_next || span.start < Offset::ZERO || span.start >= span.end {
                return Err(Damage::Order);
            }
            end = Some(span.end);
        }
        Ok(end)
    }

    fn put(&self, body: &mut Vec<u8>) {
        body.put_i64_le(self.start.0);
        body.put_i64_le(self.end.0);
        body.put_u64_le(self.size_bytes);
        body.put_i64_le(self.max_timestamp.0);
        body.put_i64_le(self.newest.0);
    }

    fn take(body: &mut &[u8]) -> Result<Self, Damage> {
        Ok(Self {
            start: take_offset(body)?,
            end: take_offset(body)?,
            size_bytes: body.try_get_u64_le()?,
            max_timestamp: TimestampMs(body.try_get_i64_le()?),
            newest: TimestampMs(body.try_get_i64_le()?),
        })
    }
}

/// A remote segment: a data object and an index object with the same id.
///
/// ```text
///  0    20     60                64                    68
/// | id | span | index bytes u32 | producers bytes u32 |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentEntry {
    pub id: ObjectId,
    pub span: Span,
    /// The length of the index, which is the first part of the index object.
    pub index_bytes: u32,
    /// The length of the producer snapshot that follows the index. 0 if there is none.
    pub producers_bytes: u32,
}

impl SegmentEntry {
    pub fn data(&self) -> Object {
        let (start, id) = (self.span.start, self.id);
        Object::Data { start, id }
    }

    pub fn index(&self) -> Object {
        let (start, id) = (self.span.start, self.id);
        Object::Index { start, id }
    }

    pub(super) fn put(&self, body: &mut Vec<u8>) {
        put_id(body, self.id);
        self.span.put(body);
        body.put_u32_le(self.index_bytes);
        body.put_u32_le(self.producers_bytes);
    }

    pub(super) fn take(body: &mut &[u8]) -> Result<Self, Damage> {
        Ok(Self {
            id: take_id(body)?,
            span: Span::take(body)?,
            index_bytes: body.try_get_u32_le()?,
            producers_bytes: body.try_get_u32_le()?,
        })
    }
}

/// A manifest's entry for a page. After retention has dropped the page's first segments, the entry covers only the rest.
///
/// ```text
///  0    20     60                  64
/// | id | span | segment count u32 |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageEntry {
    pub id: ObjectId,
    pub span: Span,
    pub segment_count: u32,
}

impl PageEntry {
    /// The entry for a page that lists `segments`. Panics if there are none.
    pub(crate) fn of(id: ObjectId, segments: &[SegmentEntry]) -> Self {
        let span = Span::of_all(segments.iter().map(|segment| segment.span));
        Self {
            id,
            span: span.expect("a page has segments"),
            segment_count: segments.len() as u32,
        }
    }

    pub fn object(&self) -> Object {
        Object::Page(self.id)
    }

    pub(super) fn put(&self, body: &mut Vec<u8>) {
        put_id(body, self.id);
        self.span.put(body);
        body.put_u32_le(self.segment_count);
    }

    pub(super) fn take(body: &mut &[u8]) -> Result<Self, Damage> {
        Ok(Self {
            id: take_id(body)?,
            span: Span::take(body)?,
            segment_count: body.try_get_u32_le()?,
        })
    }
}

/// An immutable object that lists adjacent segments, to keep the manifest small.
///
/// ```text
/// | checksum frame "CLRP", 16 bytes | id | list of segment entries |
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    pub(super) id: ObjectId,
    pub(super) segments: Vec<SegmentEntry>,
}

impl Page {
    pub(crate) fn new(id: ObjectId, segments: Vec<SegmentEntry>) -> Self {
        Self { id, segments }
    }

    pub fn id(&self) -> ObjectId {
        self.id
    }

    /// The page's segments that `entry` still covers. Retention may have dropped the earlier segments from the manifest.
    pub fn segments(&self, entry: &PageEntry) -> &[SegmentEntry] {
        let is_dropped = |segment: &SegmentEntry| segment.span.start < entry.span.start;
        &self.segments[self.segments.partition_point(is_dropped)..]
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.segments.capacity() * size_of::<SegmentEntry>()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_id(&mut body, self.id);
        put_list(&mut body, &self.segments, SegmentEntry::put);
        FRAME.wrap(&body)
    }

    pub(crate) fn decode_segments(
        object: &[u8],
        id: ObjectId,
    ) -> Result<Vec<SegmentEntry>, Damage> {
        let body = FRAME.unwrap(object)?;
        let body = &mut body.as_slice();
        expect_id(body, id)?;
        let segments = take_list(body, SegmentEntry::take)?;
        Span::check_adjacent(segments.iter().map(|segment| segment.span))?;
        Ok(segments)
    }

    pub fn decode(object: &[u8], entry: &PageEntry) -> Result<Self, Damage> {
        let page = Self::new(entry.id, Self::decode_segments(object, entry.id)?);
        let segments = page.segments(entry);
        if segments.is_empty() || PageEntry::of(entry.id, segments) != *entry {
            return Err(Damage::OtherObject);
        }
        Ok(page)
    }
}
