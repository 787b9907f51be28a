//! Locates the bytes that a reader asks for: either in memory, or at a position in a segment file. This module does no I/O.

use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;

use crate::cache::gather;
use crate::index::offset_index::{OffsetIndex, OffsetIndexEntry};
use crate::reading::batch_selection::{Selection, Wanted, select};
use crate::reading::byte_run::ByteRun;
use crate::reading::read_steps::ReadSteps;
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::segment_key::SegmentKey;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{FilePosition, LogMark, Offset};
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::planted::Planted;

use super::Log;

/// Where to find the bytes that a reader has asked for.
pub enum ReadPlan {
    /// The bytes are in memory. `run` holds complete batches, or is empty if the search for the first batch continues at `rest`.
    Memory {
        run: ByteRun,
        /// Where to continue, if the read used up its work budget (`ReadSteps`) or reached the segment's end before a size or offset limit.
        rest: Option<ReadPlace>,
    },
    /// The bytes are on disk. The `reader` module performs the read.
    Disk(SegmentRead),
    Nothing,
    Corrupt {
        segment: Offset,
        position: FilePosition,
    },
}

/// A batch boundary at which a read continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPlace {
    segment: SegmentKey,
    position: FilePosition,
    /// The next offset to read.
    pub offset: Offset,
}

/// The file range of the batch that holds an offset, or of the first batch after that offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchPlace {
    pub start: FilePosition,
    pub end: FilePosition,
}

/// How much data a reader has left to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ahead {
    /// This many bytes. The count may be too high by up to one index interval if an exact count would need a disk read.
    Bytes(u64),
    /// The reader is in a segment before the active segment, so the bytes are not counted.
    OlderSegment,
}

/// A read of one segment file.
pub struct SegmentRead {
    pub key: SegmentKey,
    pub path: PathBuf,
    pub floor: Floor,
    pub readable: Readable,
    pub wanted: Wanted,
    /// The last indexed batch boundary within `max_bytes` of the floor, if the segment continues
    /// beyond those bytes.
    pub fitting_end: Option<FilePosition>,
    pub shortcut: Option<Shortcut>,
}

/// A later start than the floor, which saves reading a large batch again. It holds only if the batch at `entry` starts at the wanted offset.
#[derive(Clone, Copy)]
pub struct Shortcut {
    pub entry: OffsetIndexEntry,
    /// Replaces [`SegmentRead::fitting_end`].
    pub fitting_end: Option<FilePosition>,
}

/// The readable bytes of a segment: its file up to the start of `unwritten`, followed by the in-memory bytes in `unwritten`.
#[derive(Clone)]
pub struct Readable {
    pub unwritten: ByteRun,
    /// All offsets in the segment are below this offset.
    pub segment_next: Offset,
}

impl Readable {
    pub fn end(&self) -> FilePosition {
        self.unwritten.end()
    }
}

/// Where a read starts to scan a segment: a batch boundary at or before the wanted offset.
pub enum Floor {
    At(FilePosition),
    /// Right after a batch that was already read: that batch's end position, and the next offset.
    AfterBatch {
        end: FilePosition,
        next: Offset,
    },
    /// An entry from the offset index of the active segment.
    Indexed(OffsetIndexEntry),
    /// Not known yet: it must be looked up in this sealed segment's offset index, which may have to be loaded from disk first.
    InIndexOf(Rc<SealedSegment>),
}

impl Floor {
    /// Reads the segment's index if it is not in memory. Returns whether it did.
    pub async fn load_index(&self) -> bool {
        match self {
            Self::At(_) | Self::AfterBatch { .. } | Self::Indexed(_) => false,
            Self::InIndexOf(segment) => {
                segment.indexes_in_memory().is_none() && segment.indexes().await.is_ok()
            }
        }
    }

    /// The file position at which to start scanning for `offset`, or `None` if finding it needs a disk read.
    fn in_memory(&self, offset: Offset) -> Option<FilePosition> {
        match self {
            Self::At(position) | Self::AfterBatch { end: position, .. } => Some(*position),
            Self::Indexed(entry) => Some(entry.position),
            Self::InIndexOf(segment) => segment.indexes_in_memory().map(|it| it.floor(offset)),
        }
    }
}

