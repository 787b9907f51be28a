//! The contents of a shard's cache, and their eviction order.
//!
//! The cache holds chunks (buffers of recent writes) and blocks (data read from disk or the remote store). A chunk is as old as its write, and a
//! block is as old as its last use. The oldest entry is evicted first, unless one kind of block exceeds its share of the broker's cache:
//!
//! ```text
//! passed   read once, to its end        1/16   left by a sequential reader, for a second reader that follows closely
//! reused   read more than once          1/4
//! ahead    not read to its end yet      1/4    prefetched, or being read
//! ```
//!
//! The shares apply only when something must be evicted, so blocks may fill unused memory. However much is read from disk, the newest chunks
//! keep 7/16 of the cache. A shard that may not grow applies the same rules to its own entries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;

use super::ages::{Candidates, Kind};
use super::block::CacheKey;
use super::packer::Packer;
use super::stamp::Stamp;
use super::{Block, CacheShare, RemoteSegmentKey, Retention, TailCache};
use crate::segment::segment_key::{LogId, SegmentKey};
use corelog_base::metrics::{Counter, Gauge, ShardMetrics};
use corelog_base::model::{FilePosition, Offset};
use corelog_io::answer::Answer;
use corelog_io::chunk::{ChunkPool, release_free_chunks};
use corelog_io::page_allocator::block_bytes;
use corelog_io::reached::Reached;

/// The most entries that one call evicts. The next call evicts any remaining excess.
const EVICTIONS_PER_STEP_MAX: usize = 256;

/// Slows the growth of a large cache while consumers keep up: it grows by only the written bytes divided by this number. The page faults for new
/// memory can cost as much CPU as all other work on those bytes, and that memory would only hold records that were already read.
const CONSUMED_GROWTH_PART: usize = 8;

/// The cap on `Contents::consumed_bytes`, so that the cache resumes its full growth soon after the consumers stop.
const CONSUMED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The cap on `Contents::headroom_bytes`: about the size of the largest cache entry.
const HEADROOM_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The heap memory for a block's bookkeeping.
const BLOCK_OVERHEAD_BYTES: usize = 1024;

/// An entry to evict.
enum Victim {
    Block(CacheKey),
    OldestChunk,
}

/// Clones share the same cache.
#[derive(Clone)]
pub struct Cache(Rc<RefCell<Contents>>);

struct Contents {
    share: CacheShare,
    metrics: ShardMetrics,
    last_stamp: Stamp,
    /// Every log that has recent writes in the cache, ordered by the age of its oldest chunk.
    tails: BTreeMap<Stamp, TailCache>,
    tail_bytes: usize,
    /// The bytes of recent writes that consumers have read, minus the bytes that were written since. This slows the cache's growth.
    consumed_bytes: usize,
    /// How many more bytes must be written before `consumed_bytes` may slow the cache's growth again. Set when a consumer reads from disk, which
    /// shows that some consumers lag and need a larger cache.
    lagging_bytes: usize,
    /// The memory that the last eviction freed beyond what was needed, which new entries may fill again. Otherwise each eviction of a large entry
    /// to make room for a small one would shrink the cache for good.
    headroom_bytes: usize,
    pool: ChunkPool,
    packer: Packer,
    blocks: BTreeMap<CacheKey, Entry>,
    /// The eviction queue of each kind of block, indexed by [`Kind`].
    queues: [Queue; 3],
}

struct Entry {
    block: Rc<Block>,
    kind: Kind,
    stamp: Stamp,
}

#[derive(Default)]
struct Queue {
    order: BTreeMap<Stamp, CacheKey>,
    bytes: usize,
}

impl Cache {
    pub fn new(share: CacheShare, pool: ChunkPool, metrics: ShardMetrics) -> Self {
        Self(Rc::new(RefCell::new(Contents {
            share,
            metrics,
            last_stamp: Stamp::default(),
            tails: BTreeMap::new(),
            tail_bytes: 0,
            consumed_bytes: 0,
            lagging_bytes: 0,
            headroom_bytes: 0,
            packer: Packer::new(pool.clone()),
            pool,
            blocks: BTreeMap::new(),
            queues: Default::default(),
        })))
    }

    pub fn bytes(&self) -> usize {
        self.0.borrow().share.own_bytes()
    }

