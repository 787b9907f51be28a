//! The index object of a remote segment:
//!
//! ```text
//! | checksum frame "CLRI", 16 bytes | id | list of points | list of aborted transactions | leader epochs | producer snapshot
//! point:               | offset - segment start u32 | position u32 | largest timestamp before the position i64 |
//! aborted transaction: | producer id i64 | first offset i64 | marker offset i64 | stable offset i64 |
//! ```
//!
//! The producer snapshot has a checksum frame of its own, so that a consumer's fetch can load the index without downloading the snapshot.

use std::ops::Range;

use bytes::{Buf, BufMut};

use corelog_base::model::{FilePosition, Offset, ProducerId, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_storage::leader_epochs::LeaderEpochs;
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

use super::fields::{
    Damage, expect_id, frame_bytes, put_epochs, put_id, put_list, take_epochs, take_list,
    take_offset,
};
use super::page::{SegmentEntry, Span};
use crate::key::{Object, ObjectId};

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLRI",
    version: 1,
};

/// The minimum distance between two index points. The points of a 1 GiB segment then take at most 256 KiB.
const POINT_INTERVAL_BYTES: u64 = 64 * 1024;

/// An indexed batch boundary in the data object, which holds the segment's batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexPoint {
    /// The batches before `position` end at this offset, and the next batch begins at it or later.
    pub offset: Offset,
    pub position: FilePosition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    relative_offset: u32,
    position: u32,
    max_timestamp_before: TimestampMs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentIndex {
    span: Span,
    /// The index points, except the one at the segment's start, which is implied.
    rows: Vec<Row>,
    aborted: Vec<AbortedTransaction>,
    epochs: LeaderEpochs,
}

impl SegmentIndex {
    /// The last point at or below `offset`, from which to read forward.
    pub fn floor(&self, offset: Offset) -> IndexPoint {
        self.point_after(self.rows_up_to(offset))
    }

    /// The first point above `offset`, or the segment's end. The batch that contains `offset` ends there at the latest.
    pub fn ceiling(&self, offset: Offset) -> IndexPoint {
        self.point_after(self.rows_up_to(offset) + 1)
    }

    /// The last point before which all timestamps are below `timestamp`.
    pub fn floor_by_time(&self, timestamp: TimestampMs) -> IndexPoint {
        let is_earlier = |row: &Row| row.max_timestamp_before < timestamp;
        self.point_after(self.rows.partition_point(is_earlier))
    }

    /// The aborted transactions that overlap `offsets`, in the order of their markers. A marker may lie after the segment.
    pub fn aborted(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        let is_before = |entry: &AbortedTransaction| entry.marker_offset < offsets.start;
        let mut found = Vec::new();
        for entry in &self.aborted[self.aborted.partition_point(is_before)..] {
            if entry.first_offset < offsets.end {
                found.push(*entry);
            }
            if entry.stable_offset >= offsets.end {
                break;
            }
        }
        found
    }

    /// The leader epochs of the segment's batches.
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(&self.rows[..])
            + size_of_val(&self.aborted[..])
            + size_of_val(self.epochs.entries())
    }

    fn rows_up_to(&self, offset: Offset) -> usize {
        let relative = offset.0.saturating_sub(self.span.start.0);
        self.rows
            .partition_point(|row| i64::from(row.relative_offset) <= relative)
    }

    fn point_after(&self, row_count: usize) -> IndexPoint {
        let (offset, position) = match row_count.checked_sub(1).map(|last| self.rows.get(last)) {
            None => (self.span.start, 0),
            Some(Some(row)) => (
                self.span.start.plus(row.relative_offset.into()),
                row.position.into(),
            ),
            Some(None) => (self.span.end, self.span.size_bytes),
        };
        IndexPoint {
            offset,
            position: FilePosition(position),
        }
    }

    /// Decodes the index of the segment `entry`. `frame` is the first `entry.index_bytes` of the index object.
    pub fn decode(frame: &[u8], entry: &SegmentEntry) -> Result<Self, Damage> {
        Self::decode_frame(frame, entry.id, entry.span)
    }

    /// Decodes a whole index object without a manifest entry, so with an unknown end offset. Also returns the index and producer snapshot sizes.
    pub(crate) fn decode_without_entry(
        object: &[u8],
        id: ObjectId,
        start: Offset,
        size_bytes: u64,
    ) -> Result<(Self, [u32; 2]), Damage> {
        let (frame, producers) =
            object.split_at(frame_bytes(object).unwrap_or(0).min(object.len()));
        let span = Span {
            end: Offset(i64::MAX),
            size_bytes,
            ..SegmentIndexBuilder::new(id, start).span()
        };
        Ok((
            Self::decode_frame(frame, id, span)?,
            [frame, producers].map(|part| part.len() as u32),
        ))
    }

    fn decode_frame(frame: &[u8], id: ObjectId, span: Span) -> Result<Self, Damage> {
        let body = FRAME.unwrap(frame)?;
        let body = &mut body.as_slice();
        expect_id(body, id)?;
        let index = Self {
            span,
            rows: take_list(body, |body| {
                Ok(Row {
                    relative_offset: body.try_get_u32_le()?,
                    position: body.try_get_u32_le()?,
                    max_timestamp_before: TimestampMs(body.try_get_i64_le()?),
                })
            })?,
            aborted: take_list(body, |body| {
                Ok(AbortedTransaction {
                    producer_id: ProducerId(body.try_get_i64_le()?),
                    first_offset: take_offset(body)?,
                    marker_offset: take_offset(body)?,
                    stable_offset: take_offset(body)?,
                })
            })?,
            epochs: take_epochs(body)?,
        };
        let is_inside = |row: &Row| {
            u64::from(row.position) < span.size_bytes
                && i64::from(row.relative_offset) < span.end.since(span.start)
        };
        let ascends =
            |a: &Row, b: &Row| a.position < b.position && a.relative_offset < b.relative_offset;
        if !index.rows.is_sorted_by(ascends) || !index.rows.last().is_none_or(is_inside) {
            return Err(Damage::Order);
        }
        Ok(index)
    }
}

