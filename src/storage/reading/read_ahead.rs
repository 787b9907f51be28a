//! Reads segments through the cache, in O_DIRECT blocks of up to 1 MiB. Readers at the same position
//! share a block, and a read loads only the bytes that no cached block has.
//!
//! Bytes that are evicted before their reader returns are read twice, so two rules limit what is
//! loaded beyond a read:
//!
//! - A block is at most twice as large as the cached block from which its reader comes. A reader
//!   that is new, or has lost that block, loads only what it wants.
//! - The segments that are being read share the cache's room equally. A segment whose share cannot
//!   keep one read loads only what it wants. One with room for many blocks gets some prefetched.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::cache::{Block, Cache, Retention};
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

/// A block takes at most half of its segment's share, which is only an estimate. A read across the
/// end of a block also holds two.
const BLOCKS_PER_SHARE_MIN: usize = 2;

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
        while self.shared.loading_bytes.get() / 2 > self.shared.loading_bytes_max
            && !self.is_cached(segment, &wanted)
        {
            self.shared.loaded.wait().await;
        }
        let share_bytes = self.share_bytes(segment);
        let previous = cache.block_from(segment, FilePosition(wanted.start.0.saturating_sub(1)));
        let previous = previous.filter(|block| block.start() < wanted.end);
        let wanted_bytes = (wanted.end.0 - wanted.start.0) as usize;
        let size_bytes = load_bytes(
            wanted_bytes,
            previous.map(|block| block.len_bytes()),
            share_bytes,
        );
        let block_at = |position: FilePosition, wanted_end: FilePosition| {
            let next = cache.block_from(segment, position);
            let limit = match next {
                Some(block) if block.start() <= position => return block,
                Some(block) => block.start().min(readable_end),
                None => readable_end,
            };
            self.start_loading(
                segment,
                &file,
                part_to_load(position..wanted_end, size_bytes, limit),
            )
        };
        let (mut blocks, mut position) = (SourceBlocks::default(), wanted.start);
        while position < wanted.end {
            let block = block_at(position, wanted.end);
            position = block.end();
            blocks.0.push(block);
        }
        if size_bytes == READ_BLOCK_BYTES {
            for _ in 0..blocks_ahead(share_bytes) {
                if position < readable_end
                    && self.shared.loading_bytes.get() < self.shared.loading_bytes_max
                {
                    position = block_at(position, position.plus(1)).end();
                }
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
            let part = run.end()..block.end().min(wanted.end);
            if let Some(bytes) = block.bytes(&part).await {
                run.push_part(bytes, block_bytes(block.len_bytes()));
                continue;
            }
            // The shared load has failed. Read the block again, so that this reader gets the error from its own read.
            *block = Rc::new(Block::loading(segment, part, self.retention));
            let bytes = self.read_from_disk(&file, block).await?;
            block.end_loading(Some(bytes.clone()));
            run.push_part(bytes, block_bytes(block.len_bytes()));
        }
        Ok((run, blocks))
    }

    /// Whether the segment's share of the cache is too small for whole blocks.
    pub(super) fn is_short_of_room(&self, segment: SegmentKey) -> bool {
        self.share_bytes(segment) / BLOCKS_PER_SHARE_MIN < READ_BLOCK_BYTES
    }

    fn share_bytes(&self, segment: SegmentKey) -> usize {
        self.shared.cache.room_ahead_bytes() / self.shared.readers.borrow().count_with(segment)
    }

    fn is_cached(&self, segment: SegmentKey, wanted: &Range<FilePosition>) -> bool {
        let mut position = wanted.start;
        while position < wanted.end {
            match self.shared.cache.block_from(segment, position) {
                Some(block) if block.start() <= position => position = block.end(),
                _ => return false,
            }
        }
        true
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
        let kept_from = if batches.end >= file_end {
            last.end()
        } else {
            first.start()
        };
        let oldest = FilePosition(first.start().0.saturating_sub(2 * READ_BLOCK_BYTES as u64));
        self.shared
            .cache
            .forget_transient(first.segment(), oldest..=kept_from);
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
        segment: SegmentKey,
        file: &SegmentFile,
        range: Range<FilePosition>,
    ) -> Rc<Block> {
        let block = Rc::new(Block::loading(segment, range, self.retention));
        self.shared.cache.admit_block(block.clone());
        self.shared.readers.borrow_mut().note(segment);
        self.shared
            .loading_bytes
            .update(|bytes| bytes + block.len_bytes());
        let (this, file, loading) = (self.clone(), file.clone(), block.clone());
        executor::spawn_local(async move {
            let bytes = this.read_from_disk(&file, &loading).await.ok();
            this.shared
                .loading_bytes
                .update(|bytes| bytes - loading.len_bytes());
            if bytes.is_none() || this.shared.files.is_retired(segment) {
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
            self.shared.marked.borrow_mut().insert(block.segment());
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

/// The size of the blocks to load for a read of `wanted_bytes`, whose reader comes from a cached block
/// of `previous_bytes`. It is a power of two, because buffers are allocated in those sizes.
fn load_bytes(wanted_bytes: usize, previous_bytes: Option<usize>, share_bytes: usize) -> usize {
    let room_bytes = (share_bytes / BLOCKS_PER_SHARE_MIN).clamp(PAGE_BYTES, READ_BLOCK_BYTES);
    let room_bytes = 1 << room_bytes.ilog2();
    match previous_bytes {
        Some(previous_bytes) if room_bytes >= wanted_bytes.min(READ_BLOCK_BYTES) => {
            (2 * block_bytes(previous_bytes.max(wanted_bytes))).min(room_bytes)
        }
        _ => PAGE_BYTES,
    }
}

/// The range of the block to load for the start of `wanted`. It ends at a multiple of `size_bytes`, so
/// that the following blocks fill their buffers, and not after `limit`.
fn part_to_load(
    wanted: Range<FilePosition>,
    size_bytes: usize,
    limit: FilePosition,
) -> Range<FilePosition> {
    let size_bytes = size_bytes as u64;
    let end_max = wanted.start.0 + READ_BLOCK_BYTES as u64;
    let end = (wanted.end.0.next_multiple_of(size_bytes)).min(end_max - end_max % size_bytes);
    wanted.start..FilePosition(end).min(limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::segment_key::LogId;
    use corelog_base::model::Offset;

    const BLOCK: u64 = READ_BLOCK_BYTES as u64;

    fn part(wanted: Range<u64>, size_bytes: usize, limit: u64) -> Range<u64> {
        let wanted = FilePosition(wanted.start)..FilePosition(wanted.end);
        let part = part_to_load(wanted, size_bytes, FilePosition(limit));
        part.start.0..part.end.0
    }

    #[test]
    fn a_smaller_share_gets_fewer_blocks_ahead() {
        let ahead = [24, 6, 4, 2, 0].map(|blocks| blocks_ahead(blocks * READ_BLOCK_BYTES));
        assert_eq!(ahead, [READ_AHEAD_BLOCKS, READ_AHEAD_BLOCKS, 2, 0, 0]);
    }

    #[test]
    fn blocks_double_for_a_sequential_reader_up_to_half_of_its_share() {
        const KIB: usize = 1024;
        let kib = |previous_kib: Option<usize>, share_kib| {
            load_bytes(
                100 * KIB,
                previous_kib.map(|kib| kib * KIB),
                share_kib * KIB,
            ) / KIB
        };
        let previous = [None, Some(4), Some(256), Some(1024)];
        assert_eq!(previous.map(|size| kib(size, 8192)), [4, 256, 512, 1024]);
        assert_eq!(
            [1024, 300, 200, 0].map(|share| kib(Some(512), share)),
            [512, 128, 4, 4]
        );
    }

    #[test]
    fn a_block_ends_at_a_multiple_of_its_size_or_at_its_limit() {
        assert_eq!(part(10_000..20_000, PAGE_BYTES, BLOCK), 10_000..20_480);
        assert_eq!(part(10_000..70_000, 65_536, BLOCK), 10_000..131_072);
        assert_eq!(
            part(10_000..3 * BLOCK, READ_BLOCK_BYTES, 9 * BLOCK),
            10_000..BLOCK
        );
        assert_eq!(part(0..100, READ_BLOCK_BYTES, 300), 0..300);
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
