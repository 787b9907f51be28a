//! The memory budget of the cache, which belongs to the broker: a full cache evicts its oldest entries, whichever shard has them.
//!
//! Only a shard can evict its own entries, so eviction starts a little below the limit:
//!
//! | The total is above | What happens |
//! |---|---|
//! | The limit less the reserve | A shard evicts its entries that are due, when it adds an entry and at its tick. |
//! | The limit less half of the reserve | The shard with the oldest entry is woken to do so. It wakes the next one if that was not enough. |
//! | The limit plus the overdraft | The woken shards are stalled. The other shards evict as much as they add, whatever its age. |
//!
//! An entry is **due** if it is about as old as the broker's oldest. So under a steady load each shard makes its own room, and none is woken.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::ages::{BrokerAges, Candidates, Kind, ShardAges};
use corelog_io::answer::Answer;

/// Up to this size, a shard's cache grows even if that causes page faults. This leaves room to prefetch for many partitions.
const UNCONDITIONAL_BYTES_PER_SHARD: usize = 256 * 1024 * 1024;

/// The reserve takes new entries until another shard has evicted old ones. It is `1 / RESERVE_PART` of the limit.
const RESERVE_PART: usize = 64;
const RESERVE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Appends survey the shards at most this many times while they add as many bytes as the reserve has.
const SURVEYS_PER_RESERVE: usize = 4;

/// The overdraft is `1 / OVERDRAFT_PART` of the limit, which fits into the broker's memory margin.
const OVERDRAFT_PART: usize = 4;
const OVERDRAFT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// An entry is due if the cache took at most the excess plus `1 / DUE_PART` of the limit between the oldest entry and that entry.
const DUE_PART: usize = 8;

/// Clones share the same budget.
#[derive(Clone, Debug)]
pub struct CacheBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    size_bytes: usize,
    shard_count: usize,
    /// The current limit for all shards together: `size_bytes`, or less under memory pressure.
    limit_bytes: AtomicUsize,
    held_bytes: AtomicUsize,
    /// The part of `held_bytes` that is blocks, indexed by [`Kind`].
    block_bytes: [AtomicUsize; Kind::ALL.len()],
    /// All bytes that were ever added: the clock by which entries age.
    added_bytes: AtomicU64,
    next_survey_at: AtomicU64,
    has_resident_memory: fn() -> bool,
    ages: BrokerAges,
}

/// One shard's part of the budget.
#[derive(Debug)]
pub struct CacheShare {
    budget: CacheBudget,
    own_bytes: usize,
    block_bytes: [usize; Kind::ALL.len()],
    ages: Arc<ShardAges>,
}

impl CacheBudget {
    pub fn new(size_bytes: usize, shard_count: usize) -> Self {
        Self::growing_while(size_bytes, shard_count, || true)
    }

    /// Creates a budget under which a large cache grows only while `has_resident_memory` returns true, so that no request waits for page faults.
    pub fn growing_while(
        size_bytes: usize,
        shard_count: usize,
        has_resident_memory: fn() -> bool,
    ) -> Self {
        Self(Arc::new(Shared {
            size_bytes,
            shard_count: shard_count.max(1),
            limit_bytes: AtomicUsize::new(size_bytes),
            held_bytes: AtomicUsize::new(0),
            block_bytes: Default::default(),
            added_bytes: AtomicU64::new(0),
            next_survey_at: AtomicU64::new(0),
            has_resident_memory,
            ages: BrokerAges::default(),
        }))
    }