impl Log {
    /// Locates the batches from `wanted.offset` on. The offset must be in the log. `from` is where an earlier plan of the same read stopped,
    /// and is ignored if its segment has been replaced.
    pub fn plan_read(
        &self,
        wanted: Wanted,
        from: Option<ReadPlace>,
        steps: &mut ReadSteps,
    ) -> ReadPlan {
        let Some((key, size, floor)) = self.segment_for(wanted.offset) else {
            return ReadPlan::Nothing;
        };
        let readable_end = self.readable_end(key.segment, size);
        let from = from.filter(|place| place.segment == key && place.offset == wanted.offset);
        let at = match from {
            Some(place) => Some(place.position),
            None => floor.in_memory(wanted.offset),
        };
        let nothing = || match self.after_hole(key, wanted) {
            Some(next) => ReadPlan::Memory {
                run: ByteRun::starting_at(FilePosition::ZERO),
                rest: Some(ReadPlace {
                    segment: key,
                    position: readable_end,
                    offset: next,
                }),
            },
            None => ReadPlan::Nothing,
        };
        if at.is_some_and(|at| at >= readable_end) {
            return nothing();
        }
        let in_memory =
            at.and_then(|at| self.select_in_memory(key, at, readable_end, wanted, steps));
        let place = |position, offset| ReadPlace {
            segment: key,
            position,
            offset,
        };
        match in_memory {
            Some((
                run,
                Selection::Batches {
                    start,
                    end,
                    next,
                    continues,
                },
            )) => {
                let is_sealed = key.segment < self.active.base_offset();
                let continues = continues || is_sealed && end == readable_end;
                ReadPlan::Memory {
                    run: run.into_range(start, end),
                    rest: continues.then(|| place(end, next)),
                }
            }
            Some((_, Selection::Paused { position })) => ReadPlan::Memory {
                run: ByteRun::starting_at(position),
                rest: Some(place(position, wanted.offset)),
            },
            Some((_, Selection::Nothing)) => nothing(),
            Some((_, Selection::Corrupt { position })) => ReadPlan::Corrupt {
                segment: key.segment,
                position,
            },
            Some((_, Selection::Needs { .. })) | None => {
                let fitting_end = |start: FilePosition| {
                    let end = start.plus(wanted.max_bytes.min(READ_BLOCK_BYTES) as u64);
                    self.in_index(&floor, |index| {
                        (end < readable_end).then(|| index.boundary_at_most(end))
                    })
                };
                let likely = self.in_index(&floor, |index| index.likely_start_of(wanted.offset));
                ReadPlan::Disk(SegmentRead {
                    key,
                    path: self.segment_path(key.segment),
                    fitting_end: at.and_then(fitting_end),
                    shortcut: likely.filter(|_| from.is_none()).map(|entry| Shortcut {
                        entry,
                        fitting_end: fitting_end(entry.position),
                    }),
                    floor: from.map_or(floor, |place| Floor::At(place.position)),
                    readable: self.readable(key.segment, size, self.durable()),
                    wanted,
                })
            }
        }
    }

    /// Returns complete batches for a follower from memory, durable or not, starting at `offset`, and the place at which to continue. `from`
    /// is where the previous call stopped. Returns `None` if no batch in memory starts at `offset`.
    pub fn read_tail(
        &self,
        offset: Offset,
        max_bytes: usize,
        from: Option<ReadPlace>,
    ) -> Option<(ByteRun, ReadPlace)> {
        if !(self.base()..self.end().offset).contains(&offset) {
            return None;
        }
        let (segment, size) = match self
            .sealed
            .find(offset)
            .filter(|_| offset < self.active.base_offset())
        {
            Some(sealed) => (sealed.key(self.id), sealed.size()),
            None => (self.active_key(), self.active.size()),
        };
        let at = match from.filter(|it| it.segment == segment && it.offset == offset) {
            Some(place) => place.position,
            None if offset == segment.segment => FilePosition::ZERO,
            None => self.segment_for(offset)?.2.in_memory(offset)?,
        };
        let wanted = Wanted {
            offset,
            max_bytes,
            first_whole: true,
            below: self.end().offset,
        };
        let (
            run,
            Selection::Batches {
                start, end, next, ..
            },
        ) = self.select_in_memory(segment, at, size, wanted, &mut ReadSteps::slice())?
        else {
            return None;
        };
        let mut base_offset = [0; 8];
        let begins_there = run.cursor().copy_at(start, &mut base_offset)
            && i64::from_be_bytes(base_offset) == offset.0;
        begins_there.then(|| {
            (
                run.into_range(start, end),
                ReadPlace {
                    segment,
                    position: end,
                    offset: next,
                },
            )
        })
    }