    /// Adds to the cache the chunks (write buffers) that the log has written to its segments since the last call. Evicts old entries if needed.
    pub fn admit_chunks(&self, tail: &TailCache) {
        let contents = &mut *self.0.borrow_mut();
        let had_chunks = tail.oldest_stamp().is_some();
        let cache_bytes = contents.share.fair_bytes();
        contents.last_stamp.used_at = contents.share.budget().now();
        let bytes = tail.admit_new(&mut contents.packer, cache_bytes, &mut contents.last_stamp);
        if let Some(stamp) = tail.oldest_stamp().filter(|_| !had_chunks) {
            contents.tails.insert(stamp, tail.clone());
        }
        contents.tail_bytes += bytes;
        if contents.lagging_bytes > 0 {
            contents.lagging_bytes = contents.lagging_bytes.saturating_sub(bytes);
            contents.consumed_bytes = 0;
        }
        let consumed_bytes = contents.consumed_bytes.min(bytes);
        contents.consumed_bytes -= consumed_bytes;
        contents.grow(
            bytes,
            bytes - consumed_bytes + consumed_bytes / CONSUMED_GROWTH_PART,
        );
    }

    /// Records that a consumer has read `bytes` from the cache of recent writes.
    pub fn on_tail_read(&self, bytes: usize) {
        let consumed_bytes = &mut self.0.borrow_mut().consumed_bytes;
        *consumed_bytes = (*consumed_bytes + bytes).min(CONSUMED_BYTES_MAX);
    }

    /// Adds a block to the cache. It replaces any block with the same key.
    pub fn admit_block(&self, block: Rc<Block>) {
        let contents = &mut *self.0.borrow_mut();
        contents.remove_block(block.cache_key());
        let bytes = cost_bytes(&block);
        if block.retention() != Retention::Transient {
            contents.lagging_bytes = contents.share.budget().limit_bytes();
        }
        let now = contents.share.budget().now();
        contents.share.ages().set_loaded_at(now);
        contents.enqueue(block, Kind::Ahead);
        contents.grow(bytes, bytes);
    }

    /// The local segment's first cached block that ends after `position`. Its blocks do not overlap.
    pub fn block_from(&self, segment: SegmentKey, position: FilePosition) -> Option<Rc<Block>> {
        self.first_ending_after(position, |end| CacheKey::Local(segment, end))
    }

    /// The remote segment's first cached block that ends after `position`. Remote blocks do not overlap.
    pub fn remote_block_from(
        &self,
        segment: RemoteSegmentKey,
        position: FilePosition,
    ) -> Option<Rc<Block>> {
        self.first_ending_after(position, |end| CacheKey::Remote(segment, end))
    }

    fn first_ending_after(
        &self,
        position: FilePosition,
        ending_at: impl Fn(FilePosition) -> CacheKey,
    ) -> Option<Rc<Block>> {
        let keys = ending_at(position.plus(1))..ending_at(FilePosition(u64::MAX));
        let contents = self.0.borrow();
        let first = contents.blocks.range(keys).next();
        first.map(|(_, entry)| entry.block.clone())
    }

    /// Records that a reader has read `batches`, which overlap the block and have valid CRCs.
    pub fn on_read(&self, block: &Rc<Block>, batches: &Range<FilePosition>) {
        let is_reused = block.is_verified(batches);
        Reached::CachedBlockReused.count_if(is_reused);
        block.note_verified(batches);
        let contents = &mut *self.0.borrow_mut();
        let Some(kind) = contents.entry_of(block).map(|entry| entry.kind) else {
            return;
        };
        let kind = match kind {
            _ if is_reused => Kind::Reused,
            Kind::Ahead if block.is_read_to_its_end() => Kind::Passed,
            kind => kind,
        };
        contents.dequeue(block.cache_key());
        contents.enqueue(block.clone(), kind);
        contents.publish();
    }

    /// The memory available for this shard's blocks that are prefetched or still being read. The shards that read from disk share the broker's
    /// room equally.
    pub fn room_ahead_bytes(&self) -> usize {
        let contents = self.0.borrow();
        let (share, budget) = (&contents.share, contents.share.budget());
        let of_broker = room_ahead_bytes(budget.limit_bytes(), budget.held_bytes(), |kind| {
            budget.block_bytes(kind)
        });
        let of_shard = room_ahead_bytes(share.capacity_bytes(), share.own_bytes(), |kind| {
            contents.queue(kind).bytes
        });
        of_shard.min(of_broker / budget.loading_count())
    }

    /// Drops this block. A newer block with the same key is kept.
    pub fn forget_block(&self, block: &Rc<Block>) {
        let contents = &mut *self.0.borrow_mut();
        if contents.entry_of(block).is_some() {
            contents.remove_block(block.cache_key());
        }
    }

    /// Of the segment's blocks that end in `ends`, drops those that were loaded as `Retention::Transient`,
    /// for example for catch-up, and have been read exactly once, to their end.
    pub fn forget_transient(&self, segment: SegmentKey, ends: RangeInclusive<FilePosition>) {
        let contents = &mut *self.0.borrow_mut();
        let keys = CacheKey::Local(segment, *ends.start())..=CacheKey::Local(segment, *ends.end());
        let spent = contents.blocks.range(keys).filter(|(_, entry)| {
            entry.kind == Kind::Passed && entry.block.retention() == Retention::Transient
        });
        for key in Vec::from_iter(spent.map(|(key, _)| *key)) {
            contents.remove_block(key);
        }
    }

