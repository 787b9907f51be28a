//! Locates the parts of segments that a lookup by timestamp must read. This module does no I/O.

use std::path::PathBuf;

use crate::index::segment_indexes::floor_by_time;
use crate::segment::segment_key::SegmentKey;
use corelog_base::model::{LogMark, Offset, TimestampMs};

use super::Log;
use super::read_plan::{Floor, Readable};

/// The parts of a segment that a lookup by timestamp needs.
pub struct SegmentView {
    pub key: SegmentKey,
    pub path: PathBuf,
    pub floor: Floor,
    pub readable: Readable,
}

/// One segment's largest timestamp, or how to find it.
pub enum NewestOf {
    /// The whole segment is visible, and this is its largest timestamp.
    Whole(TimestampMs),
    /// The segment's largest timestamp may be in a part that is not visible. So the visible part is scanned, starting at `from`. `newest` is
    /// the largest timestamp that is known without the scan.
    Part {
        view: Box<SegmentView>,
        from: Offset,
        newest: TimestampMs,
    },
}

impl NewestOf {
    /// The segment that must be read, if any.
    pub fn key(&self) -> Option<SegmentKey> {
        match self {
            Self::Whole(_) => None,
            Self::Part { view, .. } => Some(view.key),
        }
    }
}

impl Log {
    /// The segments, oldest first, that may hold a record with a timestamp of `timestamp` or later. They are read up to `end`, which must
    /// be a batch boundary, because a reader treats a partial batch as damage.
    pub fn plan_time_lookup(&self, timestamp: TimestampMs, end: LogMark) -> Vec<SegmentView> {
        self.views_by_time(timestamp, self.start, end).collect()
    }

    pub(super) fn views_by_time(
        &self,
        timestamp: TimestampMs,
        from: Offset,
        end: LogMark,
    ) -> impl Iterator<Item = SegmentView> {
        let sealed = self
            .sealed
            .iter_from(from.max(self.start))
            .filter(move |segment| segment.max_timestamp() >= timestamp)
            .map(move |segment| SegmentView {
                key: segment.key(self.id),
                path: self.segment_path(segment.base_offset()),
                floor: Floor::InIndexOf(segment.clone()),
                readable: self.readable(segment.base_offset(), segment.size(), end),
            });
        let active = Some(&self.active).filter(|active| active.max_timestamp() >= timestamp);
        sealed.chain(active.into_iter().map(move |active| {
            let offset = floor_by_time(active.indexes().times(), timestamp);
            SegmentView {
                key: self.active_key(),
                path: active.path().to_owned(),
                floor: Floor::Indexed(active.indexes().offsets().lookup(offset)),
                readable: self.readable(active.base_offset(), active.size(), end),
            }
        }))
    }

    /// Plans the search for the largest timestamp between the log start offset and the batch boundary `end`, with one entry per segment.
    /// `misleading` has the base offsets of batches whose header claims a later timestamp than any of their readable records. A segment with
    /// such a batch is scanned batch by batch, because its largest timestamp may come from that batch.
    pub fn plan_newest(&self, end: LogMark, misleading: &[Offset]) -> Vec<NewestOf> {
        let (start, below) = (self.start, end.offset);
        let mut segments = Vec::new();
        for segment in self.sealed.iter() {
            let (base, next) = (segment.base_offset(), segment.next_offset());
            if next <= start || base >= below {
                continue;
            }
            let is_misled = misleading.iter().any(|it| (base..next).contains(it));
            segments.push(if base >= start && next <= below && !is_misled {
                NewestOf::Whole(segment.max_timestamp())
            } else {
                NewestOf::Part {
                    view: Box::new(SegmentView {
                        key: segment.key(self.id),
                        path: segment.path().to_owned(),
                        floor: Floor::InIndexOf(segment.clone()),
                        readable: self.readable(base, segment.size(), end),
                    }),
                    from: base.max(start),
                    newest: TimestampMs::NONE,
                }
            });
        }
        let base = self.active.base_offset();
        if base >= below {
            return segments;
        }
        let indexes = self.active.indexes();
        let is_misled = misleading.iter().any(|it| *it >= base);
        // The time index already has the largest timestamp up to the last offset index entry, so only later batches need a scan.
        let indexed = indexes.offsets().lookup(below.plus(-1));
        let (from, floor, newest) = if base >= start && !is_misled {
            let newest = indexes.times().last_below(below);
            let newest = newest.map_or(TimestampMs::NONE, |entry| entry.timestamp);
            (indexed.offset, indexed.position, newest)
        } else {
            let from = base.max(start);
            let floor = indexes.offsets().lookup(from).position;
            (from, floor, TimestampMs::NONE)
        };
        segments.push(NewestOf::Part {
            view: Box::new(SegmentView {
                key: self.active_key(),
                path: self.active.path().to_owned(),
                floor: Floor::At(floor),
                readable: self.readable(base, self.active.size(), end),
            }),
            from,
            newest,
        });
        segments
    }
}
