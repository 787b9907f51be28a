//! The tail cache keeps the newest frozen chunks of one log in memory after they are written.
//!
//! A chunk enters the cache when it is in its segment, and the appender holds all later bytes. So eviction never drops the only copy, and
//! readers that keep up never read from disk. All shards share one memory budget.
//! When the budget is exceeded, each shard that holds more than its share evicts its oldest chunks, across all its logs.
//! Eviction is FIFO: reading a chunk does not keep it cached longer (see `shard::hosted::cache_order`).

use std::collections::VecDeque;
use std::ops::Range;

use crate::model::{FilePosition, Offset};
use crate::storage::appender::{FrozenChunk, SegmentBytes};
use crate::storage::reading::byte_run::ByteRun;

#[derive(Default)]
pub struct TailCache {
    chunks: VecDeque<FrozenChunk>,
    bytes: usize,
}

impl TailCache {
    pub fn push(&mut self, frozen: FrozenChunk) {
        self.bytes += frozen.chunk.capacity();
        self.chunks.push_back(frozen);
    }

    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Memory held, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the memory that was freed.
    pub fn drop_oldest(&mut self) -> usize {
        let Some(oldest) = self.chunks.pop_front() else {
            return 0;
        };
        self.bytes -= oldest.chunk.capacity();
        oldest.chunk.capacity()
    }

    pub fn clear(&mut self) {
        self.chunks.clear();
        self.bytes = 0;
    }

    /// The chunks, oldest first, from the one that holds `position` of `segment`.
    pub fn chunks_from(
        &self,
        segment: Offset,
        position: FilePosition,
    ) -> impl Iterator<Item = SegmentBytes> {
        let first = self
            .chunks
            .partition_point(|chunk| (chunk.segment, chunk.end()) <= (segment, position));
        self.chunks.range(first..).map(FrozenChunk::share)
    }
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
        let mut cache = TailCache::default();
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
                let cached = cache.chunks_from(segment, at(start));
                let chunks = cached.chain(appender.chunks_from(segment, at(start)));
                gather(chunks, segment, at(start)..at(end), at(must_reach), pieces)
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
        assert!(cache.drop_oldest() > 0 && cache.drop_oldest() > 0);
        let evicted = read(&cache, Offset(0), 0, 0, 10, usize::MAX);
        assert!(evicted.is_empty());
        let of_another_segment = read(&cache, Offset(9), 0, 0, 10, usize::MAX);
        assert!(of_another_segment.is_empty());
    }
}