    /// Skips missing batches at the end of the sealed segment `key`, so that a reader does not wait for them forever. Call this after a read of
    /// that segment found nothing. Returns the next segment's base offset, or `None` if the wanted batch may still become visible, or may just
    /// have been too large.
    pub fn after_hole(&self, key: SegmentKey, wanted: Wanted) -> Option<Offset> {
        let segment = self.sealed.find(wanted.offset)?;
        let next = segment.next_offset();
        let is_passed = segment.key(self.id) == key && wanted.first_whole && next < wanted.below;
        is_passed.then_some(next)
    }

    /// Returns the segment's bytes in memory from the batch at `start` on, and the wanted batches among them. `None` if they are not in memory.
    fn select_in_memory(
        &self,
        key: SegmentKey,
        mut start: FilePosition,
        readable_end: FilePosition,
        wanted: Wanted,
        steps: &mut ReadSteps,
    ) -> Option<(ByteRun, Selection)> {
        let is_from_disk = key.segment == self.opened_at.segment && start < self.opened_at.position;
        if is_from_disk && !self.is_tail_page_intact(key, start) {
            return None;
        }
        let mut must_reach = start;
        let mut end = start
            .plus(wanted.max_bytes as u64)
            .plus(self.settings.index_interval_bytes);
        loop {
            let run = self.in_memory(key, start, must_reach, end.min(readable_end), steps)?;
            match select(&run, wanted, readable_end, steps) {
                Selection::Needs {
                    start: from,
                    end: to,
                } if run.end() < to && must_reach < to => {
                    (start, must_reach) = (from, to);
                    end = to.max(from.plus(wanted.max_bytes as u64));
                }
                selection => return Some((run, selection)),
            }
        }
    }

