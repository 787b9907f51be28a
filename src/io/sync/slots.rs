//! A FIFO semaphore that limits how many operations of one kind a shard has in flight. It limits the validations and timestamp lookups that
//! hold a decompression window, and the catch-up writes that yield to other writes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::oneshot::{OneshotSender, oneshot};

/// The permits of one executor. Tasks get them in FIFO order.
#[derive(Clone)]
pub struct Slots(Rc<Shared>);

struct Shared {
    free_count: Cell<usize>,
    waiters: RefCell<VecDeque<OneshotSender<Slot>>>,
}

/// A permit of the semaphore. Dropping it frees the slot.
pub struct Slot(Slots);

impl Slots {
    pub fn new(count: usize) -> Self {
        Self(Rc::new(Shared {
            free_count: Cell::new(count),
            waiters: RefCell::default(),
        }))
    }

    /// Takes a slot without waiting, if one is free.
    pub fn try_take(&self) -> Option<Slot> {
        let left_count = self.0.free_count.get().checked_sub(1)?;
        self.0.free_count.set(left_count);
        Some(Slot(self.clone()))
    }

    /// Waits for a free slot.
    pub async fn take(&self) -> Slot {
        if let Some(slot) = self.try_take() {
            return slot;
        }
        let (sender, slot) = oneshot();
        self.0.waiters.borrow_mut().push_back(sender);
        slot.await
            .expect("a waiter stays in the queue until it is given a slot")
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let slots = &self.0.0;
        loop {
            let next = slots.waiters.borrow_mut().pop_front();
            match next {
                Some(waiter) if waiter.is_abandoned() => {}
                Some(waiter) => return waiter.send(Slot(self.0.clone())),
                None => return slots.free_count.set(slots.free_count.get() + 1),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn a_freed_slot_goes_to_the_oldest_waiter() {
        block_on(async {
            let slots = Slots::new(2);
            let mut taken: Vec<_> = std::iter::from_fn(|| slots.try_take()).collect();
            assert_eq!(taken.len(), 2);
            let mut first = pin!(slots.take());
            let mut second = pin!(slots.take());
            assert!(poll_once(&mut first).await.is_none());
            assert!(poll_once(&mut second).await.is_none());
            taken.pop();
            assert!(slots.try_take().is_none(), "it is promised");
            assert!(poll_once(&mut second).await.is_none());
            let held = poll_once(&mut first).await.unwrap();
            drop(held);
            assert!(poll_once(&mut second).await.is_some());
            assert!(slots.try_take().is_some());
        });
    }

    #[test]
    fn a_waiter_that_went_away_keeps_no_slot() {
        block_on(async {
            let slots = Slots::new(2);
            let taken: Vec<_> = std::iter::from_fn(|| slots.try_take()).collect();
            {
                let mut gone = pin!(slots.take());
                assert!(poll_once(&mut gone).await.is_none());
            }
            drop(taken);
            let free_again = std::iter::from_fn(|| slots.try_take()).take(100);
            assert_eq!(free_again.collect::<Vec<_>>().len(), 2);
        });
    }
}
