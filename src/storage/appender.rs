//! The appender holds the end of a log that is not in its segment yet, and decides what to write next. It never awaits.
//!
//! `append` copies a batch into the open chunk: an aligned buffer that grows up to `CHUNK_BYTES_MAX`. Readers see the batch there at once. A
//! chunk starts on a page boundary of its segment. It is frozen, and then written to the segment, for one of three reasons:
//!
//! ```text
//! full         it has reached the largest size
//! bypass       many new bytes have gathered: the whole pages are written, and the journal or the ack buffer gets the partial last page
//! write-back   its bytes are needed in the segment: the last page is padded with zeros, and the next chunk rewrites that page
//! ```
//!
//! ```text
//! pages        |   0    |   1    |   2    |   3    |
//! write-back   |aaaaaaaa|bbbbbbbb|ccc00000|
//! next write                     |cccddddd|eeeeeeee|     starts with the 3 carried bytes
//! ```
//!
//! The journal (the shard's write-ahead log) and the ack buffer (a memory-mapped file) hold small appends until they are in the segment. A write
//! that starts with carried bytes waits for the write before it, because both cover one page. No other rule restricts which writes may run
//! concurrently.

use std::collections::VecDeque;

use crate::marks::{JournalRange, Reach};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES, SECTOR_BYTES};
use corelog_base::model::{FilePosition, LogMark, Offset};
use corelog_io::chunk::{Chunk, ChunkPool, ChunkSlice, OpenChunk};
use corelog_io::reached::Reached;

#[cfg(test)]
mod tests;

/// The limit on one partition's writes in flight. At the limit, appends keep filling the open chunk, so several writes merge into one.
const WRITES_IN_FLIGHT_PER_PARTITION_MAX: usize = 4;

/// Identifies one write from `next_write` until `on_written`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteId(u64);

/// A pending segment write: the padded `chunk` goes to `position` in the segment with base offset `segment`.
pub struct TailWrite {
    pub id: WriteId,
    pub segment: Offset,
    pub position: FilePosition,
    pub chunk: Chunk,
}

/// Whether a client waits for a segment write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Awaited,
    /// No client waits: the bytes are acknowledged through the journal or from memory.
    Background,
}

/// A chunk that no append will touch again.
#[derive(Clone)]
pub struct FrozenChunk {
    pub segment: Offset,
    /// The file position of the chunk's first byte. It is page-aligned.
    pub position: FilePosition,
    pub chunk: Chunk,
}

/// Bytes of a segment that are in memory.
#[derive(Clone)]
pub struct SegmentBytes {
    pub segment: Offset,
    pub position: FilePosition,
    pub bytes: ChunkSlice,
}

impl SegmentBytes {
    pub fn end(&self) -> FilePosition {
        self.position.plus(self.bytes.len() as u64)
    }
}

impl FrozenChunk {
    pub fn end(&self) -> FilePosition {
        self.position.plus(self.chunk.len() as u64)
    }

    pub fn share(&self) -> SegmentBytes {
        SegmentBytes {
            segment: self.segment,
            position: self.position,
            bytes: self.chunk.slice(0..self.chunk.len()),
        }
    }
}

struct OpenTail {
    chunk: OpenChunk,
    position: FilePosition,
}

/// A frozen chunk whose write is queued or in flight, or has completed before an earlier write.
struct Unwritten {
    frozen: FrozenChunk,
    end: Reach,
    is_done: bool,
}

/// The fields that end in `_bytes` are byte positions in the log, counted like [`Reach::bytes`], unless they say otherwise. The invariants:
/// - `in_segment <= frozen <= end`, and memory has every byte after `in_segment`: in `unwritten` up to `frozen`, and then in `open`.
/// - `in_segment`, `journaled` and `awaited` are at most `covered`, which is at most `end`.
pub struct Appender {
    pool: ChunkPool,
    /// The chunk that appends fill. It exists only while some bytes are in no frozen chunk.
    open: Option<OpenTail>,
    /// The log's partial last page, kept while there is no open chunk.
    tail_page: Box<[u8]>,
    /// The frozen chunks that are not in their segment yet, oldest first. The first `started_count` were returned by `next_write`.
    unwritten: VecDeque<Unwritten>,
    started_count: usize,
    /// The memory of `unwritten`, in bytes.
    unwritten_capacity: usize,
    /// The write id of the first entry in `unwritten`.
    first_id: u64,
    end: Reach,
    /// A batch boundary at or before the start of the page in which the log ends.
    offset_before_tail_page: Offset,
    frozen_bytes: u64,
    in_segment_bytes: u64,
    /// The bytes below this position are covered: they were passed to the journal, or will be written straight to the segment without it.
    covered_bytes: u64,
    /// The log position at which the last journal entry ends.
    journaled_bytes: u64,
    /// Acks wait for the segment writes of the bytes below this position.
    awaited_bytes: u64,
    /// The bytes below this position must be written to the segment now, so the open chunk is frozen early if it holds any of them.
    write_back_bytes: u64,
    /// The end of the last chunk that was frozen to bypass the journal.
    bypass_bytes: u64,
    /// The bytes below this position are in the ack buffer, and must now be written to the journal.
    journal_due_bytes: u64,
    /// The length of the last frozen chunk, which the next chunk is expected to reach.
    last_chunk_len: usize,
}

