//! Limits the paced catch-up writes that all shards together have in flight on one disk, so that the writes of clients meet a short queue.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_io::answer::{AnswerSender, answer};

pub const CATCH_UP_WRITES_PER_DISK_MAX: usize = 4;

/// Clones refer to the same slots.
#[derive(Clone, Debug, Default)]
pub struct CatchUpSlots(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    taken_count: usize,
    /// Oldest first. Each shard has at most `CATCH_UP_WRITES_PER_SHARD_MAX` waiters.
    waiting: VecDeque<AnswerSender<CatchUpSlot>>,
}

/// Allows one write, until it is dropped.
#[derive(Debug)]
pub struct CatchUpSlot(CatchUpSlots);

impl CatchUpSlots {
    pub async fn take(&self) -> CatchUpSlot {
        let granted = {
            let mut state = self.lock();
            if state.taken_count < CATCH_UP_WRITES_PER_DISK_MAX {
                state.taken_count += 1;
                return CatchUpSlot(self.clone());
            }
            let (sender, granted) = answer();
            state.waiting.push_back(sender);
            granted
        };
        granted.await.expect("every waiter gets a slot")
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for CatchUpSlot {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        let Some(waiter) = state.waiting.pop_front() else {
            state.taken_count -= 1;
            return;
        };
        // Unlock first: if the waiter is gone, sending drops the slot, and that takes the lock.
        drop(state);
        waiter.send(Self(self.0.clone()));
    }
}
