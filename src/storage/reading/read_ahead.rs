//! Reads segments through the cache, in large O_DIRECT blocks. Readers at the same position share a block, and blocks are prefetched for
//! sequential readers.
//!
//! If more segments are being read than the cache can hold blocks for, the space is divided equally, and each segment loads only a partial
//! block of that size. Whole blocks would be evicted before their reader returned, and would be read again every few batches.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::cache::{Block, BlockKey, Cache, Retention};
use crate::index::segment_indexes::SegmentIndexes;
use crate::log::Floor;
use crate::reading::byte_run::ByteRun;
use crate::reading::loaded_indexes::LoadedIndexes;
use crate::reading::open_files::{OpenFiles, SegmentFile};
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::segment_key::SegmentKey;
use corelog_base::metrics::{Counter, ShardMetrics};
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{PAGE_BYTES, READ_BLOCK_BYTES};
use corelog_io::clock::Clock;
use corelog_io::disk::{DiskError, DiskOperation, MarkedBytes, OpenMode, read_marked};
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_io::file_error::FileError;
use corelog_io::page_allocator::block_bytes;

/// How many recent disk reads are tracked to count the segments being read. If more segments are being read, they count as this many.
const RECENT_READS_MAX: usize = 1024;

/// How many blocks are prefetched for a sequential reader.
const READ_AHEAD_BLOCKS: u64 = 3;

/// A shard's handle for reading segment files through its block cache. Clones share the cache and the disk reads in flight.
#[derive(Clone)]
pub struct ReadAhead {
    shared: Rc<Shared>,
    retention: Retention,
}

struct Shared {
    cache: Cache,
    readers: RefCell<RecentReaders>,
    loading_bytes: Cell<usize>,
    /// The limit on `loading_bytes`, the disk reads in flight. At the limit nothing is prefetched. Above twice the limit, a cache miss waits.
    loading_bytes_max: usize,
    loaded: Event,
    indexes: RefCell<LoadedIndexes>,
    /// The segments in which a read has met a bad sector.
    marked: RefCell<FxHashSet<SegmentKey>>,
    files: OpenFiles,
    metrics: ShardMetrics,
    clock: Clock,
}

/// The cache blocks that one read's bytes came from.
#[derive(Default)]
pub struct SourceBlocks(SmallVec<Rc<Block>, 2>);

impl FromIterator<Rc<Block>> for SourceBlocks {
    fn from_iter<I: IntoIterator<Item = Rc<Block>>>(blocks: I) -> Self {
        Self(blocks.into_iter().collect())
    }
}

impl SourceBlocks {
    /// Whether the CRCs of these batches were checked since their blocks came from disk.
    pub fn is_verified(&self, batches: &Range<FilePosition>) -> bool {
        self.0.iter().all(|block| block.is_verified(batches))
    }
}

/// Whether a read has met a bad sector in the segment. Damage that a reader finds there may then be
/// the disk's passing error, with intact bytes stored.
pub fn has_met_bad_sector(reads: &ReadAhead, segment: SegmentKey) -> bool {
    reads.shared.marked.borrow().contains(&segment)
}

impl ReadAhead {
    pub fn new(
        cache: Cache,
        loading_bytes_max: usize,
        files: OpenFiles,
        metrics: ShardMetrics,
        clock: Clock,
    ) -> Self {
        let shared = Shared {
            cache,
            readers: RefCell::default(),
            loading_bytes: Cell::new(0),
            loading_bytes_max,
            loaded: Event::new(),
            indexes: RefCell::new(LoadedIndexes::new(usize::MAX)),
            marked: RefCell::default(),
            files,
            metrics,
            clock,
        };
        Self {
            shared: Rc::new(shared),
            retention: Retention::Kept,
        }
    }

    /// Limits the memory of the indexes of sealed segments.
    pub fn with_index_limit(self, limit_bytes: usize) -> Self {
        self.shared.indexes.replace(LoadedIndexes::new(limit_bytes));
        self
    }