impl Appender {
    /// Continues a log that ends at `end`. `tail_page` holds the bytes from the start of the log's last page up to `end`.
    pub fn new(pool: ChunkPool, end: LogMark, tail_page: Box<[u8]>) -> Self {
        assert_eq!(
            tail_page.len(),
            end.position.0 as usize % PAGE_BYTES,
            "the tail page must end where the log ends, at {}",
            end.position
        );
        Self {
            pool,
            open: None,
            tail_page,
            unwritten: VecDeque::new(),
            started_count: 0,
            unwritten_capacity: 0,
            first_id: 0,
            end: Reach {
                bytes: 0,
                mark: end,
            },
            offset_before_tail_page: end.segment,
            frozen_bytes: 0,
            in_segment_bytes: 0,
            covered_bytes: 0,
            journaled_bytes: 0,
            awaited_bytes: 0,
            write_back_bytes: 0,
            bypass_bytes: 0,
            journal_due_bytes: 0,
            last_chunk_len: 0,
        }
    }

    /// The end of the appended bytes, including bytes that are not written yet.
    pub fn end(&self) -> Reach {
        self.end
    }

    /// The bytes from the start of the log's last page up to its end.
    pub(crate) fn last_page(&self) -> &[u8] {
        let open = self.open.as_ref();
        let bytes = open.map_or(&*self.tail_page, |open| open.chunk.bytes());
        &bytes[bytes.len() - bytes.len() % PAGE_BYTES..]
    }

    pub fn is_all_in_segment(&self) -> bool {
        self.in_segment_bytes == self.end.bytes
    }

    pub(crate) fn assert_invariants(&self) {
        let last = self.unwritten.back();
        let queued_bytes = last.map_or(self.in_segment_bytes, |write| write.end.bytes);
        assert!(
            self.in_segment_bytes <= self.frozen_bytes
                && self.frozen_bytes <= self.end.bytes
                && queued_bytes == self.frozen_bytes
                && self.open.is_some() == (self.frozen_bytes < self.end.bytes),
            "bytes stay in memory until they are in their segment"
        );
        assert!(
            self.in_segment_bytes <= self.covered_bytes
                && self.journaled_bytes <= self.covered_bytes
                && self.awaited_bytes <= self.covered_bytes
                && self.covered_bytes <= self.end.bytes,
            "the covered bytes include all that were passed to a write"
        );
    }

    /// Copies one batch to the end: `header` then `body`. `next_offset` is the offset after its last record.
    pub fn append(&mut self, header: &[u8], body: &[u8], next_offset: Offset) {
        self.copy(header, body.len());
        self.copy(body, 0);
        self.end_at(next_offset);
    }

    /// Like `append`, for batches whose bytes are in `head` followed by `chunks`. A chunk that starts on a page boundary is not copied.
    pub fn adopt(&mut self, head: &[u8], chunks: Vec<OpenChunk>, next_offset: Offset) {
        self.copy(head, 0);
        for chunk in chunks.into_iter().filter(|chunk| !chunk.is_empty()) {
            let position = self.end.mark.position;
            if !position.0.is_multiple_of(PAGE_BYTES as u64) {
                self.copy(chunk.bytes(), 0);
                continue;
            }
            self.freeze_padded();
            let len_bytes = chunk.len();
            self.open = Some(OpenTail { chunk, position });
            self.advance(len_bytes);
        }
        self.end_at(next_offset);
    }

    /// Copies `rest` to the end of the log. Reserves room for `following_bytes` too, which the caller copies next.
    fn copy(&mut self, mut rest: &[u8], following_bytes: usize) {
        while !rest.is_empty() {
            let chunk = self.reserve(rest.len() + following_bytes);
            let (now, later) = rest.split_at(rest.len().min(chunk.remaining()));
            chunk.append(now);
            self.advance(now.len());
            rest = later;
        }
    }

