//! The newest chunks (write buffers) of one log, which stay in memory after they are written.
//!
//! A chunk enters this cache once it is written to its segment, and the appender holds all later bytes. So eviction never drops the only
//! copy, and readers that keep up never read from disk. Chunks are evicted in the order of the log.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use smallvec::SmallVec;

use super::packer::{Charge, Packer};
use super::stamp::Stamp;
use crate::appender::{FrozenChunk, SegmentBytes};
use crate::reading::byte_run::ByteRun;
use crate::search::partition_point_from_end;
use corelog_base::model::{FilePosition, Offset};

/// The heap memory for the bookkeeping of one cached piece of a chunk.
const PIECE_OVERHEAD_BYTES: usize = 192;

/// Clones share the same chunks. The log adds chunks, and the shard's [`Cache`](super::Cache) removes them.
#[derive(Clone, Default)]
pub struct TailCache(Rc<RefCell<Pieces>>);

#[derive(Default)]
struct Pieces {
    /// The cached byte ranges of the log, oldest first. They do not overlap.
    pieces: VecDeque<SegmentBytes>,
    /// The age and the counted memory of each piece that the shard's cache has accounted for. Those are the first entries of `pieces`.
    admitted: VecDeque<(Stamp, Rc<Charge>)>,
}

impl TailCache {
    /// Adds the chunk's bytes, except for the start of its first page if the previous chunk already has those bytes.
    pub fn push(&self, frozen: FrozenChunk) {
        let (pieces, mut piece) = (&mut self.0.borrow_mut().pieces, frozen.share());
        if let Some(last) = pieces.back().filter(|last| last.segment == piece.segment) {
            let carried_bytes = last.end().0.saturating_sub(piece.position.0);
            piece.position = piece.position.plus(carried_bytes);
            piece.bytes = frozen
                .chunk
                .slice(carried_bytes as usize..frozen.chunk.len());
        }
        pieces.push_back(piece);
    }

    /// Passes the pieces to `read`, oldest first, starting with the piece that holds `position` of `segment`.
    pub fn with_chunks_from<T>(
        &self,
        segment: Offset,
        position: FilePosition,
        read: impl FnOnce(&mut dyn Iterator<Item = SegmentBytes>) -> T,
    ) -> T {
        let pieces = &self.0.borrow().pieces;
        let first = partition_point_from_end(pieces.len(), |at| {
            (pieces[at].segment, pieces[at].end()) <= (segment, position)
        });
        read(&mut pieces.range(first..).cloned())
    }

    /// Packs the pieces pushed since the last call into shared chunks, and records their age. Returns the memory that they add to the cache.
    pub(super) fn admit_new(
        &self,
        packer: &mut Packer,
        cache_bytes: usize,
        last_stamp: &mut Stamp,
    ) -> usize {
        let Pieces { pieces, admitted } = &mut *self.0.borrow_mut();
        let (count_before, mut charged_bytes) = (admitted.len(), 0);
        let new: SmallVec<_, 4> = pieces.drain(count_before..).collect();
        for written in new {
            charged_bytes += packer.pack(written, cache_bytes, |piece, charge| {
                pieces.push_back(piece);
                admitted.push_back((last_stamp.advance(), charge));
            });
        }
        charged_bytes + (admitted.len() - count_before) * PIECE_OVERHEAD_BYTES
    }

    pub(super) fn oldest_stamp(&self) -> Option<Stamp> {
        self.0.borrow().admitted.front().map(|(stamp, _)| *stamp)
    }

    /// The base offset of the segment of the oldest piece that the shard's cache has accounted for.
    pub(super) fn oldest_segment(&self) -> Option<Offset> {
        self.oldest_stamp()
            .map(|_| self.0.borrow().pieces[0].segment)
    }