    /// Counts a sealed segment's newly loaded indexes against the shard's limit on index memory. Older indexes may be made sparser or dropped.
    pub fn count_indexes(&self, segment: &Rc<SealedSegment>) {
        self.shared.indexes.borrow_mut().add(segment);
    }

    /// Like [`Floor::load_index`], but also counts the loaded index against the shard's limit on index memory.
    pub async fn load_index(&self, floor: &Floor) -> bool {
        let is_loaded = floor.load_index().await;
        if is_loaded && let Floor::InIndexOf(segment) = floor {
            self.count_indexes(segment);
        }
        is_loaded
    }

    pub(super) async fn indexes(
        &self,
        segment: &Rc<SealedSegment>,
    ) -> Result<Rc<SegmentIndexes>, FileError> {
        if let Some(indexes) = segment.indexes_in_memory() {
            return Ok(indexes);
        }
        let indexes = segment.indexes().await?;
        self.count_indexes(segment);
        Ok(indexes)
    }

    /// Returns a handle for background work, whose blocks do not stay in the cache after they are read.
    pub fn transient(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            retention: Retention::Transient,
        }
    }

    /// Reads the range `wanted`, all of which must be readable. Nothing beyond `readable_end` is prefetched.
    pub async fn read(
        &self,
        segment: SegmentKey,
        path: &Path,
        wanted: Range<FilePosition>,
        readable_end: FilePosition,
    ) -> Result<(ByteRun, SourceBlocks), DiskError> {
        assert!(
            !wanted.is_empty() && wanted.end <= readable_end,
            "{wanted:?} is not readable up to {readable_end}"
        );
        let Shared {
            cache,
            files,
            metrics,
            ..
        } = &*self.shared;
        let file = files.get(segment, path, OpenMode::Existing).await?;
        let key_of = |number| BlockKey { segment, number };
        let first = BlockKey::holding(segment, wanted.start).number;
        let last = BlockKey::holding(segment, FilePosition(wanted.end.0 - 1)).number;
        let is_cached = |key: BlockKey| {
            let block = cache.block(key);
            block.is_some_and(|block| block.covers(&key.part_of(&wanted)))
        };
        while self.shared.loading_bytes.get() / 2 > self.shared.loading_bytes_max
            && !(first..=last).map(key_of).all(is_cached)
        {
            self.shared.loaded.wait().await;
        }
        let is_sequential =
            (first.saturating_sub(1)..=first).any(|number| cache.block(key_of(number)).is_some());
        let reader_count = self.shared.readers.borrow().count_with(segment);
        let share_bytes = cache.room_ahead_bytes() / reader_count;
        let block_with = |key: BlockKey, part: Range<FilePosition>| {
            let cached = cache.block(key).filter(|block| block.covers(&part));
            cached.unwrap_or_else(|| {
                let readable = key.part_of(&(FilePosition::ZERO..readable_end));
                self.start_loading(key, &file, part_to_load(&part, share_bytes, readable))
            })
        };
        let keys = (first..=last).map(key_of);
        let mut blocks = SourceBlocks(
            keys.map(|key| block_with(key, key.part_of(&wanted)))
                .collect(),
        );
        let ahead = if is_sequential {
            blocks_ahead(share_bytes)
        } else {
            0
        };
        for key in (last + 1..=last + ahead).map(key_of) {
            let part = key.part_of(&(wanted.end..readable_end));
            if !part.is_empty() && self.shared.loading_bytes.get() < self.shared.loading_bytes_max {
                block_with(key, part.start..part.start.plus(1));
            }
        }
        if self.retention == Retention::Kept {
            let is_miss = blocks.0.iter().any(|block| block.is_loading());
            metrics.count(
                if is_miss {
                    Counter::CacheMisses
                } else {
                    Counter::CacheBlockHits
                },
                1,
            );
        }
        let mut run = ByteRun::starting_at(wanted.start);
        for block in &mut blocks.0 {
            let part = block.key().part_of(&wanted);
            if let Some(bytes) = block.bytes(&part).await {
                run.push_part(bytes, block_bytes(block.len_bytes()));
                continue;
            }
            // The shared load has failed. Read the block again, so that this reader gets the error from its own read.
            *block = Rc::new(Block::loading(block.key(), part, self.retention));
            let bytes = self.read_from_disk(&file, block).await?;
            block.end_loading(Some(bytes.clone()));
            run.push_part(bytes, block_bytes(block.len_bytes()));
        }
        Ok((run, blocks))
    }

    /// Records that the reader has read `batches`, which have valid CRCs. The file's readable bytes end at `file_end`.
    pub fn on_intact(
        &self,
        blocks: &SourceBlocks,
        batches: &Range<FilePosition>,
        file_end: FilePosition,
    ) {
        for block in blocks.0.iter().filter(|block| block.overlaps(batches)) {
            self.shared.cache.on_read(block, batches);
        }
        let (Retention::Transient, Some(first), Some(last)) =
            (self.retention, blocks.0.first(), blocks.0.last())
        else {
            return;
        };
        // For a background reader, drop the cached blocks before this read. Keep this read's blocks unless the file has ended: the next read
        // starts at an offset index entry, which may lie in any of them.
        let (segment, first) = (first.key().segment, first.key().number);
        let kept_from = if batches.end >= file_end {
            last.key().number + 1
        } else {
            first
        };
        for number in first.saturating_sub(2)..kept_from {
            self.shared
                .cache
                .forget_if_transient(BlockKey { segment, number });
        }
    }

    /// Drops blocks that hold damage, so that the next attempt reads the disk again.
    pub fn on_damaged(&self, blocks: &SourceBlocks) {
        blocks
            .0
            .iter()
            .for_each(|block| self.shared.cache.forget_block(block));
    }

    fn start_loading(
        &self,
        key: BlockKey,
        file: &SegmentFile,
        range: Range<FilePosition>,
    ) -> Rc<Block> {
        let block = Rc::new(Block::loading(key, range, self.retention));
        self.shared.cache.admit_block(block.clone());
        self.shared.readers.borrow_mut().note(key.segment);
        self.shared
            .loading_bytes
            .update(|bytes| bytes + block.len_bytes());
        let (this, file, loading) = (self.clone(), file.clone(), block.clone());
        executor::spawn_local(async move {
            let bytes = this.read_from_disk(&file, &loading).await.ok();
            this.shared
                .loading_bytes
                .update(|bytes| bytes - loading.len_bytes());
            if bytes.is_none() || this.shared.files.is_retired(key.segment) {
                this.shared.cache.forget_block(&loading);
            }
            loading.end_loading(bytes);
            this.shared.loaded.notify();
        })
        .detach();
        block
    }

    async fn read_from_disk(&self, file: &SegmentFile, block: &Block) -> Result<Bytes, DiskError> {
        let Shared { metrics, clock, .. } = &*self.shared;
        let started = clock.monotonic();
        let MarkedBytes { bytes, has_marks } =
            read_marked(file, block.start(), block.len_bytes()).await?;
        if has_marks {
            self.shared.marked.borrow_mut().insert(block.key().segment);
        }
        metrics.record_disk_read(
            bytes.len(),
            clock.monotonic().since(started).as_nanos() as u64,
        );
        if bytes.len() < block.len_bytes() {
            return Err(DiskError::Short {
                operation: DiskOperation::Read,
                path: file.path().to_owned(),
                position: block.start(),
                wanted_bytes: block.len_bytes(),
                got_bytes: bytes.len(),
                no_space: false,
            });
        }
        Ok(bytes)
    }
}

