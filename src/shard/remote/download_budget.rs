//! Limits the bytes that readers hold from the start of a download until they have passed them on. The cache may evict those bytes, but
//! their reader keeps them, so every download serves at least one read.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use corelog_io::oneshot::{OneshotSender, oneshot};

/// Clones share the same budget.
#[derive(Clone)]
pub struct DownloadBudget(Rc<Shared>);

struct Shared {
    limit_bytes: usize,
    used_bytes: Cell<usize>,
    /// In the order of arrival. Each scan has at most one that it has not abandoned.
    waiters: RefCell<VecDeque<(usize, OneshotSender<Permit>)>>,
}

pub(super) struct Permit {
    budget: DownloadBudget,
    size_bytes: usize,
}

impl DownloadBudget {
    pub fn new(limit_bytes: usize) -> Self {
        Self(Rc::new(Shared {
            limit_bytes,
            used_bytes: Cell::new(0),
            waiters: RefCell::default(),
        }))
    }

    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes
    }

    #[cfg(test)]
    pub fn used_bytes(&self) -> usize {
        self.0.used_bytes.get()
    }

    pub fn has_waiters(&self) -> bool {
        self.admit_waiters();
        !self.0.waiters.borrow().is_empty()
    }

    /// Fails while others wait, so that prefetching cannot starve them.
    pub(super) fn try_take(&self, size_bytes: usize) -> Option<Permit> {
        (!self.has_waiters() && self.has_room(size_bytes)).then(|| self.overdraw(size_bytes))
    }

    /// The caller must hold no permit that only its own progress would free.
    pub(super) async fn take(&self, size_bytes: usize) -> Permit {
        if let Some(permit) = self.try_take(size_bytes) {
            return permit;
        }
        let (sender, permit) = oneshot();
        {
            let mut waiters = self.0.waiters.borrow_mut();
            if waiters.len() == waiters.capacity() {
                waiters.retain(|(_, waiter)| !waiter.is_abandoned());
            }
            waiters.push_back((size_bytes, sender));
        }
        permit
            .await
            .expect("a waiter stays in the queue until it gets its permit")
    }

    /// For a caller that holds a permit, and exchanges it for permits of the sizes that it turns out to need.
    pub(super) fn overdraw(&self, size_bytes: usize) -> Permit {
        self.0
            .used_bytes
            .update(|used_bytes| used_bytes + size_bytes);
        Permit {
            budget: self.clone(),
            size_bytes,
        }
    }

    /// A batch may be larger than the limit. It is admitted when half of the budget is free.
    fn has_room(&self, size_bytes: usize) -> bool {
        let limit_bytes = self.0.limit_bytes;
        self.0.used_bytes.get() + size_bytes.min(limit_bytes / 2) <= limit_bytes
    }

    fn admit_waiters(&self) {
        loop {
            let mut waiters = self.0.waiters.borrow_mut();
            let is_due = |(size_bytes, waiter): &(usize, OneshotSender<Permit>)| {
                waiter.is_abandoned() || self.has_room(*size_bytes)
            };
            if !waiters.front().is_some_and(is_due) {
                return;
            }
            let next = waiters.pop_front();
            drop(waiters);
            if let Some((size_bytes, waiter)) = next.filter(|(_, waiter)| !waiter.is_abandoned()) {
                waiter.send(self.overdraw(size_bytes));
            }
        }
    }
}

impl Permit {
    /// `None` if this permit has fewer bytes.
    pub(super) fn split_off(&mut self, size_bytes: usize) -> Option<Self> {
        self.size_bytes = self.size_bytes.checked_sub(size_bytes)?;
        Some(Self {
            budget: self.budget.clone(),
            size_bytes,
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let used_bytes = &self.budget.0.used_bytes;
        used_bytes.set(used_bytes.get() - self.size_bytes);
        self.budget.admit_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn waiters_go_first_and_in_order_and_a_large_batch_waits_for_half_of_the_budget() {
        block_on(async {
            let budget = DownloadBudget::new(100);
            let mut held: Vec<_> = std::iter::from_fn(|| budget.try_take(25)).collect();
            let [mut gone, mut large, mut small] =
                [1, 1_000, 1].map(|bytes| Box::pin(budget.take(bytes)));
            for waiter in [&mut gone, &mut large, &mut small] {
                assert!(poll_once(waiter).await.is_none());
            }
            drop(gone);
            held.pop();
            assert!(budget.try_take(1).is_none() && poll_once(&mut small).await.is_none());
            held.pop();
            let large = poll_once(large).await.unwrap();
            assert!(poll_once(&mut small).await.is_none());
            drop((large, held));
            drop(poll_once(small).await.unwrap());
            assert_eq!(budget.used_bytes(), 0);
        });
    }
}