/// Builds the index from the headers of the batches, as they are uploaded.
#[derive(Clone, Debug)]
pub struct SegmentIndexBuilder {
    id: ObjectId,
    index: SegmentIndex,
}

impl SegmentIndexBuilder {
    pub fn new(id: ObjectId, start: Offset) -> Self {
        let span = Span {
            start,
            end: start,
            size_bytes: 0,
            max_timestamp: TimestampMs::NONE,
            newest: TimestampMs::NONE,
        };
        let index = SegmentIndex {
            span,
            rows: Vec::new(),
            aborted: Vec::new(),
            epochs: LeaderEpochs::default(),
        };
        Self { id, index }
    }

    /// Resumes building at the last point of `index`, as if all batches before that point had been added.
    pub(crate) fn at_last_point(id: ObjectId, mut index: SegmentIndex) -> Self {
        let point = index.point_after(index.rows.len());
        (index.span.end, index.span.size_bytes) = (point.offset, point.position.0);
        index.span.max_timestamp = index
            .rows
            .last()
            .map_or(TimestampMs::NONE, |row| row.max_timestamp_before);
        Self { id, index }
    }

    pub(crate) fn data(&self) -> Object {
        let (start, id) = (self.index.span.start, self.id);
        Object::Data { start, id }
    }

    /// Whether the batches added so far yield the same points and leader epochs as `index`.
    pub(crate) fn agrees_with(&self, index: &SegmentIndex) -> bool {
        self.index.rows == index.rows && self.index.epochs == index.epochs
    }

    /// The offsets, size and largest timestamp of the batches added so far.
    pub fn span(&self) -> Span {
        self.index.span
    }

    /// Adds the next batch of the data object. Panics if it does not end above the previous batch.
    pub fn add(&mut self, header: &RecordBatchHeader) {
        let SegmentIndex {
            span, rows, epochs, ..
        } = &mut self.index;
        assert!(header.next_offset() > span.end, "batches come in order");
        let last_position = rows.last().map_or(0, |row| u64::from(row.position));
        // A segment is too small to overflow a row's `u32` fields. If it did, the point would be skipped, and lookups would just read further.
        if span.size_bytes >= last_position + POINT_INTERVAL_BYTES
            && let Ok(relative_offset) = span.end.since(span.start).try_into()
            && let Ok(position) = span.size_bytes.try_into()
        {
            rows.push(Row {
                relative_offset,
                position,
                max_timestamp_before: span.max_timestamp,
            });
        }
        epochs.assign(header.leader_epoch, header.base_offset);
        span.end = header.next_offset();
        span.size_bytes += header.size_bytes() as u64;
        span.max_timestamp = span.max_timestamp.max(header.newest_record());
    }

    /// Returns the segment's entry for the manifest, and the encoded index object.
    ///
    /// `end` may lie above the last batch, if compaction has removed batches. `aborted` has the aborted transactions that overlap the
    /// segment, in the order of their markers. `producers` is the encoded producer snapshot at `end`, or empty. Retention counts from
    /// `written_at` if no record has a timestamp.
    pub fn finish(
        self,
        end: Offset,
        aborted: &[AbortedTransaction],
        producers: &[u8],
        written_at: TimestampMs,
    ) -> (SegmentEntry, Vec<u8>) {
        let SegmentIndex {
            span, rows, epochs, ..
        } = self.index;
        assert!(end >= span.end, "a segment contains its batches");
        assert!(aborted.is_sorted_by_key(|entry| entry.marker_offset));
        let mut body = Vec::new();
        put_id(&mut body, self.id);
        put_list(&mut body, &rows, |row, body| {
            body.put_u32_le(row.relative_offset);
            body.put_u32_le(row.position);
            body.put_i64_le(row.max_timestamp_before.0);
        });
        put_list(&mut body, aborted, |entry, body| {
            body.put_i64_le(entry.producer_id.0);
            body.put_i64_le(entry.first_offset.0);
            body.put_i64_le(entry.marker_offset.0);
            body.put_i64_le(entry.stable_offset.0);
        });
        put_epochs(&mut body, &epochs);
        let mut object = FRAME.wrap(&body);
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("it is far below 4 GiB");
        let newest = match span.max_timestamp {
            TimestampMs::NONE => written_at,
            newest => newest,
        };
        let entry = SegmentEntry {
            id: self.id,
            span: Span {
                end,
                newest,
                ..span
            },
            index_bytes: length(&object),
            producers_bytes: length(producers),
        };
        object.extend_from_slice(producers);
        (entry, object)
    }
}