    /// Evicts the oldest piece. Returns its age stamp, and the memory that this frees.
    pub(super) fn drop_oldest(&self) -> (Stamp, usize) {
        let Pieces { pieces, admitted } = &mut *self.0.borrow_mut();
        let (stamp, charge) = admitted.pop_front().expect("a piece was admitted");
        pieces.pop_front();
        // Shrink the queues, so that a log that once filled the cache does not keep their capacity.
        if pieces.len() < pieces.capacity() / 4 {
            pieces.shrink_to(2 * pieces.len());
            admitted.shrink_to(2 * admitted.len());
        }
        let chunk_bytes = Rc::into_inner(charge).map_or(0, |charge| charge.bytes);
        (stamp, chunk_bytes + PIECE_OVERHEAD_BYTES)
    }
}

/// Collects the byte range `wanted` of `segment` from `chunks` without copying, up to the first missing byte. Stops early once the result has
/// `pieces_max` buffer slices, but not before the position `must_reach`.
pub fn gather(
    chunks: impl Iterator<Item = SegmentBytes>,
    segment: Offset,
    wanted: Range<FilePosition>,
    must_reach: FilePosition,
    pieces_max: usize,
) -> ByteRun {
    let mut run = ByteRun::starting_at(wanted.start);
    for chunk in chunks {
        let is_enough = run.piece_count() >= pieces_max && run.end() >= must_reach;
        let continues = chunk.segment == segment && chunk.position <= run.end();
        if !continues || run.end() >= wanted.end || is_enough {
            break;
        }
        let within = |at: FilePosition| chunk.bytes.len().min((at.0 - chunk.position.0) as usize);
        let range = within(run.end())..within(wanted.end);
        let buffer_bytes = chunk.bytes.capacity();
        run.push_part(chunk.bytes.narrow(range), buffer_bytes);
    }
    run
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::appender::{Appender, Urgency};
    use corelog_base::model::LogMark;
    use corelog_io::chunk::ChunkPool;

    #[test]
    fn reads_any_range_of_written_and_open_chunks_without_repeating_carried_bytes() {
        let end = LogMark::segment_start(Offset::ZERO);
        let mut appender = Appender::new(ChunkPool::new(64 << 20), end, Box::new([]));
        let cache = TailCache::default();
        let mut sent = Vec::new();
        for n in 0..300u16 {
            let body = vec![n as u8; 2500];
            appender.append(&[n as u8; 61], &body, Offset(n.into()));
            sent.extend_from_slice(&[n as u8; 61]);
            sent.extend_from_slice(&body);
            if n < 290 {
                appender.write_back(Urgency::Background);
            }
            while let Some(write) = appender.next_write() {
                appender.on_written(write.id, |frozen| cache.push(frozen));
            }
        }
        cache.admit_new(
            &mut Packer::new(ChunkPool::new(0)),
            1 << 20,
            &mut Stamp::default(),
        );
        let read =
            |cache: &TailCache, segment, start: usize, must_reach: usize, end: usize, pieces| {
                let at = |position: usize| FilePosition(position as u64);
                cache.with_chunks_from(segment, at(start), |cached| {
                    let chunks = cached.chain(appender.chunks_from(segment, at(start)));
                    gather(chunks, segment, at(start)..at(end), at(must_reach), pieces)
                })
            };
        for (start, end) in [
            (0, 10),
            (4095, 4097),
            (100_000, 400_000),
            (0, sent.len()),
            (sent.len() - 1, sent.len()),
        ] {
            let run = read(&cache, Offset(0), start, start, end, usize::MAX);
            assert!(run.to_vec() == sent[start..end], "{start}..{end}");
        }
        let run = read(&cache, Offset(0), 0, 0, sent.len(), 3);
        assert_eq!(run.piece_count(), 3);
        assert!(run.to_vec() == sent[..run.len()]);
        let run = read(&cache, Offset(0), 0, 100_000, sent.len(), 3);
        assert!(run.piece_count() > 3 && run.len() >= 100_000 && run.len() < sent.len());
        cache.drop_oldest();
        let evicted = read(&cache, Offset(0), 0, 0, 10, usize::MAX);
        assert!(evicted.is_empty());
        let of_another_segment = read(&cache, Offset(9), 0, 0, 10, usize::MAX);
        assert!(of_another_segment.is_empty());
    }
}