    /// Returns the open chunk, grown to have room for `more_bytes` or to `CHUNK_BYTES_MAX`.
    fn reserve(&mut self, more_bytes: usize) -> &mut OpenChunk {
        let fits = |open: &OpenTail| {
            open.chunk.remaining() >= more_bytes || open.chunk.capacity() == CHUNK_BYTES_MAX
        };
        if !self.open.as_ref().is_some_and(fits) {
            let (tail_page, before) = (std::mem::take(&mut self.tail_page), self.open.take());
            let kept = before.as_ref().map_or(&*tail_page, |it| it.chunk.bytes());
            let expected_bytes = (kept.len() + more_bytes).max(self.last_chunk_len);
            self.open_with(kept, expected_bytes.min(CHUNK_BYTES_MAX));
        }
        &mut self.open.as_mut().expect("a chunk was opened").chunk
    }

    /// Opens a chunk that starts with the log's `last` bytes.
    fn open_with(&mut self, last: &[u8], capacity_bytes: usize) {
        let mut chunk = self.pool.take(capacity_bytes);
        chunk.append(last);
        let position = FilePosition(self.end.mark.position.0 - last.len() as u64);
        self.open = Some(OpenTail { chunk, position });
    }

    /// Advances the log end by `len_bytes`, which were just added to the open chunk.
    fn advance(&mut self, len_bytes: usize) {
        let (before, page_bytes) = (self.end.mark.position, PAGE_BYTES as u64);
        self.end.bytes += len_bytes as u64;
        self.end.mark.position = before.plus(len_bytes as u64);
        if before.0 / page_bytes < self.end.mark.position.0 / page_bytes {
            self.offset_before_tail_page = self.end.mark.offset;
        }
        let is_full = |open: &OpenTail| open.chunk.len() == CHUNK_BYTES_MAX;
        if self.open.as_ref().is_some_and(is_full) {
            self.freeze_padded();
        }
    }

    fn end_at(&mut self, next_offset: Offset) {
        self.end.mark.offset = next_offset;
        if self.end.mark.position.0.is_multiple_of(PAGE_BYTES as u64) {
            self.offset_before_tail_page = next_offset;
        }
        // A chunk that filled up exactly with this batch was frozen before its end offset was known.
        if self.open.is_none()
            && let Some(last) = self.unwritten.back_mut()
        {
            last.end = self.end;
        }
    }

    /// Ends the segment. The next append goes to position 0 of a new segment whose base offset is the log end offset.
    pub fn start_segment(&mut self) {
        self.write_back(Urgency::Awaited);
        self.freeze_padded();
        self.tail_page = Box::default();
        self.end.mark = LogMark::segment_start(self.end.mark.offset);
        self.offset_before_tail_page = self.end.mark.offset;
        if let Some(last) = self.unwritten.back_mut() {
            last.end = self.end;
        }
    }

    // ---- choosing which bytes go to the journal

    /// The number of new bytes at the log end: those not yet passed to the journal, nor assigned to a segment write instead.
    pub fn uncovered_bytes(&self) -> u64 {
        self.end.bytes - self.covered_bytes
    }

    /// If at least `threshold_bytes` are new (see `uncovered_bytes`), those of them in full chunks skip the journal and go straight to the segment.
    pub fn bypass_full_chunks(&mut self, threshold_bytes: u64) {
        if self.uncovered_bytes() >= threshold_bytes {
            self.await_frozen();
        }
    }

    /// Returns the new bytes (see `uncovered_bytes`), which the caller must write to the journal. If there are `threshold_bytes` or more, returns
    /// only the partial last page, and the rest goes straight to the segment. While an earlier such segment write is in flight, returns `None`
    /// instead, so that more bytes gather for the next one.
    ///
    /// The range also repeats the earlier bytes of its first sector, except bytes that are in the journal or were in the log when it was opened.
    /// Otherwise journal replay could leave zeros before the entry in that sector, and recovery would report a torn write as damage.
    pub fn take_for_journal(&mut self, threshold_bytes: u64) -> Option<JournalRange> {
        assert!(threshold_bytes >= PAGE_BYTES as u64);
        // Wait until the segment writes of the earlier bytes have started. A journal entry could not be acknowledged before them, and after a
        // process kill, replaying it would leave a range of unwritten bytes before it, which recovery would report as damage.
        if self.awaited_bytes > self.started_bytes() {
            return None;
        }
        if self.uncovered_bytes() >= threshold_bytes {
            if self.bypass_bytes > self.in_segment_bytes {
                return None;
            }
            self.freeze_whole_pages();
            self.await_frozen();
            self.bypass_bytes = self.frozen_bytes;
            Reached::JournalBypassed.count();
        }
        if self.uncovered_bytes() == 0 {
            return None;
        }
        let in_sector_bytes = (self.end.mark.position.0 - self.uncovered_bytes()) % SECTOR_BYTES;
        let sector_start_bytes = self.covered_bytes.saturating_sub(in_sector_bytes);
        let start_bytes = sector_start_bytes.max(self.journaled_bytes);
        (self.covered_bytes, self.journaled_bytes) = (self.end.bytes, self.end.bytes);
        Some(JournalRange {
            start_bytes,
            end: self.end,
        })
    }

