//! The default driver: io_uring's submission and completion queues, and the differences between kernels. Everything that is not in [`Features`] works on Linux 5.8.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::thread;
use std::time::Duration;

use io_uring::types::{Fd, FsyncFlags, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, opcode, squeue};

use super::Features;
use super::request::{FileRequest, NEW_FILE_MODE, Request};
use super::tied_files::Registration;
use crate::executor::thread_limit::DiskThreads;

/// The size of the submission queue. Submitting more entries than this at once takes an additional system call.
const SUBMISSION_ENTRIES: u32 = 256;

/// The size of the completion queue. When it is full, the kernel keeps further completions in an overflow list.
const COMPLETION_ENTRIES: u32 = 1024;

/// The limit on a ring's kernel worker threads, which run all file operations. They start on demand. The kernel's default of four per CPU
/// would let one disk's slow syncs occupy all workers of a small machine.
pub(super) const WORKERS_MAX: usize = 256;

/// The pause before a retry when the kernel has no memory for a submission.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(1);

/// The longest single wait for the first worker. The kernel either starts it or cancels its work.
const FIRST_WORKER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The `user_data` value of submission entries whose completions are ignored.
const NO_KEY: u64 = u64::MAX;

pub(super) struct Uring {
    /// Keeps this io_uring instance in the process-wide list of `tied_files`. Declared before `ring`, so that it is dropped before `ring` closes.
    _registration: Registration,
    ring: IoUring,
    /// The entries that are not in the kernel's submission queue yet. There are at most two per operation: the operation and its cancellation.
    queued: VecDeque<squeue::Entry>,
    has_timeout_argument: bool,
    wait_flags: EnterFlags,
    /// The timeout of the current wait. It is boxed for a stable address, because a timeout operation points to it until that is submitted.
    timeout: Box<Timespec>,
}

impl Uring {
    pub fn new(allowed: Features) -> io::Result<Self> {
        let build = |is_cooperative| {
            let mut builder = IoUring::builder();
            if is_cooperative {
                builder.setup_coop_taskrun().setup_taskrun_flag();
            }
            builder
                .dontfork()
                .setup_cqsize(COMPLETION_ENTRIES)
                .build(SUBMISSION_ENTRIES)
        };
        let ring: IoUring = build(allowed.cooperative).or_else(|_unknown_flag| build(false))?;
        if allowed.worker_limit {
            let limit = DiskThreads::in_force().map_or(WORKERS_MAX, |share| share.thread_count);
            // The zero leaves the limit for sockets as it is.
            let mut limits = [limit as u32, 0];
            let _keeps_default = ring.submitter().register_iowq_max_workers(&mut limits);
        }
        let mut wait_flags = EnterFlags::empty();
        wait_flags.set(
            EnterFlags::NO_IOWAIT,
            allowed.no_iowait && ring.params().is_feature_no_iowait(),
        );
        Ok(Self {
            _registration: Registration::of_ring(&ring)?,
            queued: VecDeque::new(),
            has_timeout_argument: allowed.timeout_argument && ring.params().is_feature_ext_arg(),
            wait_flags,
            timeout: Box::default(),
            ring,
        })
    }

    /// Makes the kernel start a worker thread, and fails if the system refuses it. The kernel keeps a ring's last worker, so file operations
    /// then make progress even if the system refuses all further threads. Call this before any other operation.
    pub fn start_first_worker(&mut self) -> io::Result<()> {
        let entry = opcode::Nop::new().build().flags(squeue::Flags::ASYNC);
        self.queued.push_back(entry.user_data(0));
        loop {
            self.enter(FIRST_WORKER_CHECK_INTERVAL);
            match self.next_completion() {
                Some((_, result)) if result == -libc::ECANCELED => {
                    return Err(io::Error::from_raw_os_error(libc::EAGAIN));
                }
                Some(_) => return Ok(()),
                None => {}
            }
        }
    }

    pub fn has_resource_tags(&self) -> bool {
        self.ring.params().is_feature_resource_tagging()
    }

