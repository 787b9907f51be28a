//! An async lock that tasks on one executor acquire in FIFO order.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use super::oneshot::{OneshotSender, oneshot};

/// An async lock that is granted in the order of the requests.
#[derive(Default)]
pub struct FifoLock(Rc<Queue>);

#[derive(Default)]
struct Queue {
    is_taken: Cell<bool>,
    is_closed: Cell<bool>,
    /// The waiting tasks, oldest first. A release sends the guard directly to the next task.
    waiting: RefCell<VecDeque<OneshotSender<FifoLockGuard>>>,
}

/// The guard of a [`FifoLock`]. Dropping it releases the lock.
#[must_use = "the lock is released when this guard is dropped"]
pub struct FifoLockGuard(Rc<Queue>);

impl FifoLock {
    /// Acquires the lock after all tasks that requested it earlier. Returns `None` once the lock is closed.
    pub async fn take(&self) -> Option<FifoLockGuard> {
        if self.0.is_closed.get() {
            return None;
        }
        self.wait().await
    }

    /// Acquires the lock without waiting, if it is free and not closed.
    pub fn try_take(&self) -> Option<FifoLockGuard> {
        let is_free = !self.0.is_closed.get() && !self.0.is_taken.replace(true);
        is_free.then(|| FifoLockGuard(self.0.clone()))
    }

    /// Closes the lock: all waiting and future calls of `take` return `None`. The returned future acquires the lock one last time, after the
    /// current holder releases it. Panics if the lock is already closed.
    pub fn close(&self) -> impl Future<Output = FifoLockGuard> + use<'_> {
        assert!(
            !self.0.is_closed.replace(true),
            "the lock is closed only once"
        );
        // Drop the senders outside the borrow, because a woken task may access the queue.
        let refused = self.0.waiting.take();
        drop(refused);
        async { self.wait().await.expect("the lock is not closed twice") }
    }

    async fn wait(&self) -> Option<FifoLockGuard> {
        if !self.0.is_taken.replace(true) {
            return Some(FifoLockGuard(self.0.clone()));
        }
        let (next, guard) = oneshot();
        self.0.waiting.borrow_mut().push_back(next);
        guard.await.ok()
    }
}

impl Drop for FifoLockGuard {
    fn drop(&mut self) {
        loop {
            let next = self.0.waiting.borrow_mut().pop_front();
            match next {
                Some(gone) if gone.is_abandoned() => {}
                Some(next) => return next.send(Self(self.0.clone())),
                None => return self.0.is_taken.set(false),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::executor::{block_on, sleep, spawn_local, timeout};

    const A_MOMENT: Duration = Duration::from_millis(2);

    #[test]
    fn the_lock_is_granted_to_one_task_at_a_time_in_fifo_order() {
        block_on(async {
            let lock = Rc::new(FifoLock::default());
            let seen = Rc::new(RefCell::new(Vec::new()));
            let tasks: Vec<_> = (0..5)
                .map(|number| {
                    let (lock, seen) = (lock.clone(), seen.clone());
                    spawn_local(async move {
                        let guard = lock.take().await;
                        seen.borrow_mut().push(number);
                        sleep(A_MOMENT).await;
                        seen.borrow_mut().push(number);
                        drop(guard);
                    })
                })
                .collect();
            for task in tasks {
                task.await;
            }
            assert_eq!(*seen.borrow(), [0, 0, 1, 1, 2, 2, 3, 3, 4, 4]);
        });
    }

    #[test]
    fn a_cancelled_waiter_does_not_block_later_waiters() {
        block_on(async {
            let lock = Rc::new(FifoLock::default());
            let held = lock.try_take().expect("it is free");
            assert!(lock.try_take().is_none());
            assert!(timeout(A_MOMENT, lock.take()).await.is_err());
            let waits = lock.clone();
            let next = spawn_local(async move { waits.take().await.is_some() });
            drop(held);
            assert!(next.await);
            assert!(lock.try_take().is_some());
        });
    }

    #[test]
    fn a_closed_lock_refuses_current_and_later_waiters() {
        block_on(async {
            let lock = Rc::new(FifoLock::default());
            let held = lock.try_take();
            let waits = lock.clone();
            let refused = spawn_local(async move { waits.take().await.is_none() });
            sleep(A_MOMENT).await;
            let closes = lock.clone();
            let last = spawn_local(async move { closes.close().await });
            assert!(
                refused.await,
                "a waiter is refused before the current holder releases the lock"
            );
            drop(held);
            drop(last.await);
            assert!(lock.take().await.is_none());
        });
    }
}
