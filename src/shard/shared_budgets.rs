//! The memory budgets that all shards draw from, so that one job can use what idle shards leave free.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::share_sessions::ShareSessions;
use crate::tiering::upload_pace::UploadPace;
use corelog_io::answer::{AnswerSender, answer};
use corelog_io::clock::Monotonic;
use corelog_tiering::Store;

/// Each broker has one set of these budgets. Clones refer to the same set.
#[derive(Clone, Default)]
pub struct SharedBudgets {
    pub(crate) cleaner_keys: Pool,
    /// Locks on the larger decompression memory that all shards share: this one for compactions, the next for batch validations and offset lookups.
    pub(crate) large_compaction: Pool,
    pub(crate) large_decompression: Pool,
    pub(crate) groups: Total,
    pub(crate) transactions: Total,
    pub(crate) aborted_indexes: Total,
    pub(crate) idempotent_producers: Total,
    pub(crate) transactional_producers: Total,
    pub(crate) active_indexes: Total,
    pub(crate) downloads: Total,
    /// The replication windows that followers' connections have borrowed, and would like to borrow.
    pub(crate) window_loans: Total,
    pub(crate) wanted_window_loans: Total,
    /// For each log directory, by its position: the time until which scrubbing has used up its share of the disk.
    pub(crate) scrubbed_until: Arc<Mutex<BTreeMap<usize, Monotonic>>>,
    /// For each log directory: a token whose clones count the running passes of scrubbing.
    pub(crate) scrub_passes: Arc<Mutex<BTreeMap<usize, Arc<()>>>>,
    pub(crate) upload_pace: Arc<Mutex<UploadPace>>,
    share_sessions: ShareSessions,
    /// The object store of tiered storage, with its queues and its upload memory.
    pub(crate) store: Option<Store>,
}

impl SharedBudgets {
    pub fn with_store(store: Option<Store>) -> Self {
        Self {
            store,
            ..Self::default()
        }
    }

    pub fn share_sessions(&self) -> &ShareSessions {
        &self.share_sessions
    }

    /// The memory of all groups on this broker.
    pub fn group_bytes(&self) -> usize {
        self.groups.bytes()
    }

    /// The memory of all transactional ids on this broker.
    pub fn transaction_bytes(&self) -> usize {
        self.transactions.bytes()
    }
}

/// What one busy shard may use of a budget of which each shard has `share_bytes`: half of all shares, as on a broker with two shards.
pub fn lendable_bytes(share_bytes: usize, shard_count: usize) -> usize {
    (share_bytes.saturating_mul(shard_count) / 2).max(share_bytes)
}

/// The memory that several owners use together. Owners on different shards may exceed a limit on it by one request each.
#[derive(Clone, Default)]
pub(crate) struct Total(Arc<Sums>);

#[derive(Default)]
struct Sums {
    bytes: AtomicUsize,
    owner_count: AtomicUsize,
}

/// One owner's part of a [`Total`], until it is dropped.
pub(crate) struct Usage {
    total: Total,
    bytes: Cell<usize>,
}

impl Total {
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    pub fn usage(&self) -> Usage {
        self.0.owner_count.fetch_add(1, Ordering::Relaxed);
        Usage {
            total: self.clone(),
            bytes: Cell::new(0),
        }
    }
}

