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

use crate::partition::fetch_waiters::WaitsForBytes;
use crate::shard::call::ReplyTo;

/// Held by the fetch as long as it waits; owners hold it weakly, so that one that ended is forgotten.
#[derive(Debug)]
pub struct LongPoll {
    missing_bytes: AtomicU64,
    reply: Mutex<Option<ReplyTo<()>>>,
}

impl LongPoll {
    /// `reply` is answered once `missing_bytes` have been counted. Panics at 0: there is nothing to wait for.
    pub fn new(missing_bytes: u64, reply: ReplyTo<()>) -> Self {
        assert!(missing_bytes > 0, "a long poll waits for at least one byte");
        Self {
            missing_bytes: AtomicU64::new(missing_bytes),
            reply: Mutex::new(Some(reply)),
        }
    }

    fn is_over(&self) -> bool {
        self.missing_bytes.load(Ordering::Relaxed) == 0
    }

    /// Says whether these were the last bytes that it lacked.
    fn count(&self, bytes: u64) -> bool {
        let before = self
            .missing_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |missing| {
                Some(missing.saturating_sub(bytes))
            })
            .expect("the update closure always returns Some");
        before > 0 && before <= bytes
    }
}

/// A long poll as an owner of one of its partitions holds it.
#[derive(Clone, Debug)]
pub struct DataWaiter(Weak<LongPoll>);

impl DataWaiter {
    pub fn of(poll: Weak<LongPoll>) -> Self {
        Self(poll)
    }

    /// What to answer so that the fetch goes on; `None` if it does already.
    pub fn take_reply(&self) -> Option<ReplyTo<()>> {
        let poll = self.0.upgrade()?;
        poll.missing_bytes.store(0, Ordering::Relaxed);
        poll.reply
            .lock()
            .expect("no thread panics while holding the lock")
            .take()
    }
}

impl WaitsForBytes for DataWaiter {
    fn count(&self, bytes: u64) -> bool {
        self.0.upgrade().is_some_and(|poll| poll.count(bytes))
    }

    fn is_over(&self) -> bool {
        self.0.upgrade().is_none_or(|poll| poll.is_over())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn the_owner_whose_bytes_complete_the_sum_tells_and_no_other() {
        let (reply, answer) = ReplyTo::outside();
        let poll = Arc::new(LongPoll::new(100, reply));
        let owners = [(); 2].map(|()| DataWaiter(Arc::downgrade(&poll)));
        assert!(!owners[0].count(60));
        assert!(owners[1].count(60));
        assert!(!owners[0].count(60) && owners[0].is_over());
        assert_eq!(owners[1].take_reply().unwrap().fill(()), None);
        assert!(owners[0].take_reply().is_none());
        assert_eq!(answer.wait(), Ok(()));
    }

    #[test]
    fn a_poll_that_nobody_waits_for_is_over() {
        let poll = Arc::new(LongPoll::new(100, ReplyTo::outside().0));
        let owner = DataWaiter(Arc::downgrade(&poll));
        drop(poll);
        assert!(owner.is_over() && !owner.count(1_000));
        assert!(owner.take_reply().is_none());
    }
}
