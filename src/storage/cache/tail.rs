//! The newest chunks of one log, which stay in memory after they are written.
//!
//! A chunk arrives when it is in its segment, and the appender holds all later bytes. So eviction never drops the only copy, and readers
//! that keep up never read from disk. Chunks leave in the order of the log.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use super::contents::Stamp;
use crate::model::{FilePosition, Offset};
use crate::storage::appender::{FrozenChunk, SegmentBytes};
use crate::storage::reading::byte_run::ByteRun;

/// The heap memory that describes a chunk.
const CHUNK_OVERHEAD_BYTES: usize = 256;

/// A clone has the same chunks. The log adds them, and the shard's [`Cache`](super::Cache) removes them.
#[derive(Clone, Default)]
pub struct TailCache(Rc<RefCell<Chunks>>);

#[derive(Default)]
struct Chunks {
    chunks: VecDeque<FrozenChunk>,
    /// Of the first chunks: those that the cache has admitted.
    stamps: VecDeque<Stamp>,
}

impl TailCache {
    pub fn push(&self, frozen: FrozenChunk) {
        self.0.borrow_mut().chunks.push_back(frozen);
    }

    /// Passes the chunks to `read`, oldest first, from the one that holds `position` of `segment`.
    pub fn with_chunks_from<T>(
        &self,
        segment: Offset,
        position: FilePosition,
        read: impl FnOnce(&mut dyn Iterator<Item = SegmentBytes>) -> T,
    ) -> T {
        let chunks = &self.0.borrow().chunks;
        let first =
            chunks.partition_point(|chunk| (chunk.segment, chunk.end()) <= (segment, position));
        read(&mut chunks.range(first..).map(FrozenChunk::share))
    }

    /// Stamps the chunks that have no stamp, and returns their memory.
    pub(super) fn stamp_new(&self, next_stamp: impl FnMut() -> Stamp) -> usize {
        let Chunks { chunks, stamps } = &mut *self.0.borrow_mut();
        let new = chunks.range(stamps.len()..);
        stamps.extend(std::iter::repeat_with(next_stamp).take(new.len()));
        new.map(cost_bytes).sum()
    }

    pub(super) fn oldest_stamp(&self) -> Option<Stamp> {
        self.0.borrow().stamps.front().copied()
    }

    /// Of the oldest stamped chunk.
    pub(super) fn oldest_segment(&self) -> Option<Offset> {
        self.oldest_stamp()
            .map(|_| self.0.borrow().chunks[0].segment)
    }

    /// Returns the chunk's stamp and memory.
    pub(super) fn drop_oldest(&self) -> (Stamp, usize) {
        let Chunks { chunks, stamps } = &mut *self.0.borrow_mut();
        let (stamp, oldest) = stamps
            .pop_front()
            .zip(chunks.pop_front())
            .expect("a chunk is stamped");
        // A log that once filled the cache does not keep the room for all those entries.
        if chunks.len() < chunks.capacity() / 4 {
            chunks.shrink_to(2 * chunks.len());
            stamps.shrink_to(2 * stamps.len());
        }
        (stamp, cost_bytes(&oldest))
    }
}

fn cost_bytes(frozen: &FrozenChunk) -> usize {
    frozen.chunk.capacity() + CHUNK_OVERHEAD_BYTES
}

/// The bytes `wanted` of `segment`, as far as `chunks` hold them from the first byte on, without a copy. Once the run has `pieces_max`
/// pieces, it grows only until it reaches `must_reach`.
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
        run.push(chunk.bytes.narrow(range).into());
    }
    run
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::chunk::ChunkPool;
    use crate::model::LogMark;
    use crate::storage::appender::{Appender, Urgency};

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
        cache.stamp_new(Stamp::default);
        cache.drop_oldest();
        let evicted = read(&cache, Offset(0), 0, 0, 10, usize::MAX);
        assert!(evicted.is_empty());
        let of_another_segment = read(&cache, Offset(9), 0, 0, 10, usize::MAX);
        assert!(of_another_segment.is_empty());
    }
}
