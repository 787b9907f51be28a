//! A delayed fetch (long poll), shared between the core of its connection and the cores that own its partitions.
//!
//! ```text
//! connection's core                      owners' cores
//! LongPoll::new(missing) --AwaitData-->  each counts the bytes it has, and then every newly committed byte
//! Call completes        <----Wake------  sent only by the owner whose bytes complete the sum
//! ```
//! All owners decrement one shared counter. So the fetch is woken once, exactly when its partitions together have enough bytes.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::call::ReplyTo;

/// The waiting fetch owns this value. The shards of its partitions hold weak references, so they forget a fetch that has completed.
#[derive(Debug)]
pub struct LongPoll {
    missing_bytes: AtomicU64,
    /// For a share fetch: how many more available records would fill its response.
    missing_records: AtomicU64,
    reply: Mutex<Option<ReplyTo<()>>>,
    /// Whether a produce request may delay the wake-up until its other shards have appended too.
    pub(crate) may_be_held: bool,
}

/// A long poll that gains from waiting for the rest of a produce request. See `countdown`.
pub fn of_several_partitions(poll: LongPoll) -> LongPoll {
    LongPoll {
        may_be_held: true,
        ..poll
    }
}

impl LongPoll {
    /// Creates a long poll that answers `reply` once its partitions have `missing_bytes` available. Panics if `missing_bytes` is 0.
    pub fn new(missing_bytes: u64, reply: ReplyTo<()>) -> Self {
        assert!(missing_bytes > 0, "a long poll waits for at least one byte");
        Self {
            missing_bytes: AtomicU64::new(missing_bytes),
            missing_records: AtomicU64::new(u64::MAX),
            reply: Mutex::new(Some(reply)),
            may_be_held: false,
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.missing_bytes.load(Ordering::Relaxed) == 0
    }

    /// Lets a backlog of `count` records end the poll too, whatever their size.
    pub fn or_records(mut self, count: u64) -> Self {
        *self.missing_records.get_mut() = count;
        self
    }

    /// Counts `bytes` towards the poll. Returns true if they were the last missing bytes.
    pub(crate) fn count(&self, bytes: u64) -> bool {
        completes(&self.missing_bytes, bytes)
    }

    /// Counts a partition's backlog. Returns true if it has the last missing records.
    pub(crate) fn count_records(&self, count: u64) -> bool {
        completes(&self.missing_records, count)
    }

    /// Ends the wait, and returns the reply address that wakes the fetch, unless it is taken already.
    pub(crate) fn take_reply(&self) -> Option<ReplyTo<()>> {
        self.missing_bytes.store(0, Ordering::Relaxed);
        self.reply
            .lock()
            .expect("no thread panics while holding the lock")
            .take()
    }
}

fn completes(missing: &AtomicU64, found: u64) -> bool {
    let before = missing
        .try_update(Ordering::Relaxed, Ordering::Relaxed, |missing| {
            Some(missing.saturating_sub(found))
        })
        .expect("the update closure always returns Some");
    before > 0 && before <= found
}