    /// Whether memory holds intact, consecutive batches from `start` to `opened_at`. Those bytes were copied from the segment's last page when
    /// the log was opened, and recovery does not verify them below the recovery point.
    fn is_tail_page_intact(&self, key: SegmentKey, start: FilePosition) -> bool {
        let end = self.opened_at.position;
        let run = self.in_memory(key, start, end, end, &mut ReadSteps::unbounded());
        let Some(run) = run.filter(|run| run.end() >= end) else {
            return false;
        };
        let bytes = run.into_range(start, end).to_contiguous();
        let (mut rest, mut next) = (&bytes[..], None);
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let batch = rest.split_off(..header.size_bytes());
            if !batch.is_some_and(|batch| header.crc_fits(batch))
                || next.is_some_and(|next| next != header.base_offset)
            {
                return false;
            }
            next = Some(header.next_offset());
        }
        rest.is_empty() && next == Some(self.opened_at.offset)
    }

    /// Locates the batch that holds `offset`, or the first batch after it. `None` unless it is in the active segment, below `below` and in memory.
    pub fn batch_in_memory(&self, offset: Offset, below: Offset) -> Option<BatchPlace> {
        let wanted = Wanted {
            offset,
            max_bytes: 0,
            first_whole: true,
            below,
        };
        let (key, end) = (
            self.active_key(),
            self.readable_end(self.active.base_offset(), self.active.size()),
        );
        let floor = self.active_floor(offset)?;
        match self.select_in_memory(key, floor, end, wanted, &mut ReadSteps::slice())? {
            (_, Selection::Batches { start, end, .. }) => Some(BatchPlace { start, end }),
            _ => None,
        }
    }

    /// An upper bound on the bytes between the batch that holds `offset` and `end`. Uses only the offset index, and inspects no batch.
    pub fn ahead_at_most(&self, offset: Offset, end: LogMark) -> Ahead {
        if offset >= end.offset {
            return Ahead::Bytes(0);
        }
        match self.active_floor(offset) {
            Some(floor) if end.segment == self.active.base_offset() => {
                Ahead::Bytes(end.position.0.saturating_sub(floor.0))
            }
            _ => Ahead::OlderSegment,
        }
    }

    /// Like `ahead_at_most`, but exact if the batch that holds `offset` is in memory.
    pub fn ahead(&self, offset: Offset, end: LogMark) -> Ahead {
        match self.ahead_at_most(offset, end) {
            Ahead::Bytes(bytes) if bytes > 0 => {
                let place = self.batch_in_memory(offset, end.offset);
                Ahead::Bytes(place.map_or(bytes, |place| end.position.0 - place.start.0))
            }
            ahead => ahead,
        }
    }

    /// The segment's bytes that are in memory, from `start` on. Returns `None` for a compacted segment: memory holds only the original bytes.
    pub(super) fn in_memory(
        &self,
        key: SegmentKey,
        start: FilePosition,
        must_reach: FilePosition,
        end: FilePosition,
        steps: &mut ReadSteps,
    ) -> Option<ByteRun> {
        if key.generation > 0 {
            return None;
        }
        let pieces_max = steps.pieces_max();
        let unwritten = self.appender.chunks_from(key.segment, start);
        let in_segment = self.marks.in_segment();
        let run = if (key.segment, start) < (in_segment.segment, in_segment.position) {
            self.tail.with_chunks_from(key.segment, start, |cached| {
                let chunks = cached.chain(unwritten);
                gather(chunks, key.segment, start..end, must_reach, pieces_max)
            })
        } else {
            gather(unwritten, key.segment, start..end, must_reach, pieces_max)
        };
        if run.is_empty() {
            return None;
        }
        steps.take(run.piece_count());
        Some(run)
    }

    /// Searches the offset index of the segment of `floor`, if it is in memory.
    fn in_index<T>(
        &self,
        floor: &Floor,
        search: impl FnOnce(&OffsetIndex) -> Option<T>,
    ) -> Option<T> {
        match floor {
            Floor::InIndexOf(segment) => search(segment.indexes_in_memory()?.offsets()),
            _ => search(self.active.indexes().offsets()),
        }
    }

    /// A batch boundary of the active segment at or before `offset`; `None` if the offset is in an older segment.
    fn active_floor(&self, offset: Offset) -> Option<FilePosition> {
        let is_active = offset >= self.active.base_offset();
        is_active.then(|| self.active.indexes().offsets().lookup(offset).position)
    }

    fn readable_end(&self, segment: Offset, size: FilePosition) -> FilePosition {
        part_below(self.durable(), segment, size)
    }

    pub(super) fn readable(&self, segment: Offset, size: FilePosition, end: LogMark) -> Readable {
        // Read a sealed segment in full if it lies wholly below `end`. Compaction may have rewritten it since, making `end.position` stale.
        let sealed = self.sealed.find(segment);
        let end = if sealed.is_some_and(|sealed| sealed.next_offset() <= end.offset) {
            size
        } else {
            part_below(end, segment, size).min(size)
        };
        let mut in_file = part_below(self.marks.in_segment(), segment, size).min(end);
        if Planted::EvictedBeforeSegment.is_here() {
            in_file = end;
        }
        let unwritten = self.unwritten(segment, in_file..end);
        assert_eq!(unwritten.end(), end, "unwritten bytes are in memory");
        let segment_next = sealed.map_or(self.end().offset, |sealed| sealed.next_offset());
        Readable {
            unwritten,
            segment_next,
        }
    }

    /// The bytes from `start` to `end`, from memory. They must have been appended since the last segment write started.
    pub fn just_appended(&self, start: LogMark, end: FilePosition) -> Bytes {
        let run = self.unwritten(start.segment, start.position..end);
        assert_eq!(run.end(), end, "unwritten bytes are in memory");
        run.to_contiguous()
    }

    /// The part of the range `wanted` that the appender still holds in memory, because it is not written to the segment yet.
    pub(super) fn unwritten(&self, segment: Offset, wanted: Range<FilePosition>) -> ByteRun {
        let (chunks, end) = (self.appender.chunks_from(segment, wanted.start), wanted.end);
        gather(chunks, segment, wanted, end, usize::MAX)
    }

    /// The segment that holds `offset`, its size, and where to start looking.
    fn segment_for(&self, offset: Offset) -> Option<(SegmentKey, FilePosition, Floor)> {
        if offset >= self.active.base_offset() {
            let floor = Floor::Indexed(self.active.indexes().offsets().lookup(offset));
            return Some((self.active_key(), self.active.size(), floor));
        }
        let segment = self.sealed.find(offset)?;
        let floor = Floor::InIndexOf(segment.clone());
        Some((segment.key(self.id), segment.size(), floor))
    }
}

/// How much of a segment of `size` lies below `mark`.
fn part_below(mark: LogMark, segment: Offset, size: FilePosition) -> FilePosition {
    match segment.cmp(&mark.segment) {
        std::cmp::Ordering::Less => size,
        std::cmp::Ordering::Equal => mark.position,
        std::cmp::Ordering::Greater => FilePosition::ZERO,
    }
}
