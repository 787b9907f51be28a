//! The memory budget of the cache, shared by all shards. A busy shard may use the part that the other shards leave unused.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_io::answer::{Answer, AnswerSender, answer};

/// Up to this size, a shard's cache grows even if that causes page faults. This leaves room to prefetch for many partitions.
const UNCONDITIONAL_BYTES_PER_SHARD: usize = 256 * 1024 * 1024;

/// When the total cache size exceeds the limit by `1 / SLACK_PART`, the shards above their fair share are woken at once to evict entries. A
/// smaller excess waits for their next periodic tick.
const SLACK_PART: usize = 64;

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
    has_resident_memory: fn() -> bool,
    /// The shards that wait to be woken for eviction, with at most one entry per shard.
    sleepers: Mutex<Vec<AnswerSender<()>>>,
}

/// One shard's share of the budget.
#[derive(Debug)]
pub struct CacheShare {
    budget: CacheBudget,
    own_bytes: usize,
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
            has_resident_memory,
            sleepers: Mutex::default(),
        }))
    }

    pub fn share(&self) -> CacheShare {
        CacheShare {
            budget: self.clone(),
            own_bytes: 0,
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.0.size_bytes
    }

    pub fn held_bytes(&self) -> usize {
        self.0.held_bytes.load(Ordering::Relaxed)
    }

    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes.load(Ordering::Relaxed)
    }

    /// Makes the shards evict down to `bytes`, or lets them grow again, up to the budget's size.
    pub fn set_limit(&self, bytes: usize) {
        let limit_bytes = bytes.min(self.0.size_bytes);
        self.0.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        if self.held_bytes() > limit_bytes {
            let sleepers = self.0.sleepers.lock();
            wake(sleepers.unwrap_or_else(PoisonError::into_inner));
        }
    }
}

fn wake(mut sleepers: MutexGuard<'_, Vec<AnswerSender<()>>>) {
    let woken = std::mem::take(&mut *sleepers);
    drop(sleepers);
    woken.into_iter().for_each(|sleeper| sleeper.send(()));
}

impl CacheShare {
    pub fn own_bytes(&self) -> usize {
        self.own_bytes
    }

    /// The cache memory that this shard may keep when all shards are busy: an equal share of the limit.
    pub fn fair_bytes(&self) -> usize {
        self.budget.limit_bytes() / self.budget.0.shard_count
    }

    /// The cache size that this shard can count on: the memory that it holds now, or the memory that it can always take, whichever is more.
    pub fn capacity_bytes(&self) -> usize {
        let assured_bytes = self.fair_bytes().min(UNCONDITIONAL_BYTES_PER_SHARD);
        self.own_bytes.max(assured_bytes)
    }

    pub(super) fn grows_unconditionally(&self) -> bool {
        self.own_bytes < UNCONDITIONAL_BYTES_PER_SHARD
    }

    pub fn may_grow(&self) -> bool {
        self.grows_unconditionally() || (self.budget.0.has_resident_memory)()
    }

    pub fn add(&mut self, bytes: usize) {
        self.own_bytes += bytes;
        self.budget.0.held_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn subtract(&mut self, bytes: usize) {
        self.own_bytes -= bytes;
        self.budget.0.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether this shard must evict: the total is above the limit, and the shard has more than its fair share.
    pub fn is_over(&self) -> bool {
        self.own_bytes > self.fair_bytes() && self.budget.held_bytes() > self.budget.limit_bytes()
    }

    /// If the total cache size is well above the limit, wakes the shards, so that those above their fair share evict entries. This runs for each
    /// cached block, so it never waits for the lock: the next block tries again.
    pub fn recall_loans(&self) {
        let limit_bytes = self.budget.limit_bytes();
        if self.budget.held_bytes() > limit_bytes + limit_bytes / SLACK_PART
            && let Ok(sleepers) = self.budget.0.sleepers.try_lock()
        {
            wake(sleepers);
        }
    }

    /// Completes when this shard may have to evict.
    pub fn next_excess(&self) -> Answer<()> {
        let (sender, woken) = answer();
        let sleepers = self.budget.0.sleepers.lock();
        sleepers
            .unwrap_or_else(PoisonError::into_inner)
            .push(sender);
        woken
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.subtract(self.own_bytes);
    }
}
