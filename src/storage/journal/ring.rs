//! Tracks the space in one ring, which is the circular file of a shard's journal, and encodes the ring's header. Nothing here does I/O.
//!
//! ```text
//! | header | header | ... free ... | tail: oldest block | block | block | head ... free ... |
//! ```
//!
//! Blocks follow each other on page boundaries. A block that does not fit before the end of the file goes to the start, and an ack
//! buffer may return there earlier. The space before a new tail is reused only after a header with that tail is synced, so replay never
//! looks for a block that was overwritten on purpose.
//!
//! The two header pages are overwritten in turn, each after the other one is synced, so that a torn write leaves one intact (see `slots`). Each has this body, little-endian:
//!
//! ```text
//!  0               16          24              32              40              48             56
//! | ring identity | file size | tail sequence | tail position | written below | synced below | buffered below |
//! ```
//!
//! The last field counts the blocks stored in the shard's ack buffer (see `ack_buffers`), so that recovery can detect a stale buffer file. It is
//! absent until the first such block.

use std::ops::Range;

use bytes::{Buf, BufMut};
use smallvec::SmallVec;

use super::slots::{self, JOURNAL_VERSION, SlotsError};
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::reached::Reached;

/// The size of the two header pages at the start of a journal ring file.
pub const HEADER_BYTES: u64 = 2 * PAGE_BYTES as u64;

/// The minimum size of a journal ring file or an ack buffer. If less space is allowed, the broker runs without that file.
pub const RING_BYTES_MIN: u64 = 256 * 1024;

/// Limits the block size, so that a ring file holds at least this many blocks of the maximum size.
const BLOCKS_MIN: u64 = 8;

/// The same for an ack buffer, which is small with many shards but must take the same batches.
const ACK_BUFFER_BLOCKS_MIN: u64 = 3;

fn block_bytes_max(size_bytes: u64, blocks_min: u64) -> usize {
    let share_bytes = CHUNK_BYTES_MAX.min((size_bytes / blocks_min) as usize);
    share_bytes - share_bytes % PAGE_BYTES
}

/// The random id of a journal ring file (a shard's circular write-ahead log). It is new on each startup, so blocks of earlier runs are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingId(pub u128);

impl RingId {
    /// Derives the id of the same shard's ack buffer, the page-cache file that holds unwritten log bytes.
    pub(super) fn of_ack_buffer(self) -> Self {
        Self(self.0 ^ (1 << 64))
    }
}

/// The sequence number of a journal block. It starts at 0 for each new `RingId`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockSequence(pub u64);

/// The sequence numbers below which all blocks of a journal ring are written, and synced. Replay uses them to decide whether a missing
/// block was acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RingProgress {
    pub written_below: BlockSequence,
    pub synced_below: BlockSequence,
}

impl RingProgress {
    pub(super) fn put(self, out: &mut impl BufMut) {
        out.put_u64_le(self.written_below.0);
        out.put_u64_le(self.synced_below.0);
    }

    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            written_below: BlockSequence(bytes.try_get_u64_le().ok()?),
            synced_below: BlockSequence(bytes.try_get_u64_le().ok()?),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHead {
    pub ring: RingId,
    pub sequence: BlockSequence,
    /// Which earlier journal blocks were already written, and which synced, when this block was submitted.
    pub progress: RingProgress,
}

/// The location in a journal ring of a block, or of the next block to be written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RingPlace {
    pub sequence: BlockSequence,
    /// The position as a running byte count, which keeps growing when the circular file wraps around.
    pub(super) passed_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingHeader {
    pub id: RingId,
    pub size_bytes: u64,
    pub tail: RingPlace,
    pub progress: RingProgress,
}

const HEADER_BODY_BYTES: usize = 56;

impl RingHeader {
    fn body(&self) -> [u8; HEADER_BODY_BYTES] {
        let mut bytes = [0; HEADER_BODY_BYTES];
        let mut body = &mut bytes[..];
        body.put_u128_le(self.id.0);
        body.put_u64_le(self.size_bytes);
        body.put_u64_le(self.tail.sequence.0);
        body.put_u64_le(self.tail.passed_bytes);
        self.progress.put(&mut body);
        bytes
    }