    /// Drops the cached blocks of a segment that was deleted or replaced, and the log's cached writes up to that segment's end.
    pub fn forget_segment(&self, tail: &TailCache, segment: SegmentKey) {
        let contents = &mut *self.0.borrow_mut();
        contents.remove_blocks(segment, |other| other == segment);
        while tail
            .oldest_segment()
            .is_some_and(|oldest| oldest <= segment.segment)
        {
            contents.remove_oldest_chunk(tail);
        }
    }

    pub fn forget_log(&self, tail: &TailCache, log: LogId) {
        let contents = &mut *self.0.borrow_mut();
        let segment = SegmentKey::appended(log, Offset(i64::MIN));
        contents.remove_blocks(segment, |other| other.log == log);
        while tail.oldest_stamp().is_some() {
            contents.remove_oldest_chunk(tail);
        }
    }

    /// Evicts some of the shard's entries that are due, if the broker's cache is full. Returns whether this shard may have more to evict.
    pub fn evict_excess(&self) -> bool {
        let contents = &mut *self.0.borrow_mut();
        let before_bytes = contents.tail_bytes;
        let has_more = contents.evict_down_to(usize::MAX, true);
        // Another shard needs this memory, which would otherwise stay in this shard's pool.
        release_free_chunks(&contents.pool, before_bytes - contents.tail_bytes);
        if !has_more {
            contents.share.recall_loans();
        }
        has_more
    }

    /// Completes when [`Self::evict_excess`] may have work.
    pub fn next_excess(&self) -> Answer<()> {
        self.0.borrow().share.next_excess()
    }

    pub fn publish_gauges(&self) {
        let contents = self.0.borrow();
        for (gauge, bytes) in [
            (Gauge::TailCacheBytes, contents.tail_bytes),
            (Gauge::CacheBlockBytes, contents.block_bytes()),
            (Gauge::CacheLimitBytes, contents.share.fair_bytes()),
        ] {
            contents.metrics.set_gauge(gauge, bytes as u64);
        }
    }
}

impl Contents {
    fn queue(&self, kind: Kind) -> &Queue {
        &self.queues[kind as usize]
    }

