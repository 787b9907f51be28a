//! The I/O driver of one executor: file operations, the readiness of sockets, and timers, through io_uring or epoll.
//!
//! Tasks only queue their operations. The event loop submits them and sleeps in [`Driver::poll`], which is one system call with io_uring.
//! Futures hold only a weak reference to the driver, so a leaked task does not keep it open.

mod epoll;
pub(crate) mod file;
mod operation;
pub(crate) mod readiness;
mod request;
pub(crate) mod tied_files;
pub(crate) mod timer;
mod uring;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::clock::{Monotonic, since_boot};
use corelog_base::config::IoBackend;
use epoll::Epoll;
use operation::Operations;
use request::Request;
use timer::Timers;
use uring::Uring;

/// The pause before a file operation for which io_uring could not start a worker is submitted again.
const WORKER_PAUSE: Duration = Duration::from_millis(10);

thread_local! {
    static CURRENT: RefCell<Weak<Driver>> = const { RefCell::new(Weak::new()) };
}

/// Optional kernel features, each used if the kernel supports it. Tests turn each one off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Features {
    /// `io_uring_enter` takes a timeout argument, and `epoll_pwait2` exists (Linux 5.11). Without them, each wait submits a timeout operation
    /// or calls `ppoll`.
    pub timeout_argument: bool,
    /// The limit on io_uring's worker threads can be set (Linux 5.15).
    pub worker_limit: bool,
    /// A completion does not interrupt the running thread (`IORING_SETUP_COOP_TASKRUN`, Linux 5.19).
    pub cooperative: bool,
    /// Sleeping in io_uring does not count as iowait in the CPU statistics (Linux 6.15).
    pub no_iowait: bool,
}

impl Features {
    pub const ALL: Self = Self {
        timeout_argument: true,
        worker_limit: true,
        cooperative: true,
        no_iowait: true,
    };
}

/// The most threads that one executor's file operations use if nothing limits the threads.
pub(crate) fn disk_threads_max(backend: IoBackend, disk_count: usize) -> usize {
    match backend {
        IoBackend::IoUring => uring::WORKERS_MAX,
        IoBackend::Epoll => disk_count * epoll::THREADS_PER_DISK_MAX,
    }
}

/// Where requests go and completions come from. Each request produces exactly one completion with its key.
enum Queues {
    Uring(Uring),
    Epoll(Epoll),
}

impl Queues {
    /// # Safety
    /// The request must not be dropped until `next_completion` has returned its key. It may move.
    unsafe fn push(&mut self, request: &Request, key: usize) {
        match self {
            // SAFETY: the caller upholds the same contract.
            Self::Uring(uring) => unsafe { uring.push(request, key) },
            Self::Epoll(epoll) => epoll.push(request, key),
        }
    }

    fn cancel_poll(&mut self, descriptor: RawFd, key: usize) {
        match self {
            Self::Uring(uring) => uring.cancel_poll(key),
            Self::Epoll(epoll) => epoll.cancel_poll(descriptor, key),
        }
    }

    fn enter(&mut self, timeout: Duration) {
        match self {
            Self::Uring(uring) => uring.enter(timeout),
            Self::Epoll(epoll) => epoll.enter(timeout),
        }
    }

    fn next_completion(&mut self) -> Option<(usize, i32)> {
        match self {
            Self::Uring(uring) => uring.next_completion(),
            Self::Epoll(epoll) => epoll.next_completion(),
        }
    }
}

pub(crate) struct Driver {
    queues: RefCell<Queues>,
    operations: RefCell<Operations>,
    timers: RefCell<Timers>,
    /// The keys of the file operations that wait for `WORKER_PAUSE`, each with the end of that wait.
    without_worker: RefCell<VecDeque<(usize, Monotonic)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    No,
    /// Sleep until an operation completes or a timer is due.
    ForEvent,
}

impl Driver {
    pub fn with_io_uring(allowed: Features) -> io::Result<Self> {
        Ok(Self::new(Queues::Uring(Uring::new(allowed)?)))
    }

    pub fn with_epoll(allowed: Features) -> io::Result<Self> {
        Ok(Self::new(Queues::Epoll(Epoll::new(
            allowed.timeout_argument,
        )?)))
    }

    fn new(queues: Queues) -> Self {
        Self {
            queues: RefCell::new(queues),
            operations: RefCell::default(),
            timers: RefCell::new(Timers::new()),
            without_worker: RefCell::default(),
        }
    }

    /// With io_uring, gives the calling thread its first kernel worker. Call this before any operation.
    pub fn start_first_worker(&self) -> io::Result<()> {
        match &mut *self.queues.borrow_mut() {
            Queues::Uring(uring) => uring.start_first_worker(),
            Queues::Epoll(_) => Ok(()),
        }
    }

    /// Before Linux 5.13, unregistering a ring's buffers waits until that ring is idle.
    pub fn can_unregister_while_busy(&self) -> bool {
        matches!(&*self.queues.borrow(), Queues::Uring(uring) if uring.has_resource_tags())
    }

    /// Makes this the driver that the current thread's tasks use, until it is dropped.
    pub fn make_current(self: &Rc<Self>) {
        CURRENT.set(Rc::downgrade(self));
    }

    pub fn current() -> Rc<Self> {
        let driver = CURRENT.with_borrow(Weak::upgrade);
        driver.expect("I/O and timers are used inside an executor")
    }

    /// Submits what is queued, and wakes the tasks whose operations have completed or whose timers are due.
    pub fn poll(&self, wait: Wait) {
        let mut timeout = match wait {
            Wait::No => Duration::ZERO,
            Wait::ForEvent => self.timers.borrow().until_first(),
        };
        if !self.without_worker.borrow().is_empty() {
            self.submit_again();
            timeout = timeout.min(WORKER_PAUSE);
        }
        self.queues.borrow_mut().enter(timeout);
        // Read the clock before handling completions. After the process has stalled, a task then sees I/O that completed in time before it
        // sees its timeout.
        let now = since_boot();
        // Release each `RefCell` borrow before calling a waker, which may use the driver again.
        let next_completion = || self.queues.borrow_mut().next_completion();
        while let Some((key, result)) = next_completion() {
            if self.lacked_worker(key, result) {
                let mut waiting = self.without_worker.borrow_mut();
                waiting.push_back((key, now + WORKER_PAUSE));
                continue;
            }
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

    /// If the system refuses a ring's only worker thread, the kernel cancels the file operations that wait for it. They have not run, so
    /// that is no disk error. Nothing else cancels a file operation.
    fn lacked_worker(&self, key: usize, result: i32) -> bool {
        result == -libc::ECANCELED
            && matches!(*self.queues.borrow(), Queues::Uring(_))
            && matches!(self.operations.borrow().request(key), Request::File(_))
    }

    fn submit_again(&self) {
        let (mut waiting, now) = (self.without_worker.borrow_mut(), since_boot());
        let due_count = waiting.partition_point(|(_, due)| *due <= now);
        for (key, _) in waiting.drain(..due_count) {
            let operations = self.operations.borrow();
            // SAFETY: the operation has not completed, so its slot still owns the request.
            unsafe { self.queues.borrow_mut().push(operations.request(key), key) };
        }
    }

    pub fn has_file_operations(&self) -> bool {
        self.operations.borrow().has_file_operations()
    }

    /// The number of operations and timers that are currently tracked.
    #[cfg(test)]
    pub fn entry_count(&self) -> usize {
        self.operations.borrow().count() + self.timers.borrow().count()
    }
}
