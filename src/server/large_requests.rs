//! The memory that all shards share for requests that are larger than one shard's.
//!
//! A frame borrows only what its buffer takes, so a client that pauses keeps from others no more than
//! it has filled. A loan grows only while the pool could lend the frame's whole size. The frame that
//! grew last can therefore always finish, and partial frames never deadlock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_io::answer::{Answer, AnswerSender, answer};

/// How many frames may begin while an earlier one waits. Later ones wait too, so that smaller frames
/// cannot starve a large one.
const OVERTAKES_MAX: usize = 64;

/// Clones share the same pool.
#[derive(Clone, Default)]
pub(crate) struct LargeRequests(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    lent_bytes: usize,
    loan_count: u64,
    /// By the number of the loan. Each connection has at most one entry.
    waiting: BTreeMap<u64, Waiter>,
}

#[derive(Default)]
struct Waiter {
    overtaken_count: usize,
    wake: Option<AnswerSender<()>>,
}

/// One frame's part of the pool, until it is dropped.
pub(crate) struct Loan {
    pool: LargeRequests,
    number: u64,
    bytes: usize,
    /// What the loan may grow to.
    frame_bytes: usize,
    pool_bytes: usize,
}

impl LargeRequests {
    /// An empty loan for a frame of `frame_bytes`, if the pool has `pool_bytes`.
    pub fn loan(&self, frame_bytes: usize, pool_bytes: usize) -> Loan {
        let mut state = self.lock();
        state.loan_count += 1;
        Loan {
            pool: self.clone(),
            number: state.loan_count,
            bytes: 0,
            frame_bytes: frame_bytes.min(pool_bytes),
            pool_bytes,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn wake_all(&mut self) {
        let senders = self
            .waiting
            .values_mut()
            .filter_map(|waiter| waiter.wake.take());
        senders.for_each(|sender| sender.send(()));
    }
}

impl Loan {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub async fn grow_to(&mut self, bytes: usize) {
        let bytes = bytes.min(self.frame_bytes);
        while bytes > self.bytes
            && let Err(changed) = self.try_grow_to(bytes)
        {
            _ = changed.await;
        }
    }

    /// The error completes when another attempt may succeed.
    fn try_grow_to(&mut self, bytes: usize) -> Result<(), Answer<()>> {
        let state = &mut *self.pool.lock();
        let of_others = state.lent_bytes - self.bytes;
        let earlier = state.waiting.range_mut(..self.number).next();
        let overtaken = earlier
            .map(|(_, waiter)| waiter)
            .filter(|_| self.bytes == 0);
        let must_yield = overtaken
            .as_ref()
            .is_some_and(|waiter| waiter.overtaken_count >= OVERTAKES_MAX);
        if must_yield || of_others + self.frame_bytes > self.pool_bytes {
            let (sender, changed) = answer();
            state.waiting.entry(self.number).or_default().wake = Some(sender);
            return Err(changed);
        }
        if let Some(waiter) = overtaken {
            waiter.overtaken_count += 1;
        }
        (state.lent_bytes, self.bytes) = (of_others + bytes, bytes);
        if state.waiting.remove(&self.number).is_some() {
            state.wake_all();
        }
        Ok(())
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let mut state = self.pool.lock();
        state.lent_bytes -= self.bytes;
        state.waiting.remove(&self.number);
        state.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paused_frames_keep_only_their_buffers_from_other_frames() {
        let pool = LargeRequests::default();
        let [mut one, mut other, mut third] = [60, 60, 25].map(|bytes| pool.loan(bytes, 100));
        assert!(one.try_grow_to(1).is_ok() && other.try_grow_to(1).is_ok());
        assert!(third.try_grow_to(25).is_ok());
    }

    #[test]
    fn of_frames_that_do_not_fit_together_one_can_always_finish() {
        let pool = LargeRequests::default();
        let [mut one, mut other] = [60, 60].map(|bytes| pool.loan(bytes, 100));
        assert!(one.try_grow_to(30).is_ok() && other.try_grow_to(45).is_ok());
        let changed = one.try_grow_to(45).unwrap_err();
        assert!(other.try_grow_to(60).is_ok() && !changed.is_ready());
        drop(other);
        assert!(changed.is_ready() && one.try_grow_to(60).is_ok());
    }

    #[test]
    fn smaller_frames_overtake_a_waiting_one_only_a_limited_number_of_times() {
        let pool = LargeRequests::default();
        let [mut holding, mut large] = [20, 90].map(|bytes| pool.loan(bytes, 100));
        assert!(holding.try_grow_to(15).is_ok() && large.try_grow_to(1).is_err());
        let passed = (0..1_000).filter(|_| pool.loan(20, 100).try_grow_to(20).is_ok());
        assert_eq!(passed.count(), OVERTAKES_MAX);
        assert!(holding.try_grow_to(20).is_ok());
        drop(holding);
        assert!(large.try_grow_to(1).is_ok() && pool.loan(20, 100).try_grow_to(20).is_ok());
    }
}
