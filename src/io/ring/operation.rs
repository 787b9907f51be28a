//! io_uring operations in flight. The `Ring` owns each operation's buffer and descriptor until it completes, even if its future is dropped.

use std::ffi::CString;
use std::future::Future;
use std::os::fd::{FromRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::{io, mem};

use io_uring::squeue;
use slab::Slab;

use super::Ring;
use crate::memory::chunk::Chunk;
use crate::memory::page_memory::PageMemory;

/// The resources that the kernel uses during an operation. Holding the descriptor keeps its number from being reused before the submission.
#[expect(dead_code, reason = "the fields are only kept alive")]
pub(super) enum Held {
    /// A readiness poll holds no descriptor. If the number were reused, polling the wrong file would do no harm.
    Poll,
    /// The path that is being opened. The operation's result is a new descriptor.
    Open(CString),
    File(Arc<OwnedFd>),
    Write(Arc<OwnedFd>, Chunk),
    Read(Arc<OwnedFd>, Arc<PageMemory>),
}

enum State {
    InFlight(Option<Waker>),
    /// The operation is still in flight, but its future has been dropped.
    Abandoned,
    Completed(i32),
}

struct Slot {
    state: State,
    held: Held,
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
        if let (Held::Open(_), 0..) = (self.0.remove(key).held, result) {
            // SAFETY: the kernel has opened this descriptor, and no future has seen it.
            drop(unsafe { OwnedFd::from_raw_fd(result) });
        }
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
        !matches!(self.held, Held::Poll) && !matches!(self.state, State::Completed(_))
    }
}

impl Drop for Operations {
    /// Leaks the buffers and descriptors of unfinished file operations. Closing an io_uring does not wait for them, so the device may still use them.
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
    /// The io_uring instance that runs the operation. Cleared once the result has been taken.
    ring: Weak<Ring>,
    key: usize,
}

impl Operation {
    /// # Safety
    /// `held` must keep all memory valid that the entry refers to, and match the entry's kind.
    pub unsafe fn start(entry: squeue::Entry, held: Held) -> Self {
        let (ring, state) = (Ring::current(), State::InFlight(None));
        let key = ring.operations.borrow_mut().0.insert(Slot { state, held });
        // SAFETY: the slot owns `held`, and is removed only after the operation completes.
        unsafe { ring.queues.borrow_mut().push(entry, key) };
        let ring = Rc::downgrade(&ring);
        Self { ring, key }
    }
}

impl Future for Operation {
    type Output = io::Result<u32>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let ring = self.ring.upgrade().expect("the operation's executor runs");
        let slots = &mut ring.operations.borrow_mut().0;
        match &mut slots[self.key].state {
            State::InFlight(Some(waker)) => waker.clone_from(cx.waker()),
            State::InFlight(waker) => *waker = Some(cx.waker().clone()),
            &mut State::Completed(result) => {
                slots.remove(self.key);
                self.ring = Weak::new();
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
        let Some(ring) = self.ring.upgrade() else {
            return;
        };
        let mut operations = ring.operations.borrow_mut();
        let slot = &mut operations.0[self.key];
        let before = mem::replace(&mut slot.state, State::Abandoned);
        if let State::Completed(result) = before {
            operations.discard(self.key, result);
        } else if matches!(slot.held, Held::Poll) {
            ring.queues.borrow_mut().cancel_poll(self.key);
        }
    }
}
