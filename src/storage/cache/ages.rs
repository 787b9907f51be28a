//! Compares the ages of the cache entries of different shards.
//!
//! The clock is the number of bytes that all shards have added to the cache. Each shard publishes when its oldest entries were used. A survey
//! reads what all shards have published, and keeps the minimums. Appends compare their shard with that result, so they visit no other shard.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_io::answer::{Answer, AnswerSender, answer};

/// What a shard publishes for entries that it does not have.
const NEVER: u64 = u64::MAX;

/// How a block has been used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Passed,
    Reused,
    Ahead,
}

/// The entries of which the oldest is evicted next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Candidates {
    Blocks(Kind),
    All,
}

/// What one shard publishes. Only that shard writes it, so it has cache lines of its own.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct ShardAges {
    oldest: [AtomicU64; Candidates::EACH.len()],
    /// When the shard last loaded a block.
    loaded_at: AtomicU64,
}

/// The shards of a broker, and the results of the last survey.
#[derive(Debug, Default)]
pub(super) struct BrokerAges {
    shards: Mutex<Vec<Member>>,
    oldest: [AtomicU64; Candidates::EACH.len()],
    loading_count: AtomicUsize,
}

#[derive(Debug)]
struct Member {
    ages: Arc<ShardAges>,
    /// `None` from the time that the shard is woken until it runs.
    sleeper: Option<AnswerSender<()>>,
}

impl Kind {
    /// All kinds of blocks, in the order in which they are evicted.
    pub const ALL: [Self; 3] = [Self::Passed, Self::Reused, Self::Ahead];

    pub fn share_of(self, bytes: usize) -> usize {
        match self {
            Self::Passed => bytes / 16,
            Self::Reused | Self::Ahead => bytes / 4,
        }
    }
}

impl Candidates {
    pub const EACH: [Self; 4] = [
        Self::Blocks(Kind::Passed),
        Self::Blocks(Kind::Reused),
        Self::Blocks(Kind::Ahead),
        Self::All,
    ];

    /// The first kind of block that exceeds its share of `total_bytes`, or else all entries.
    pub fn among(total_bytes: usize, bytes_of: impl Fn(Kind) -> usize) -> Self {
        let exceeds_share = |kind: &Kind| bytes_of(*kind) > kind.share_of(total_bytes);
        let kind = Kind::ALL.into_iter().find(exceeds_share);
        kind.map_or(Self::All, Self::Blocks)
    }

    fn index(self) -> usize {
        match self {
            Self::Blocks(kind) => kind as usize,
            Self::All => Kind::ALL.len(),
        }
    }
}

impl ShardAges {
    pub fn set_oldest(&self, candidates: Candidates, used_at: Option<u64>) {
        self.oldest[candidates.index()].store(used_at.unwrap_or(NEVER), Relaxed);
    }

    pub fn set_loaded_at(&self, now: u64) {
        self.loaded_at.store(now, Relaxed);
    }

    fn oldest(&self, candidates: Candidates) -> u64 {
        self.oldest[candidates.index()].load(Relaxed)
    }
}

impl BrokerAges {
    pub fn join(&self) -> Arc<ShardAges> {
        let ages = Arc::new(ShardAges {
            oldest: Candidates::EACH.map(|_| AtomicU64::new(NEVER)),
            loaded_at: AtomicU64::new(NEVER),
        });
        self.lock().push(Member {
            ages: ages.clone(),
            sleeper: None,
        });
        ages
    }

    pub fn leave(&self, ages: &Arc<ShardAges>) {
        self.lock().retain(|shard| !Arc::ptr_eq(&shard.ages, ages));
    }

    /// When the broker's oldest candidate was used. The result of an outdated survey is too early, so it never causes a wrong eviction.
    pub fn oldest(&self, candidates: Candidates) -> u64 {
        self.oldest[candidates.index()].load(Relaxed)
    }

    /// The number of shards that have loaded a block recently.
    pub fn loading_count(&self) -> usize {
        self.loading_count.load(Relaxed)
    }

    /// Appends call this, so it does nothing if another thread has the lock.
    pub fn survey(&self, now: u64, recent_since: u64) {
        let Ok(shards) = self.shards.try_lock() else {
            return;
        };
        for candidates in Candidates::EACH {
            let oldest = shards.iter().map(|shard| shard.ages.oldest(candidates));
            self.oldest[candidates.index()].store(oldest.fold(now, u64::min), Relaxed);
        }
        let is_loading =
            |shard: &&Member| (recent_since..NEVER).contains(&shard.ages.loaded_at.load(Relaxed));
        let count = shards.iter().filter(is_loading).count();
        self.loading_count.store(count, Relaxed);
    }

    /// Of the shards that are not woken yet, wakes the one with the oldest candidate, unless that was used after `used_at_max`. Appends call
    /// this, so it does nothing if another thread has the lock.
    pub fn wake_oldest(&self, candidates: Candidates, used_at_max: u64) {
        let Ok(mut shards) = self.shards.try_lock() else {
            return;
        };
        let sleeper = shards
            .iter_mut()
            .filter(|shard| shard.sleeper.is_some() && shard.ages.oldest(candidates) <= used_at_max)
            .min_by_key(|shard| shard.ages.oldest(candidates))
            .and_then(|shard| shard.sleeper.take());
        drop(shards);
        if let Some(sleeper) = sleeper {
            sleeper.send(());
        }
    }

    pub fn wake_all(&self) {
        let take = |shard: &mut Member| shard.sleeper.take();
        let sleepers: Vec<_> = self.lock().iter_mut().filter_map(take).collect();
        sleepers.into_iter().for_each(|sleeper| sleeper.send(()));
    }

    /// Completes when the shard is woken.
    pub fn sleep(&self, ages: &Arc<ShardAges>) -> Answer<()> {
        let (sender, woken) = answer();
        let mut shards = self.lock();
        let own = shards.iter_mut().find(|one| Arc::ptr_eq(&one.ages, ages));
        own.expect("the shard has joined").sleeper = Some(sender);
        woken
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Member>> {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