/// Estimates how many segments are being read, from the latest disk reads. The cache's contents cannot show this, because when too many
/// segments are read, they evict each other's blocks.
#[derive(Default)]
struct RecentReaders {
    reads: VecDeque<SegmentKey>,
    of_segment: FxHashMap<SegmentKey, usize>,
}

impl RecentReaders {
    fn note(&mut self, segment: SegmentKey) {
        self.reads.push_back(segment);
        *self.of_segment.entry(segment).or_default() += 1;
        if self.reads.len() > RECENT_READS_MAX
            && let Some(oldest) = self.reads.pop_front()
            && let Some(count) = self.of_segment.get_mut(&oldest)
        {
            *count -= 1;
            if *count == 0 {
                self.of_segment.remove(&oldest);
            }
        }
    }

    /// The number of segments being read, including `segment`.
    fn count_with(&self, segment: SegmentKey) -> usize {
        self.of_segment.len() + usize::from(!self.of_segment.contains_key(&segment))
    }
}

/// How many blocks to prefetch for a reader whose segment may use `share_bytes` of the cache.
fn blocks_ahead(share_bytes: usize) -> u64 {
    // Reserve two blocks of that share: the reader's current block and the next one.
    ((share_bytes / READ_BLOCK_BYTES) as u64)
        .saturating_sub(2)
        .min(READ_AHEAD_BLOCKS)
}