    fn block_bytes(&self) -> usize {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    fn entry_of(&self, block: &Rc<Block>) -> Option<&Entry> {
        let entry = self.blocks.get(&block.cache_key());
        entry.filter(|entry| Rc::ptr_eq(&entry.block, block))
    }

    /// Accounts for `bytes` that were just added to the cache, and evicts to make room. A large cache grows by at most `wanted_bytes` overall.
    fn grow(&mut self, bytes: usize, wanted_bytes: usize) {
        let growth_bytes = if self.share.budget().is_overdrawn() {
            self.headroom_bytes = 0;
            0
        } else if self.share.grows_unconditionally(bytes) {
            bytes
        } else if self.share.may_grow() {
            wanted_bytes
        } else {
            0
        };
        let ceiling_bytes = self.share.own_bytes() + self.headroom_bytes + growth_bytes;
        self.share.add(bytes);
        self.publish();
        let may_survey = self.share.budget().is_survey_outdated();
        if may_survey {
            self.share.budget().survey();
        }
        self.evict_down_to(ceiling_bytes, may_survey);
        self.headroom_bytes = ceiling_bytes
            .saturating_sub(self.share.own_bytes())
            .min(HEADROOM_BYTES_MAX);
        if may_survey {
            self.share.recall_loans();
        }
    }

    /// Evicts what is due, and what the shard holds above `ceiling_bytes`. Returns whether it stopped at `EVICTIONS_PER_STEP_MAX`.
    fn evict_down_to(&mut self, ceiling_bytes: usize, may_survey: bool) -> bool {
        let (before_bytes, mut count) = (self.share.own_bytes(), 0);
        while count < EVICTIONS_PER_STEP_MAX
            && let Some(victim) = self.next_victim(ceiling_bytes, may_survey)
        {
            match victim {
                Victim::Block(key) => self.remove_block(key),
                Victim::OldestChunk => {
                    let tail = self.tails.values().next().expect("the victim has a tail");
                    self.remove_oldest_chunk(&tail.clone());
                }
            }
            count += 1;
        }
        let own_bytes = self.share.own_bytes();
        assert_eq!(
            own_bytes,
            self.tail_bytes + self.block_bytes(),
            "the budget counts what the cache holds"
        );
        self.metrics.count(
            Counter::CacheEvictedBytes,
            (before_bytes - own_bytes) as u64,
        );
        count == EVICTIONS_PER_STEP_MAX
    }

    fn next_victim(&self, ceiling_bytes: usize, may_survey: bool) -> Option<Victim> {
        let own_bytes = self.share.own_bytes();
        if own_bytes > ceiling_bytes.min(self.share.budget().limit_bytes()) {
            let candidates = Candidates::among(own_bytes, |kind| self.queue(kind).bytes);
            return self.oldest(candidates).map(|(_, victim)| victim);
        }
        if !self.share.is_over() {
            return None;
        }
        let due_victim = || {
            let (candidates, used_at_max) = self.share.budget().due();
            let (stamp, victim) = self.oldest(candidates)?;
            (stamp.used_at <= used_at_max).then_some(victim)
        };
        let victim = due_victim();
        if victim.is_some() || !may_survey {
            return victim;
        }
        self.share.budget().survey();
        due_victim()
    }

    fn oldest(&self, candidates: Candidates) -> Option<(Stamp, Victim)> {
        let block_of = |kind| {
            let (stamp, key) = self.queue(kind).order.first_key_value()?;
            Some((*stamp, Victim::Block(*key)))
        };
        if let Candidates::Blocks(kind) = candidates {
            return block_of(kind);
        }
        let chunk = self.tails.keys().next();
        let blocks = Kind::ALL.into_iter().filter_map(block_of);
        blocks
            .chain(chunk.map(|stamp| (*stamp, Victim::OldestChunk)))
            .min_by_key(|(stamp, _)| *stamp)
    }

    /// Shows the other shards what this shard holds. Every change of the entries ends with this.
    fn publish(&mut self) {
        for candidates in Candidates::EACH {
            let used_at = self.oldest(candidates).map(|(stamp, _)| stamp.used_at);
            self.share.ages().set_oldest(candidates, used_at);
        }
        for kind in Kind::ALL {
            self.share.set_block_bytes(kind, self.queue(kind).bytes);
        }
    }

    fn remove_oldest_chunk(&mut self, tail: &TailCache) {
        let (stamp, bytes) = tail.drop_oldest();
        let listed = self
            .tails
            .remove(&stamp)
            .expect("a tail is listed by its oldest chunk");
        if let Some(stamp) = tail.oldest_stamp() {
            self.tails.insert(stamp, listed);
        }
        self.tail_bytes -= bytes;
        self.share.subtract(bytes);
        self.publish();
    }

    fn enqueue(&mut self, block: Rc<Block>, kind: Kind) {
        self.last_stamp.used_at = self.share.budget().now();
        let (stamp, queue) = (self.last_stamp.advance(), &mut self.queues[kind as usize]);
        queue.order.insert(stamp, block.cache_key());
        queue.bytes += cost_bytes(&block);
        self.blocks
            .insert(block.cache_key(), Entry { block, kind, stamp });
    }

    /// Removes the block and returns its memory size. The caller must subtract that from the shard's share of the cache budget.
    fn dequeue(&mut self, key: CacheKey) -> usize {
        let Some(entry) = self.blocks.remove(&key) else {
            return 0;
        };
        let (bytes, queue) = (
            cost_bytes(&entry.block),
            &mut self.queues[entry.kind as usize],
        );
        queue.order.remove(&entry.stamp);
        queue.bytes -= bytes;
        bytes
    }

    fn remove_block(&mut self, key: CacheKey) {
        let bytes = self.dequeue(key);
        self.share.subtract(bytes);
        self.publish();
    }

    fn remove_blocks(&mut self, first: SegmentKey, is_included: impl Fn(SegmentKey) -> bool) {
        while let Some((&key, _)) = self
            .blocks
            .range(CacheKey::Local(first, FilePosition::ZERO)..)
            .next()
            && matches!(key, CacheKey::Local(segment, _) if is_included(segment))
        {
            self.remove_block(key);
        }
    }
}

/// The room for blocks of the kind `Ahead` in a cache of `capacity_bytes`: their share, or all that the other entries cannot claim.
fn room_ahead_bytes(
    capacity_bytes: usize,
    held_bytes: usize,
    bytes_of: impl Fn(Kind) -> usize,
) -> usize {
    let tail_bytes = held_bytes.saturating_sub(Kind::ALL.into_iter().map(&bytes_of).sum());
    let kept_bytes = tail_bytes
        + Kind::Passed.share_of(capacity_bytes)
        + (Kind::Reused.share_of(capacity_bytes)).min(bytes_of(Kind::Reused));
    (Kind::Ahead.share_of(capacity_bytes)).max(capacity_bytes.saturating_sub(kept_bytes))
}

fn cost_bytes(block: &Block) -> usize {
    block_bytes(block.len_bytes()) + BLOCK_OVERHEAD_BYTES
}