    pub fn share(&self) -> CacheShare {
        CacheShare {
            budget: self.clone(),
            own_bytes: 0,
            block_bytes: Default::default(),
            ages: self.0.ages.join(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.0.size_bytes
    }

    pub fn held_bytes(&self) -> usize {
        self.0.held_bytes.load(Relaxed)
    }

    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes.load(Relaxed)
    }

    /// Makes the shards evict down to `bytes`, or lets them grow again, up to the budget's size.
    pub fn set_limit(&self, bytes: usize) {
        let limit_bytes = bytes.min(self.0.size_bytes);
        let before_bytes = self.0.limit_bytes.swap(limit_bytes, Relaxed);
        if limit_bytes < before_bytes.min(self.held_bytes()) {
            self.0.ages.wake_all();
        }
    }

    pub(super) fn now(&self) -> u64 {
        self.0.added_bytes.load(Relaxed)
    }

    pub(super) fn block_bytes(&self, kind: Kind) -> usize {
        self.0.block_bytes[kind as usize].load(Relaxed)
    }

    /// The number of shards that share the room for prefetched blocks.
    pub(super) fn loading_count(&self) -> usize {
        self.0.ages.loading_count().max(1)
    }

    /// The entries that the broker evicts next, and the time up to which they are due.
    pub(super) fn due(&self) -> (Candidates, u64) {
        let candidates = Candidates::among(self.held_bytes(), |kind| self.block_bytes(kind));
        let width_bytes = self.excess_bytes() + self.limit_bytes() / DUE_PART;
        let oldest = self.0.ages.oldest(candidates);
        (candidates, oldest + width_bytes as u64)
    }

    /// Whether the cache has taken so many bytes since the last survey that an append may make another.
    pub(super) fn is_survey_outdated(&self) -> bool {
        self.now() >= self.0.next_survey_at.load(Relaxed)
    }

    pub(super) fn survey(&self) {
        let (now, interval_bytes) = (self.now(), self.reserve_bytes() / SURVEYS_PER_RESERVE);
        (self.0.next_survey_at).store(now + interval_bytes as u64, Relaxed);
        // Between two loads of a shard, the other shards' readers may fill all the room to prefetch.
        let recent_bytes = self.limit_bytes() as u64;
        self.0.ages.survey(now, now.saturating_sub(recent_bytes));
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        let limit_bytes = self.limit_bytes();
        let overdraft_bytes = (limit_bytes / OVERDRAFT_PART).min(OVERDRAFT_BYTES_MAX);
        self.held_bytes().saturating_sub(limit_bytes) > overdraft_bytes
    }

    fn reserve_bytes(&self) -> usize {
        if self.0.shard_count == 1 {
            return 0;
        }
        (self.limit_bytes() / RESERVE_PART).min(RESERVE_BYTES_MAX)
    }

    fn excess_bytes(&self) -> usize {
        (self.held_bytes() + self.reserve_bytes()).saturating_sub(self.limit_bytes())
    }
}

impl CacheShare {
    pub fn own_bytes(&self) -> usize {
        self.own_bytes
    }

    /// An equal share of the limit. A shard may hold any part of the limit.
    pub fn fair_bytes(&self) -> usize {
        self.budget.limit_bytes() / self.budget.0.shard_count
    }

    /// The cache size that this shard can reach without resident memory.
    pub fn capacity_bytes(&self) -> usize {
        let assured_bytes = self.budget.limit_bytes().min(UNCONDITIONAL_BYTES_PER_SHARD);
        self.own_bytes.max(assured_bytes)
    }

    pub(super) fn budget(&self) -> &CacheBudget {
        &self.budget
    }

    pub(super) fn ages(&self) -> &ShardAges {
        &self.ages
    }

    /// Whether the shard may grow by `bytes` without resident memory. In a full cache it grows into memory that other shards free.
    pub(super) fn grows_unconditionally(&self, bytes: usize) -> bool {
        let budget = &self.budget;
        self.own_bytes < UNCONDITIONAL_BYTES_PER_SHARD
            || budget.held_bytes() + bytes + budget.reserve_bytes() > budget.limit_bytes()
    }

    pub fn may_grow(&self) -> bool {
        self.grows_unconditionally(0) || (self.budget.0.has_resident_memory)()
    }

    pub fn add(&mut self, bytes: usize) {
        self.own_bytes += bytes;
        self.budget.0.held_bytes.fetch_add(bytes, Relaxed);
        self.budget.0.added_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub fn subtract(&mut self, bytes: usize) {
        self.own_bytes -= bytes;
        self.budget.0.held_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Records how many of the shard's bytes are blocks of this kind.
    pub(super) fn set_block_bytes(&mut self, kind: Kind, bytes: usize) {
        let before_bytes = std::mem::replace(&mut self.block_bytes[kind as usize], bytes);
        if bytes != before_bytes {
            let total = &self.budget.0.block_bytes[kind as usize];
            total.fetch_add(bytes.wrapping_sub(before_bytes), Relaxed);
        }
    }

    /// Whether the broker's cache is full, so that this shard must evict its entries that are due.
    pub fn is_over(&self) -> bool {
        self.budget.excess_bytes() > 0
    }

    /// If half of the reserve is used, wakes a shard that has entries to evict. A smaller excess waits for the shards' ticks.
    pub fn recall_loans(&self) {
        if self.budget.excess_bytes() > self.budget.reserve_bytes() / 2 {
            let (candidates, used_at_max) = self.budget.due();
            self.budget.0.ages.wake_oldest(candidates, used_at_max);
        }
    }

    /// Completes when this shard may have to evict.
    pub fn next_excess(&self) -> Answer<()> {
        self.budget.0.ages.sleep(&self.ages)
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.budget.0.ages.leave(&self.ages);
        self.subtract(self.own_bytes);
        for kind in Kind::ALL {
            self.set_block_bytes(kind, 0);
        }
    }
}