    /// Decodes the header from the first `HEADER_BYTES` of a journal ring file.
    pub fn decode(pages: &[u8]) -> Result<Self, SlotsError> {
        let mut body = slots::decode(pages, PAGE_BYTES)?.body;
        let mut take = || {
            Some(Self {
                id: RingId(body.try_get_u128_le().ok()?),
                size_bytes: body.try_get_u64_le().ok()?,
                tail: RingPlace {
                    sequence: BlockSequence(body.try_get_u64_le().ok()?),
                    passed_bytes: body.try_get_u64_le().ok()?,
                },
                progress: RingProgress::take(&mut body)?,
            })
        };
        let is_aligned = |bytes: u64| bytes.is_multiple_of(PAGE_BYTES as u64);
        let is_usable = |header: &Self| {
            header.size_bytes >= RING_BYTES_MIN
                && is_aligned(header.size_bytes)
                && is_aligned(header.tail.passed_bytes)
                && i64::try_from(header.tail.sequence.0).is_ok()
        };
        take().filter(is_usable).ok_or(SlotsError::Damaged)
    }

    /// A lower bound on the number of blocks ever stored in the shard's ack buffer. An ack buffer file with fewer blocks is stale. `pages` are the
    /// first `HEADER_BYTES` of this ring file.
    pub fn buffered_below(&self, pages: &[u8]) -> BlockSequence {
        let frame = slots::decode(pages, PAGE_BYTES).ok();
        let count =
            frame.and_then(|frame| frame.body.get(self.body().len()..)?.try_get_u64_le().ok());
        BlockSequence(count.unwrap_or_default())
    }

    /// The bytes available for blocks: the file size without the header pages.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.size_bytes - HEADER_BYTES
    }

    pub(super) fn block_bytes_max(&self) -> usize {
        block_bytes_max(self.size_bytes, BLOCKS_MIN)
    }

    pub(super) fn ack_buffer_block_bytes_max(&self) -> usize {
        block_bytes_max(self.size_bytes, ACK_BUFFER_BLOCKS_MIN)
    }

    pub fn position_of(&self, place: RingPlace) -> FilePosition {
        FilePosition(HEADER_BYTES + place.passed_bytes % self.capacity_bytes())
    }
}

/// A journal ring that is being written. It starts empty, so none of its state comes from disk. Its invariants, which all builds check:
/// - `tail <= written <= head` and `synced <= written`.
/// - The head is at most one lap ahead of the tail.
/// - The head and the tail lie on page boundaries.
#[derive(Clone, Debug)]
pub struct Ring {
    /// The header's state. Its `tail`, the oldest block still needed, advances only once a header with the new tail is synced.
    header: RingHeader,
    header_generation: u64,
    head: RingPlace,
    buffered_below: BlockSequence,
    block_bytes_max: usize,
    /// The ring counts as full until its tail has passed this many bytes.
    full_until_bytes: u64,
}

/// The size of the largest block that `ring` can take now.
pub fn room_bytes(ring: &Ring) -> usize {
    let free_bytes = ring.header.capacity_bytes() - ring.used_bytes();
    let before_end_bytes = free_bytes.min(ring.size_bytes() - ring.header.position_of(ring.head).0);
    let adjacent_bytes = before_end_bytes.max(free_bytes - before_end_bytes);
    adjacent_bytes.min(ring.block_bytes_max as u64) as usize
}

/// Makes the next header replace the one that was just encoded, which will not be synced. The file's other header then stays as it is, so
/// a power loss cannot tear both.
pub fn reuse_header_slot(ring: &mut Ring) {
    ring.header_generation -= 1;
}

impl Ring {
    pub fn new(id: RingId, size_bytes: u64) -> Self {
        assert!(size_bytes >= RING_BYTES_MIN && size_bytes.is_multiple_of(PAGE_BYTES as u64));
        Self {
            header: RingHeader {
                id,
                size_bytes,
                tail: RingPlace::default(),
                progress: RingProgress::default(),
            },
            header_generation: slots::FIRST_GENERATION,
            head: RingPlace::default(),
            buffered_below: BlockSequence::default(),
            block_bytes_max: block_bytes_max(size_bytes, BLOCKS_MIN),
            full_until_bytes: 0,
        }
    }

    pub(super) fn of_ack_buffer(id: RingId, size_bytes: u64) -> Self {
        let mut ring = Self::new(id, size_bytes);
        ring.block_bytes_max = ring.header.ack_buffer_block_bytes_max();
        ring
    }

    /// The two header pages of a new ring.
    pub fn first_header(&self) -> Vec<u8> {
        slots::encode_first(JOURNAL_VERSION, &self.header.body(), PAGE_BYTES)
    }