    /// Marks the new bytes (see `uncovered_bytes`) as needing neither a journal entry nor an early segment write.
    pub fn skip_journal(&mut self) {
        self.covered_bytes = self.end.bytes;
    }

    fn await_frozen(&mut self) {
        if self.frozen_bytes > self.covered_bytes {
            self.covered_bytes = self.frozen_bytes;
            self.awaited_bytes = self.frozen_bytes;
        }
    }

    // ---- the ack buffer, from which bytes are acknowledged before they are written to disk

    /// Sends the bytes after `durable_bytes` straight to the segment, so that at most `rest_bytes_max` are left for the ack buffer. Acks wait for
    /// those segment writes.
    pub(crate) fn bypass_ack_buffer(&mut self, durable_bytes: u64, rest_bytes_max: u64) {
        assert!(rest_bytes_max >= PAGE_BYTES as u64);
        if self.end.bytes - self.frozen_bytes.max(durable_bytes) > rest_bytes_max {
            self.freeze_whole_pages();
        }
        self.await_frozen();
    }

    /// Requests that the ack buffer's bytes below `end_bytes` be written to disk: to the segment if `threshold_bytes` have gathered, and otherwise
    /// to the journal. Returns false if those bytes are already written or on their way.
    pub(crate) fn flush_buffered(&mut self, end_bytes: u64, threshold_bytes: u64) -> bool {
        let taken_bytes = self.covered_bytes.max(self.frozen_bytes);
        if end_bytes
            <= taken_bytes
                .max(self.write_back_bytes)
                .max(self.journal_due_bytes)
        {
            return false;
        }
        if self.write_back_bytes > taken_bytes || self.end.bytes - taken_bytes >= threshold_bytes {
            self.write_back_bytes = end_bytes;
        } else {
            self.journal_due_bytes = self.end.bytes;
        }
        true
    }

    pub(crate) fn is_journal_due(&self) -> bool {
        self.journal_due_bytes > self.covered_bytes
    }

    // ---- scheduling the writes to the segment file

    /// Makes `next_write` return everything that was appended so far. With `Urgency::Awaited`, those bytes no longer go to the journal.
    pub fn write_back(&mut self, urgency: Urgency) {
        self.write_back_bytes = self.end.bytes;
        if urgency == Urgency::Awaited {
            self.covered_bytes = self.end.bytes;
            self.awaited_bytes = self.end.bytes;
        }
    }

    /// The urgency of the segment write that may start now, if any. While a zero-padded chunk is being written, the open chunk is not frozen for
    /// write-back, because both cover the same page. It keeps filling instead, so one write replaces many.
    pub fn next_urgency(&self) -> Option<Urgency> {
        let started = self.unwritten.range(..self.started_count);
        let mut running = started.filter(|write| !write.is_done);
        if running.clone().count() >= WRITES_IN_FLIGHT_PER_PARTITION_MAX {
            return None;
        }
        let (segment, position) = match self.unwritten.get(self.started_count) {
            Some(next) => (next.frozen.segment, next.frozen.position),
            None if self.write_back_bytes > self.frozen_bytes => {
                (self.end.mark.segment, self.open.as_ref()?.position)
            }
            None => return None,
        };
        if running.any(|write| write.frozen.segment == segment && write.frozen.end() > position) {
            return None;
        }
        Some(if self.started_bytes() < self.awaited_bytes {
            Urgency::Awaited
        } else {
            Urgency::Background
        })
    }

    /// The position up to which `next_write` has started segment writes.
    fn started_bytes(&self) -> u64 {
        let last = self.unwritten.range(..self.started_count).next_back();
        last.map_or(self.in_segment_bytes, |write| write.end.bytes)
    }

