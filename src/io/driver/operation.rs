//! Operations in flight. The `Driver` owns each operation's buffer and descriptor until it completes, even if its future is dropped.

use std::future::Future;
use std::os::fd::{FromRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::{io, mem};

use slab::Slab;

use super::Driver;
use super::request::{FileRequest, Request};

enum State {
    InFlight(Option<Waker>),
    /// The operation is still in flight, but its future has been dropped.
    Abandoned,
    Completed(i32),
}

struct Slot {
    state: State,
    request: Request,
}

/// The operations in flight. The callers bound their number: two polls per socket, plus their limits on concurrent reads, writes and syncs.
#[derive(Default)]
pub(super) struct Operations(Slab<Slot>);

impl Operations {
    pub fn complete(&mut self, key: usize, result: i32) -> Option<Waker> {
        match mem::replace(&mut self.0[key].state, State::Completed(result)) {
            State::InFlight(waker) => waker,
            State::Abandoned => {
                self.discard(key, result);
                None
            }
            State::Completed(_) => unreachable!("an operation completes once"),
        }
    }

    fn discard(&mut self, key: usize, result: i32) {
        if let (Request::File(FileRequest::Open { .. }), 0..) = (self.0.remove(key).request, result)
        {
            // SAFETY: the kernel has opened this descriptor, and no future has seen it.
            drop(unsafe { OwnedFd::from_raw_fd(result) });
        }
    }

    pub fn request(&self, key: usize) -> &Request {
        &self.0[key].request
    }

    pub fn has_file_operations(&self) -> bool {
        self.0.iter().any(|(_, slot)| slot.is_used_by_kernel())
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

impl Slot {
    fn is_used_by_kernel(&self) -> bool {
        matches!(self.request, Request::File(_)) && !matches!(self.state, State::Completed(_))
    }
}

impl Drop for Operations {
    /// Leaks the buffers and descriptors of unfinished file operations. Closing a driver does not wait for them, so the device may still use them.
    fn drop(&mut self) {
        self.0
            .drain()
            .filter(Slot::is_used_by_kernel)
            .for_each(mem::forget);
    }
}

/// The future of an operation's result. Dropping it cancels a readiness poll. Any other operation keeps running until it completes.
#[derive(Debug)]
pub(super) struct Operation {
    /// The driver that runs the operation. Cleared once the result has been taken.
    driver: Weak<Driver>,
    key: usize,
}

impl Operation {
    pub fn start(request: Request) -> Self {
        let (driver, state) = (Driver::current(), State::InFlight(None));
        let slots = &mut driver.operations.borrow_mut().0;
        let key = slots.insert(Slot { state, request });
        // SAFETY: the slot owns the request, and is removed only after the operation completes.
        unsafe { driver.queues.borrow_mut().push(&slots[key].request, key) };
        let driver = Rc::downgrade(&driver);
        Self { driver, key }
    }
}

impl Future for Operation {
    type Output = io::Result<u32>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let driver = self
            .driver
            .upgrade()
            .expect("the operation's executor runs");
        let slots = &mut driver.operations.borrow_mut().0;
        match &mut slots[self.key].state {
            State::InFlight(Some(waker)) => waker.clone_from(cx.waker()),
            State::InFlight(waker) => *waker = Some(cx.waker().clone()),
            &mut State::Completed(result) => {
                slots.remove(self.key);
                self.driver = Weak::new();
                let error = |_negative| io::Error::from_raw_os_error(-result);
                return Poll::Ready(u32::try_from(result).map_err(error));
            }
            State::Abandoned => unreachable!("the operation has a future"),
        }
        Poll::Pending
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let Some(driver) = self.driver.upgrade() else {
            return;
        };
        let mut operations = driver.operations.borrow_mut();
        let slot = &mut operations.0[self.key];
        let before = mem::replace(&mut slot.state, State::Abandoned);
        if let State::Completed(result) = before {
            operations.discard(self.key, result);
        } else if let Request::Poll { descriptor, .. } = slot.request {
            driver.queues.borrow_mut().cancel_poll(descriptor, self.key);
        }
    }
}