    pub(super) fn id(&self) -> RingId {
        self.header.id
    }

    pub fn size_bytes(&self) -> u64 {
        self.header.size_bytes
    }

    pub fn used_bytes(&self) -> u64 {
        if self.header.tail.passed_bytes < self.full_until_bytes {
            return self.header.capacity_bytes();
        }
        self.head.passed_bytes - self.header.tail.passed_bytes
    }

    /// The bytes from `place` to the ring's head, where the next block goes.
    pub fn bytes_after(&self, place: RingPlace) -> u64 {
        self.head.passed_bytes - place.passed_bytes
    }

    /// The number of blocks stored in the shard's ack buffer so far, as the next write of this ring's header will record it.
    pub fn buffered_below(&self) -> BlockSequence {
        self.buffered_below
    }

    pub fn set_buffered_below(&mut self, below: BlockSequence) {
        assert!(self.buffered_below <= below);
        self.buffered_below = below;
    }

    pub fn head(&self) -> RingPlace {
        self.head
    }

    pub fn tail(&self) -> RingPlace {
        self.header.tail
    }

    pub fn progress(&self) -> RingProgress {
        self.header.progress
    }

    pub fn block_bytes_max(&self) -> usize {
        self.block_bytes_max
    }

    /// Whether the ring has free space for a block of the maximum size, even if that block has to wrap to the start of the file.
    pub fn has_room(&self) -> bool {
        self.used_bytes() + 2 * self.block_bytes_max() as u64 <= self.header.capacity_bytes()
    }

    /// Allocates the space for the next block, and returns its block head and its file position. Panics if it does not fit.
    pub fn place(&mut self, size_bytes: usize) -> (BlockHead, FilePosition) {
        assert!(size_bytes <= room_bytes(self));
        let padded_bytes = size_bytes.next_multiple_of(PAGE_BYTES) as u64;
        self.head = self.place_for(padded_bytes);
        let head = BlockHead {
            ring: self.header.id,
            sequence: self.head.sequence,
            progress: self.header.progress,
        };
        let position = self.header.position_of(self.head);
        Reached::RingWrapped.count_if(position.0 == HEADER_BYTES && head.sequence.0 > 0);
        self.head.sequence.0 += 1;
        self.head.passed_bytes += padded_bytes;
        Reached::RingFull.count_if(!self.has_room());
        self.assert_invariants();
        (head, position)
    }

    /// The range of file positions that the next call of `place` would allocate for a block of `size_bytes`.
    pub fn next_positions(&self, size_bytes: usize) -> Range<u64> {
        let padded_bytes = size_bytes.next_multiple_of(PAGE_BYTES) as u64;
        let start = self.header.position_of(self.place_for(padded_bytes)).0;
        start..start + padded_bytes
    }

    /// The bytes between the start of the file's first block and the head.
    pub fn lap_bytes(&self) -> u64 {
        self.head.passed_bytes % self.header.capacity_bytes()
    }

    /// Moves the head to the start of the file, if a block of `size_bytes` fits before the tail. Returns how many bytes that has skipped. They
    /// count as used until the tail has passed them.
    pub fn wrap(&mut self, size_bytes: usize) -> Option<u64> {
        let padded_bytes = size_bytes.next_multiple_of(PAGE_BYTES) as u64;
        if self.used_bytes() + padded_bytes > self.lap_bytes() {
            return None;
        }
        let skipped_bytes = self.header.capacity_bytes() - self.lap_bytes();
        self.head.passed_bytes += skipped_bytes;
        self.assert_invariants();
        Some(skipped_bytes)
    }

    /// Gives up the rest of this lap. The ring is full until a header has its tail at the start of
    /// the next one, because replay does not search across a long gap.
    pub fn end_lap(&mut self) {
        let capacity_bytes = self.header.capacity_bytes();
        self.head.passed_bytes = self.head.passed_bytes.next_multiple_of(capacity_bytes);
        self.full_until_bytes = self.head.passed_bytes;
        self.assert_invariants();
    }

    fn place_for(&self, padded_bytes: u64) -> RingPlace {
        let mut place = self.head;
        let left_bytes = self.size_bytes() - self.header.position_of(place).0;
        if padded_bytes > left_bytes {
            place.passed_bytes += left_bytes;
        }
        place
    }