/// The range of a block's `readable` bytes to load for a read of `wanted`. That is all of them if `share_bytes`, the segment's share of the
/// cache, covers a whole block. Otherwise it is about `share_bytes`, starting at `wanted`.
fn part_to_load(
    wanted: &Range<FilePosition>,
    share_bytes: usize,
    readable: Range<FilePosition>,
) -> Range<FilePosition> {
    if share_bytes >= READ_BLOCK_BYTES {
        return readable;
    }
    // Round down to a power of two, because buffers are allocated in those sizes.
    let size_bytes = 1 << share_bytes.max(PAGE_BYTES).ilog2();
    let start = FilePosition(wanted.start.0 - wanted.start.0 % PAGE_BYTES as u64);
    start..wanted.end.max(start.plus(size_bytes)).min(readable.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::segment_key::LogId;
    use corelog_base::model::Offset;

    const BLOCK: u64 = READ_BLOCK_BYTES as u64;

    fn part(wanted: Range<u64>, share_bytes: usize, readable_bytes: u64) -> Range<u64> {
        let wanted = FilePosition(wanted.start)..FilePosition(wanted.end);
        let part = part_to_load(
            &wanted,
            share_bytes,
            FilePosition::ZERO..FilePosition(readable_bytes),
        );
        part.start.0..part.end.0
    }

    #[test]
    fn a_smaller_share_gets_fewer_blocks_ahead() {
        let ahead = [24, 6, 4, 2, 0].map(|blocks| blocks_ahead(blocks * READ_BLOCK_BYTES));
        assert_eq!(ahead, [READ_AHEAD_BLOCKS, READ_AHEAD_BLOCKS, 2, 0, 0]);
    }

    #[test]
    fn a_share_below_one_block_reads_a_part_that_covers_the_wanted_bytes() {
        assert_eq!(part(10_000..20_000, READ_BLOCK_BYTES, BLOCK), 0..BLOCK);
        assert_eq!(
            part(10_000..20_000, READ_BLOCK_BYTES / 3, BLOCK),
            8_192..8_192 + BLOCK / 4
        );
        assert_eq!(part(10_000..20_000, 0, BLOCK), 8_192..20_000);
    }

    #[test]
    fn a_part_ends_where_the_block_or_the_readable_bytes_end() {
        let last_page = BLOCK - 4_096..BLOCK;
        assert_eq!(
            part(last_page.clone(), READ_BLOCK_BYTES / 2, BLOCK),
            last_page
        );
        assert_eq!(part(0..100, READ_BLOCK_BYTES / 2, 300), 0..300);
    }

    #[test]
    fn a_segment_that_is_no_longer_read_leaves_its_share_to_the_others() {
        let segment = |log| SegmentKey::appended(LogId(log), Offset(0));
        let mut readers = RecentReaders::default();
        (0..100).for_each(|log| readers.note(segment(log)));
        assert_eq!(readers.count_with(segment(0)), 100);
        (0..RECENT_READS_MAX).for_each(|_| readers.note(segment(0)));
        assert_eq!(readers.count_with(segment(0)), 1);
    }
}
