//! The replies that one request still awaits from several shards. Only the last reply wakes the
//! caller.
//!
//! A produce request also collects here the fetches that its appends complete. A consumer of many
//! partitions then gets all of the request's records in one response, instead of one response for
//! each shard.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use crate::call::{Call, ReplyTo};
use crate::long_poll::LongPoll;

/// A fetch is not held again if it is among this many of the last ones. That bounds the search.
const COMPARED_POLLS_MAX: usize = 8;

#[derive(Debug)]
pub struct Countdown {
    missing_count: AtomicUsize,
    reply: Mutex<Option<ReplyTo<()>>>,
    /// `None` while fetches are not held. It has at most one entry for each partition of the
    /// request and fetch that waits for that partition.
    held: Mutex<Option<Vec<Weak<LongPoll>>>>,
}

/// Calls that share a countdown.
pub struct Joined {
    pub countdown: Arc<Countdown>,
    /// Completes when all calls have their replies. Await it before any of them.
    pub all: Call<()>,
}

pub fn join<'a, T: 'a>(calls: impl Iterator<Item = &'a Call<T>> + Clone) -> Option<Joined> {
    let (reply, all) = calls.clone().nth(1)?.open_another();
    // The count starts at 1, so that it cannot reach 0 before all calls have joined.
    let countdown = Arc::new(Countdown {
        missing_count: AtomicUsize::new(1),
        reply: Mutex::new(Some(reply)),
        held: Mutex::new(None),
    });
    calls.for_each(|call| call.join(&countdown));
    if let Some(reply) = countdown.on_reply() {
        reply.fill(());
    }
    Some(Joined { countdown, all })
}

impl Countdown {
    pub(crate) fn expect_reply(&self) {
        self.missing_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the caller's reply address after the last reply.
    pub(crate) fn on_reply(&self) -> Option<ReplyTo<()>> {
        let is_last = self.missing_count.fetch_sub(1, Ordering::AcqRel) == 1;
        is_last.then(|| lock(&self.reply).take()).flatten()
    }

    /// From now on, fetches are held. The caller must call `Router::release_fetches`.
    pub fn hold_fetches(&self) {
        *lock(&self.held) = Some(Vec::new());
    }

    /// Returns false if fetches are not held, so that the caller must wake `poll`.
    pub(crate) fn hold(&self, poll: &Weak<LongPoll>) -> bool {
        let mut held = lock(&self.held);
        let Some(held) = &mut *held else {
            return false;
        };
        let mut recent = held.iter().rev().take(COMPARED_POLLS_MAX);
        if !recent.any(|other| other.ptr_eq(poll)) {
            held.push(poll.clone());
        }
        true
    }

    /// Returns the reply addresses that wake the held fetches, and holds no further ones.
    pub(crate) fn take_held(&self) -> impl Iterator<Item = ReplyTo<()>> {
        let held = lock(&self.held).take();
        let polls = held.into_iter().flatten();
        polls.filter_map(|poll| poll.upgrade()?.take_reply())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .expect("no thread panics while holding the lock")
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;
    use crate::call::CallTable;
    use corelog_base::model::ShardId;

    #[test]
    fn only_the_last_reply_wakes_the_caller() {
        let table = CallTable::default();
        let (mut replies, calls): (Vec<_>, Vec<_>) = (0..4).map(|_| table.open(ShardId(3))).unzip();
        assert!(replies.remove(0).fill(0).is_some(), "it has not joined");
        let mut joined = join(calls.iter()).unwrap();
        let last = replies.pop().unwrap();
        for (value, reply) in (1..).zip(replies) {
            assert_eq!(reply.fill(value), None);
            assert_eq!(block_on(poll_once(&mut joined.all)), None);
        }
        assert_eq!(last.fill(3).unwrap().0, ShardId(3));
        block_on(joined.all);
        assert_eq!(
            Vec::from_iter(calls.into_iter().map(block_on)),
            [0, 1, 2, 3]
        );
    }

    #[test]
    fn calls_that_already_have_their_replies_join_without_waiting() {
        let table = CallTable::default();
        let calls = [1, 2].map(|value| {
            let (reply, call) = table.open(ShardId(0));
            reply.fill(value);
            call
        });
        assert!(join(calls[..1].iter()).is_none());
        let joined = join(calls.iter()).unwrap();
        assert_eq!(block_on(poll_once(joined.all)), Some(()));
    }
}