impl Usage {
    pub fn set(&self, bytes: usize) {
        let change = bytes.wrapping_sub(self.bytes.replace(bytes));
        if change != 0 {
            self.total.0.bytes.fetch_add(change, Ordering::Relaxed);
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub fn of_others_bytes(&self) -> usize {
        self.total.bytes() - self.bytes.get()
    }

    /// This owner's limit, if each owner has `share_bytes`: its share, or what the others leave of the [`lendable_bytes`] if that is more. A
    /// borrower cannot always give memory back, so the other half stays free for the others' shares.
    pub fn limit_bytes(&self, share_bytes: usize) -> usize {
        let owner_count = self.total.0.owner_count.load(Ordering::Relaxed);
        lendable_bytes(share_bytes, owner_count)
            .saturating_sub(self.of_others_bytes())
            .max(share_bytes)
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        self.set(0);
        self.total.0.owner_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Memory that jobs reserve in FIFO order. A job waits until its reservation fits. Each shard has only a few such jobs.
#[derive(Clone, Default)]
pub struct Pool(Arc<Mutex<PoolState>>);

#[derive(Default)]
struct PoolState {
    reserved_bytes: usize,
    waiting: VecDeque<Waiter>,
}

struct Waiter {
    bytes: usize,
    limit_bytes: usize,
    sender: AnswerSender<Reservation>,
}

/// Part of a [`Pool`], until it is dropped.
pub struct Reservation {
    pool: Pool,
    bytes: usize,
}

impl Pool {
    /// Waits until `bytes` are free. The caller passes the pool's size, `limit_bytes`, because a dynamic config can change it.
    pub async fn reserve(&self, bytes: usize, limit_bytes: usize) -> Reservation {
        assert!(bytes <= limit_bytes, "a reservation fits its pool");
        let (sender, granted) = answer();
        self.lock().waiting.push_back(Waiter {
            bytes,
            limit_bytes,
            sender,
        });
        self.grant();
        granted.await.expect("a pool answers every waiter")
    }

    pub async fn reserve_all(&self) -> Reservation {
        self.reserve(1, 1).await
    }

    fn grant(&self) {
        loop {
            let mut state = self.lock();
            let reserved_bytes = state.reserved_bytes;
            let fits = |waiter: &Waiter| reserved_bytes + waiter.bytes <= waiter.limit_bytes;
            if !state.waiting.front().is_some_and(fits) {
                return;
            }
            let Waiter { bytes, sender, .. } = state.waiting.pop_front().expect("it has a front");
            state.reserved_bytes += bytes;
            // Unlock first: if the waiter is gone, sending drops the reservation, and that takes the lock.
            drop(state);
            let pool = self.clone();
            sender.send(Reservation { pool, bytes });
        }
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.pool.lock().reserved_bytes -= self.bytes;
        self.pool.grant();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn reservations_stay_within_the_pool_and_a_large_one_is_not_overtaken() {
        block_on(async {
            let pool = Pool::default();
            let first = [pool.reserve(40, 100).await, pool.reserve(40, 100).await];
            let mut cancelled = Box::pin(pool.reserve(50, 100));
            let (mut large, mut small) = (pin!(pool.reserve(100, 100)), pin!(pool.reserve(5, 100)));
            assert!(poll_once(&mut cancelled).await.is_none());
            assert!(poll_once(&mut large).await.is_none());
            assert!(poll_once(&mut small).await.is_none());
            drop((cancelled, first));
            let large = poll_once(&mut large).await.unwrap();
            assert!(poll_once(&mut small).await.is_none());
            drop(large);
            assert!(poll_once(&mut small).await.is_some());
        });
    }

    #[test]
    fn one_owner_may_use_half_of_all_shares_and_the_others_keep_theirs() {
        for owner_count in [2, 15, 63] {
            let (total, share_bytes) = (Total::default(), 1_890 / owner_count);
            let owners: Vec<_> = (0..owner_count).map(|_| total.usage()).collect();
            assert_eq!(owners[0].limit_bytes(share_bytes), 945);
            owners[0].set(945);
            assert_eq!(owners[0].limit_bytes(share_bytes), 945);
            assert_eq!(owners[1].limit_bytes(share_bytes), share_bytes);
        }
    }

    #[test]
    fn a_total_follows_its_owners_up_and_down_and_forgets_a_dropped_one() {
        let total = Total::default();
        let (one, other) = (total.usage(), total.usage());
        one.set(70);
        other.set(20);
        one.set(30);
        assert_eq!((total.bytes(), other.of_others_bytes()), (50, 30));
        drop(one);
        assert_eq!((total.bytes(), other.of_others_bytes()), (20, 0));
    }
}
