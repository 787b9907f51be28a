//! The io_uring of one executor: file operations, the readiness of sockets, and timers.
//!
//! Tasks only queue their operations. The event loop submits them and sleeps, both in the one system call of [`Ring::poll`].
//! Futures hold only a weak reference to the io_uring instance (the ring), so a leaked task does not keep it open.

pub(crate) mod file;
mod operation;
mod queues;
pub(crate) mod readiness;
pub(crate) mod tied_files;
pub(crate) mod timer;

use std::cell::RefCell;
use std::io;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use operation::Operations;
pub(crate) use queues::Features;
use queues::Queues;
use timer::Timers;

thread_local! {
    static CURRENT: RefCell<Weak<Ring>> = const { RefCell::new(Weak::new()) };
}

pub(crate) struct Ring {
    queues: RefCell<Queues>,
    operations: RefCell<Operations>,
    timers: RefCell<Timers>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    No,
    /// Sleep until an operation completes or a timer is due.
    ForEvent,
}

impl Ring {
    pub fn new(allowed: Features) -> io::Result<Self> {
        Ok(Self {
            queues: RefCell::new(Queues::new(allowed)?),
            operations: RefCell::default(),
            timers: RefCell::new(Timers::new()),
        })
    }

    /// Makes this the io_uring instance that the current thread's tasks use, until it is dropped.
    pub fn make_current(self: &Rc<Self>) {
        CURRENT.set(Rc::downgrade(self));
    }

    pub fn current() -> Rc<Self> {
        let ring = CURRENT.with_borrow(Weak::upgrade);
        ring.expect("I/O and timers are used inside an executor")
    }

    /// Submits what is queued, and wakes the tasks whose operations have completed or whose timers are due.
    pub fn poll(&self, wait: Wait) {
        let timeout = match wait {
            Wait::No => Duration::ZERO,
            Wait::ForEvent => self.timers.borrow().until_first(),
        };
        self.queues.borrow_mut().enter(timeout);
        // Read the clock before handling completions. After the process has stalled, a task then sees I/O that completed in time before it
        // sees its timeout.
        let now = Instant::now();
        // Release each `RefCell` borrow before calling a waker, which may use the ring again.
        let next_completion = || self.queues.borrow_mut().next_completion();
        while let Some((key, result)) = next_completion() {
            let waker = self.operations.borrow_mut().complete(key, result);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
        let next_due = || self.timers.borrow_mut().take_due(now);
        while let Some(waker) = next_due() {
            waker.wake();
        }
    }

    pub fn has_file_operations(&self) -> bool {
        self.operations.borrow().has_file_operations()
    }

    /// The number of io_uring operations and timers that are currently tracked.
    #[cfg(test)]
    pub fn entry_count(&self) -> usize {
        self.operations.borrow().count() + self.timers.borrow().count()
    }
}