    /// Starts and returns the write whose urgency `next_urgency` reports.
    pub fn next_write(&mut self) -> Option<TailWrite> {
        self.next_urgency()?;
        if self.started_count == self.unwritten.len() {
            let partial_bytes = self.end.mark.position.0 % PAGE_BYTES as u64;
            if self.write_back_bytes + partial_bytes <= self.end.bytes {
                self.freeze_whole_pages();
            } else {
                self.freeze_padded();
            }
        }
        let next = &self.unwritten[self.started_count].frozen;
        let id = WriteId(self.first_id + self.started_count as u64);
        self.started_count += 1;
        Some(TailWrite {
            id,
            segment: next.segment,
            position: next.position,
            chunk: next.chunk.clone(),
        })
    }

    /// Records that write `id` has completed with its full length. Calls `written` with each chunk that is now in the segment with no gap
    /// before it, and returns the end of the last such chunk.
    pub fn on_written(
        &mut self,
        id: WriteId,
        mut written: impl FnMut(FrozenChunk),
    ) -> Option<Reach> {
        let index = id.0.checked_sub(self.first_id).map(|index| index as usize);
        let index = index.filter(|index| *index < self.started_count);
        let index = index.unwrap_or_else(|| panic!("write {id:?} completed but was not in flight"));
        let was_done = std::mem::replace(&mut self.unwritten[index].is_done, true);
        assert!(!was_done, "write {id:?} completed twice");
        let mut end = None;
        while self.unwritten.front().is_some_and(|first| first.is_done) {
            let first = self.unwritten.pop_front()?;
            self.first_id += 1;
            self.started_count -= 1;
            self.unwritten_capacity -= first.frozen.chunk.capacity();
            self.in_segment_bytes = first.end.bytes;
            end = Some(first.end);
            written(first.frozen);
        }
        self.covered_bytes = self.covered_bytes.max(self.in_segment_bytes);
        end
    }

    fn freeze_padded(&mut self) {
        let Some(OpenTail { chunk, position }) = self.open.take() else {
            return;
        };
        self.tail_page = chunk.bytes()[chunk.len() - chunk.len() % PAGE_BYTES..].into();
        self.queue(position, chunk.freeze(), self.end);
    }

    /// Freezes the whole pages of the open chunk. The partial last page stays open.
    fn freeze_whole_pages(&mut self) {
        let partial_bytes = self.end.mark.position.0 as usize % PAGE_BYTES;
        if partial_bytes == 0 {
            return self.freeze_padded();
        }
        let Some(OpenTail { chunk, position }) =
            self.open.take_if(|open| open.chunk.len() > partial_bytes)
        else {
            return;
        };
        let whole_bytes = chunk.len() - partial_bytes;
        self.open_with(&chunk.bytes()[whole_bytes..], PAGE_BYTES);
        let end = Reach {
            bytes: self.end.bytes - partial_bytes as u64,
            mark: LogMark {
                position: position.plus(whole_bytes as u64),
                offset: self.offset_before_tail_page,
                ..self.end.mark
            },
        };
        self.queue(position, chunk.freeze_whole_pages(), end);
    }

    fn queue(&mut self, position: FilePosition, chunk: Chunk, end: Reach) {
        assert!(end.bytes > self.frozen_bytes, "a chunk has no new bytes");
        self.frozen_bytes = end.bytes;
        self.last_chunk_len = chunk.len();
        self.unwritten_capacity += chunk.capacity();
        let frozen = FrozenChunk {
            segment: self.end.mark.segment,
            position,
            chunk,
        };
        self.unwritten.push_back(Unwritten {
            frozen,
            end,
            is_done: false,
        });
    }

    // ---- the unwritten chunks in memory: reads and memory accounting

    /// The chunks that are not in their segments yet, oldest first, starting with the chunk that holds `position` of `segment`.
    pub fn chunks_from(
        &self,
        segment: Offset,
        position: FilePosition,
    ) -> impl Iterator<Item = SegmentBytes> {
        let is_before =
            |it: &Unwritten| (it.frozen.segment, it.frozen.end()) <= (segment, position);
        let frozen = self
            .unwritten
            .range(self.unwritten.partition_point(is_before)..);
        let open = self.open.iter().map(|open| SegmentBytes {
            segment: self.end.mark.segment,
            position: open.position,
            bytes: open.chunk.share(),
        });
        frozen.map(|it| it.frozen.share()).chain(open)
    }

    /// The memory of the chunks that are not in their segments yet.
    pub fn held_bytes(&self) -> usize {
        self.unwritten_capacity + self.open.as_ref().map_or(0, |open| open.chunk.capacity())
    }

    /// The bytes in frozen chunks that are not written yet.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.frozen_bytes.saturating_sub(self.in_segment_bytes) as usize
    }

    /// Makes the next chunk start small. Called when the log has gone idle.
    pub fn forget_chunk_size(&mut self) {
        self.last_chunk_len = 0;
    }
}
