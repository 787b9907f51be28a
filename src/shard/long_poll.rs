//! A delayed fetch (long poll), shared between the core of its connection and the cores that own its partitions.
//!
//! ```text
//! connection's core                      owners' cores
//! LongPoll::new(missing) --AwaitData-->  each counts the bytes it has, and then every newly committed byte
//! Call completes        <----Wake------  sent only by the owner whose bytes complete the sum
//! ```
//! All owners decrement one shared counter. So the fetch is woken once, exactly when its partitions together have enough bytes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Weak};

use crate::call::ReplyTo;
use crate::countdown::Countdown;
use crate::session_watch::Watch;
use corelog_partition::fetch_waiters::WaitsForBytes;

/// The waiting fetch owns this value. The shards of its partitions hold weak references, so they forget a fetch that has completed.
#[derive(Debug)]
pub struct LongPoll {
    missing_bytes: AtomicU64,
    reply: Mutex<Option<ReplyTo<()>>>,
    /// Whether a produce request may delay the wake-up until its other shards have appended too.
    may_be_held: bool,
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
            reply: Mutex::new(Some(reply)),
            may_be_held: false,
        }
    }

    fn is_over(&self) -> bool {
        self.missing_bytes.load(Ordering::Relaxed) == 0
    }

    /// Counts `bytes` towards the poll. Returns true if they were the last missing bytes.
    fn count(&self, bytes: u64) -> bool {
        let before = self
            .missing_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |missing| {
                Some(missing.saturating_sub(bytes))
            })
            .expect("the update closure always returns Some");
        before > 0 && before <= bytes
    }
}

/// A long poll or a fetch session that waits for a partition to change.
#[derive(Clone, Debug)]
pub enum DataWaiter {
    Poll(Weak<LongPoll>),
    /// A consumer's watch on a partition. When the watch closes, it turns into a `Poll` for the
    /// consumer's waiting fetch.
    Watch(Weak<Watch>),
}

impl DataWaiter {
    /// Leaves the wake-up to the end of the request of `countdown`. Returns false if that is not
    /// possible.
    pub(crate) fn is_held_by(&self, countdown: &Countdown) -> bool {
        matches!(self, Self::Poll(poll)
            if poll.upgrade().is_some_and(|poll| poll.may_be_held) && countdown.hold(poll))
    }

    /// Ends the wait, and returns the reply address that wakes the fetch. `None` if no fetch is waiting.
    pub fn take_reply(&self) -> Option<ReplyTo<()>> {
        let poll = match self {
            Self::Poll(poll) => poll.upgrade()?,
            Self::Watch(watch) => watch.upgrade()?.close().upgrade()?,
        };
        poll.missing_bytes.store(0, Ordering::Relaxed);
        poll.reply
            .lock()
            .expect("no thread panics while holding the lock")
            .take()
    }
}

impl WaitsForBytes for DataWaiter {
    fn count(&mut self, bytes: u64) -> bool {
        if let Self::Watch(watch) = self
            && watch.upgrade().is_some_and(|watch| watch.on_grown(bytes))
        {
            return true;
        }
        self.note_change();
        matches!(self, Self::Poll(poll) if poll.upgrade().is_some_and(|poll| poll.count(bytes)))
    }

    fn is_over(&self) -> bool {
        match self {
            Self::Poll(poll) => poll.upgrade().is_none_or(|poll| poll.is_over()),
            Self::Watch(watch) => watch.strong_count() == 0,
        }
    }

    fn note_change(&mut self) {
        if let Self::Watch(watch) = self {
            let poll = watch.upgrade().map(|watch| watch.close());
            *self = Self::Poll(poll.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn only_the_shard_that_counts_the_last_missing_bytes_wakes_the_fetch() {
        let (reply, answer) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(100, reply));
        let mut owners = [(); 2].map(|()| DataWaiter::Poll(Arc::downgrade(&poll)));
        assert!(!owners[0].count(60));
        assert!(owners[1].count(60));
        assert!(!owners[0].count(60) && owners[0].is_over());
        assert_eq!(owners[1].take_reply().unwrap().fill(()), None);
        assert!(owners[0].take_reply().is_none());
        assert_eq!(answer.wait(), Ok(()));
    }

    #[test]
    fn a_poll_is_over_once_its_fetch_stops_waiting() {
        let poll = Arc::new(LongPoll::new(100, ReplyTo::outside().0));
        let mut owner = DataWaiter::Poll(Arc::downgrade(&poll));
        drop(poll);
        assert!(owner.is_over() && !owner.count(1_000));
        assert!(owner.take_reply().is_none());
    }
}
