//! A FIFO semaphore for the tasks of one executor. The caller chooses what it counts, such as operations in flight or bytes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::oneshot::{OneshotSender, oneshot};

/// An async counting semaphore. Clones share the permits. At the limit, tasks wait in the order of their arrival.
#[derive(Clone)]
pub struct Semaphore(Rc<Shared>);

struct Shared {
    limit: Cell<usize>,
    /// With a soft limit: once this amount is free, a request of any size is granted. `None` if the limit is strict.
    needed_max: Option<usize>,
    used: Cell<usize>,
    /// The waiting tasks, each with the amount that it wants. Cancelled entries are removed before the queue grows, so it stays bounded.
    waiters: RefCell<VecDeque<(usize, OneshotSender<Permit>)>>,
}

/// An amount acquired from a `Semaphore`. Dropping the permit releases it.
pub struct Permit {
    semaphore: Semaphore,
    amount: usize,
}

impl Semaphore {
    pub fn new(limit: usize) -> Self {
        Self::build(limit, None)
    }

    /// Creates a semaphore that grants a request of any size once half of `limit` is free. So one large request can exceed the limit.
    pub fn with_soft_limit(limit: usize) -> Self {
        Self::build(limit, Some(limit / 2))
    }

    fn build(limit: usize, needed_max: Option<usize>) -> Self {
        Self(Rc::new(Shared {
            limit: Cell::new(limit),
            needed_max,
            used: Cell::new(0),
            waiters: RefCell::default(),
        }))
    }

    pub fn limit(&self) -> usize {
        self.0.limit.get()
    }

    /// Changes a soft limit to one that is at least the initial limit. Permits above a lower limit stay valid.
    pub fn set_limit(&self, limit: usize) {
        let fits = |needed_max| needed_max <= limit;
        assert!(self.0.needed_max.is_some_and(fits), "every waiter fits");
        self.0.limit.set(limit);
        self.admit_waiters();
    }

    pub fn used(&self) -> usize {
        self.0.used.get()
    }

    pub fn has_waiters(&self) -> bool {
        self.admit_waiters();
        !self.0.waiters.borrow().is_empty()
    }

    /// Acquires `amount` without waiting, if it is free. Also fails while other tasks wait, so that it cannot starve them.
    pub fn try_acquire(&self, amount: usize) -> Option<Permit> {
        (!self.has_waiters() && self.has_room(amount)).then(|| self.overdraw(amount))
    }

    /// Waits until `amount` is free, and acquires it. This can deadlock if the caller holds another permit of this semaphore while it waits.
    pub async fn acquire(&self, amount: usize) -> Permit {
        assert!(
            self.needed(amount) <= self.limit(),
            "a request fits the limit"
        );
        if let Some(permit) = self.try_acquire(amount) {
            return permit;
        }
        let (sender, permit) = oneshot();
        {
            let mut waiters = self.0.waiters.borrow_mut();
            if waiters.len() == waiters.capacity() {
                waiters.retain(|(_, waiter)| !waiter.is_abandoned());
            }
            waiters.push_back((amount, sender));
        }
        permit
            .await
            .expect("a waiter stays in the queue until it gets its permit")
    }

    /// Acquires `amount` immediately, ignoring the limit and the waiting tasks. This is for a caller that swaps a permit for permits of the
    /// sizes that it actually needs.
    pub fn overdraw(&self, amount: usize) -> Permit {
        self.0.used.update(|used| used + amount);
        Permit {
            semaphore: self.clone(),
            amount,
        }
    }

    fn needed(&self, amount: usize) -> usize {
        amount.min(self.0.needed_max.unwrap_or(amount))
    }

    fn has_room(&self, amount: usize) -> bool {
        self.used() + self.needed(amount) <= self.limit()
    }

    fn admit_waiters(&self) {
        loop {
            let mut waiters = self.0.waiters.borrow_mut();
            let is_due = |(amount, waiter): &(usize, OneshotSender<Permit>)| {
                waiter.is_abandoned() || self.has_room(*amount)
            };
            if !waiters.front().is_some_and(is_due) {
                return;
            }
            let next = waiters.pop_front();
            drop(waiters);
            if let Some((amount, waiter)) = next.filter(|(_, waiter)| !waiter.is_abandoned()) {
                waiter.send(self.overdraw(amount));
            }
        }
    }
}

impl Permit {
    /// Moves `amount` out of this permit into a new one. Returns `None` if this permit holds less than `amount`.
    pub fn split_off(&mut self, amount: usize) -> Option<Self> {
        self.amount = self.amount.checked_sub(amount)?;
        Some(Self {
            semaphore: self.semaphore.clone(),
            amount,
        })
    }

    /// Shrinks the permit to at most `amount`, and releases the rest. Returns `None` if nothing is left.
    pub fn keep(mut self, amount: usize) -> Option<Self> {
        self.split_off(amount.min(self.amount))
            .filter(|kept| kept.amount > 0)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.semaphore.0.used.update(|used| used - self.amount);
        self.semaphore.admit_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn a_request_waits_for_room_and_is_not_overtaken_by_smaller_ones() {
        block_on(async {
            let semaphore = Semaphore::new(100);
            let first = semaphore.acquire(90).await;
            let (mut large, mut small) = (pin!(semaphore.acquire(60)), pin!(semaphore.acquire(5)));
            assert!(poll_once(&mut large).await.is_none());
            assert!(poll_once(&mut small).await.is_none());
            assert!(semaphore.try_acquire(1).is_none());
            let first = first.keep(40);
            let _large = poll_once(&mut large).await.unwrap();
            assert!(poll_once(&mut small).await.is_none());
            drop(first);
            assert!(poll_once(&mut small).await.is_some());
        });
    }

    #[test]
    fn a_waiter_that_is_dropped_holds_no_permit() {
        for is_granted_first in [false, true] {
            let semaphore = Semaphore::new(1);
            let mut held = semaphore.try_acquire(1);
            let mut waiter = Box::pin(semaphore.acquire(1));
            assert!(block_on(poll_once(&mut waiter)).is_none());
            held.take_if(|_| is_granted_first);
            drop((waiter, held));
            assert_eq!(semaphore.used(), 0);
        }
    }

    #[test]
    fn with_a_soft_limit_a_large_request_waits_until_half_is_free() {
        block_on(async {
            let semaphore = Semaphore::with_soft_limit(100);
            let mut held: Vec<_> = std::iter::from_fn(|| semaphore.try_acquire(25)).collect();
            let [mut gone, mut large, mut small] =
                [1, 1_000, 1].map(|amount| Box::pin(semaphore.acquire(amount)));
            for waiter in [&mut gone, &mut large, &mut small] {
                assert!(poll_once(waiter).await.is_none());
            }
            drop(gone);
            held.pop();
            assert!(semaphore.try_acquire(1).is_none() && poll_once(&mut small).await.is_none());
            held.pop();
            let large = poll_once(large).await.unwrap();
            assert!(poll_once(&mut small).await.is_none());
            drop((large, held));
            drop(poll_once(small).await.unwrap());
            assert_eq!(semaphore.used(), 0);
        });
    }
}