    /// # Safety
    /// The request must not be dropped until `next_completion` has returned its key.
    pub unsafe fn push(&mut self, request: &Request, key: usize) {
        let entry = match *request {
            Request::Poll { descriptor, events } => {
                opcode::PollAdd::new(Fd(descriptor), events).build()
            }
            // Without the flag, the kernel first tries the operation in this thread. It then sleeps
            // here if the disk's queue is full, or if ext4 waits for its journal.
            Request::File(ref request) => file_entry(request).flags(squeue::Flags::ASYNC),
        };
        self.queued.push_back(entry.user_data(key as u64));
    }

    /// Cancels a readiness poll, which still produces a completion. A later poll that reuses `key` is not affected, because the kernel
    /// processes entries in order.
    pub fn cancel_poll(&mut self, key: usize) {
        let entry = opcode::PollRemove::new(key as u64).build();
        self.queued.push_back(entry.user_data(NO_KEY));
    }

    /// Submits the queued entries, and waits at most `timeout` for a completion. It may return early.
    pub fn enter(&mut self, timeout: Duration) {
        let Err(error) = self.try_enter(timeout) else {
            return;
        };
        match error.raw_os_error() {
            // Return, so that the caller handles completions. With EBUSY, an older kernel accepts no entries until the completion queue has space.
            Some(libc::EINTR | libc::ETIME | libc::EBUSY) => {}
            Some(libc::EAGAIN | libc::ENOMEM) => thread::sleep(SHORTAGE_PAUSE),
            _ => panic!("io_uring_enter failed: {error}"),
        }
    }

    fn try_enter(&mut self, timeout: Duration) -> io::Result<usize> {
        *self.timeout = timeout.into();
        if !timeout.is_zero() && !self.has_timeout_argument {
            // With `count(1)`, any other completion also ends this timeout operation, so that old timeouts do not pile up.
            let entry = opcode::Timeout::new(&raw const *self.timeout).count(1);
            self.queued.push_front(entry.build().user_data(NO_KEY));
        }
        while let Some(entry) = self.queued.front() {
            // SAFETY: callers of `push` keep their entries' memory valid, and the timeout entry points to the boxed `self.timeout`.
            if unsafe { self.ring.submission().push(entry) }.is_ok() {
                self.queued.pop_front();
            } else {
                self.ring.submit()?;
            }
        }
        if timeout.is_zero() {
            let submission = self.ring.submission();
            let has_work =
                !submission.is_empty() || submission.taskrun() || submission.cq_overflow();
            drop(submission);
            if has_work { self.ring.submit() } else { Ok(0) }
        } else if self.has_timeout_argument {
            let arguments = SubmitArgs::new().timespec(&self.timeout);
            self.ring
                .submitter()
                .submit_with_args_and_flags(1, &arguments, self.wait_flags)
        } else {
            self.ring.submit_and_wait(1)
        }
    }

    /// Takes the next completion from the completion queue, and returns its operation's key and result.
    pub fn next_completion(&mut self) -> Option<(usize, i32)> {
        let entry = self
            .ring
            .completion()
            .find(|entry| entry.user_data() != NO_KEY)?;
        Some((entry.user_data() as usize, entry.result()))
    }
}

/// The entry points only to heap memory that the request owns.
fn file_entry(request: &FileRequest) -> squeue::Entry {
    match request {
        FileRequest::Open { path, flags } => opcode::OpenAt::new(Fd(libc::AT_FDCWD), path.as_ptr())
            .flags(flags.bits() as i32)
            .mode(NEW_FILE_MODE)
            .build(),
        FileRequest::Write {
            file,
            chunk,
            position,
        } => {
            let bytes = chunk.padded_bytes();
            opcode::Write::new(Fd(file.as_raw_fd()), bytes.as_ptr(), bytes.len() as u32)
                .offset(*position)
                .build()
        }
        FileRequest::Read {
            file,
            memory,
            len_bytes,
            position,
        } => opcode::Read::new(Fd(file.as_raw_fd()), memory.start(), *len_bytes)
            .offset(*position)
            .build(),
        FileRequest::Allocate { file, range } => {
            opcode::Fallocate::new(Fd(file.as_raw_fd()), range.end - range.start)
                .offset(range.start)
                .build()
        }
        FileRequest::Fdatasync { file } => opcode::Fsync::new(Fd(file.as_raw_fd()))
            .flags(FsyncFlags::DATASYNC)
            .build(),
    }
}