    /// Records that the write of the oldest block in flight has completed.
    pub fn on_written(&mut self) {
        self.header.progress.written_below.0 += 1;
        self.assert_invariants();
    }

    pub fn on_synced(&mut self, below: BlockSequence) {
        let synced = &mut self.header.progress.synced_below;
        *synced = below.max(*synced);
        self.assert_invariants();
    }

    /// Encodes the next version of the header, with `tail`, and returns its file position and bytes. Only one header write may be in flight.
    pub fn next_header(&mut self, tail: RingPlace) -> (FilePosition, Vec<u8>) {
        let mut bytes = Vec::new();
        (self.put_next_header(tail, &mut bytes), bytes)
    }

    pub(super) fn put_next_header(&mut self, tail: RingPlace, out: &mut Vec<u8>) -> FilePosition {
        self.header_generation += 1;
        let header = RingHeader {
            tail,
            ..self.header
        };
        let mut body = SmallVec::<u8, 64>::from(&header.body()[..]);
        if self.buffered_below.0 > 0 {
            body.extend(&self.buffered_below.0.to_le_bytes());
        }
        FilePosition(slots::encode_into(
            JOURNAL_VERSION,
            self.header_generation,
            &body,
            PAGE_BYTES,
            out,
        ))
    }

    /// Records that a header with `tail` is synced, which frees the space before `tail`.
    pub fn on_freed(&mut self, tail: RingPlace) {
        assert!(self.header.tail.sequence <= tail.sequence);
        self.header.tail = tail;
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        let (tail, head, progress) = (self.tail(), self.head, self.progress());
        assert!(
            progress.written_below <= head.sequence,
            "only placed blocks are written: {self:?}"
        );
        assert!(
            progress.synced_below <= progress.written_below,
            "only written blocks are synced: {self:?}"
        );
        assert!(
            tail.sequence <= progress.written_below,
            "only written blocks are freed: {self:?}"
        );
        assert!(
            tail.passed_bytes <= head.passed_bytes
                && self.used_bytes() <= self.header.capacity_bytes(),
            "the head is at most one lap ahead of the tail: {self:?}"
        );
        assert!(
            (tail.passed_bytes | head.passed_bytes).is_multiple_of(PAGE_BYTES as u64),
            "blocks lie on page boundaries: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring_with_block_in_flight() -> Ring {
        let mut ring = Ring::new(RingId(1), RING_BYTES_MIN);
        ring.place(100);
        ring
    }

    #[test]
    fn the_room_is_the_longer_free_range_before_or_after_the_end_of_the_file() {
        let mut ring = Ring::of_ack_buffer(RingId(1), RING_BYTES_MIN);
        let mut rooms = Vec::new();
        for page_count in [10, 21, 21, 6] {
            ring.place(page_count * PAGE_BYTES);
            ring.on_written();
            rooms.push(room_bytes(&ring) / PAGE_BYTES);
        }
        assert_eq!(rooms, [21, 21, 10, 4]);
        ring.on_freed(RingPlace {
            sequence: BlockSequence(1),
            passed_bytes: 10 * PAGE_BYTES as u64,
        });
        assert_eq!(room_bytes(&ring), 10 * PAGE_BYTES);
        ring.place(10 * PAGE_BYTES);
        assert_eq!(room_bytes(&ring), 0);
    }

    #[test]
    #[should_panic(expected = "only placed")]
    fn a_block_is_written_once() {
        let mut ring = ring_with_block_in_flight();
        ring.on_written();
        ring.on_written();
    }

    #[test]
    #[should_panic(expected = "are synced")]
    fn a_block_in_flight_is_not_synced() {
        let mut ring = ring_with_block_in_flight();
        ring.on_synced(ring.head().sequence);
    }

    #[test]
    #[should_panic(expected = "are freed")]
    fn a_block_in_flight_is_not_freed() {
        let mut ring = ring_with_block_in_flight();
        ring.on_freed(ring.head());
    }

    #[test]
    #[should_panic(expected = "one lap")]
    fn the_head_does_not_overtake_the_tail() {
        let mut ring = ring_with_block_in_flight();
        ring.head.passed_bytes += RING_BYTES_MIN;
        ring.on_written();
    }

    #[test]
    #[should_panic(expected = "page boundaries")]
    fn the_head_is_aligned() {
        let mut ring = ring_with_block_in_flight();
        ring.head.passed_bytes += 1;
        ring.on_written();
    }
}
