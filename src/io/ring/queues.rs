//! The kernel's submission and completion queues, and the differences between kernels. Linux 5.8 has everything that is not in [`Features`].

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::time::Duration;

use io_uring::types::{SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, opcode, squeue};

use super::tied_files::Registration;

/// At the limit, further entries take another system call.
const SUBMISSION_ENTRIES: u32 = 256;

/// At the limit, the kernel keeps further completions in a list until there is room.
const COMPLETION_ENTRIES: u32 = 1024;

/// A ring may start four kernel threads per CPU for file operations that block, and further operations queue. On a small machine the limit
/// is raised to this, so that writes and preallocations less often wait for a round of syncs.
const FILE_WORKER_LIMIT_MIN: u32 = 32;

/// The pause before a retry when the kernel has no memory for a submission.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(1);

/// The user data of entries whose completions are ignored.
const NO_KEY: u64 = u64::MAX;

/// Optional io_uring features, which a ring uses if the kernel supports them. Tests turn each one off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Features {
    /// A wait takes its timeout as an argument (5.11). Otherwise each wait submits a timeout operation.
    pub timeout_argument: bool,
    /// The number of kernel threads can be set (5.15).
    pub worker_limit: bool,
    /// A completion does not interrupt the running thread (5.19).
    pub cooperative: bool,
    /// A wait does not count as iowait (6.15).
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

pub(super) struct Queues {
    /// Dropped before the ring closes.
    _registration: Registration,
    ring: IoUring,
    /// Not yet in the submission queue. It holds at most two entries per operation.
    queued: VecDeque<squeue::Entry>,
    has_timeout_argument: bool,
    wait_flags: EnterFlags,
    /// Boxed, because a timeout operation points to it until it is submitted.
    timeout: Box<Timespec>,
}

impl Queues {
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
            // Zeros change nothing, and the kernel returns the current limits.
            let (submitter, mut limits) = (ring.submitter(), [0; 2]);
            if submitter.register_iowq_max_workers(&mut limits).is_ok()
                && limits[0] < FILE_WORKER_LIMIT_MIN
            {
                let _keeps_default =
                    submitter.register_iowq_max_workers(&mut [FILE_WORKER_LIMIT_MIN, 0]);
            }
        }
        let mut wait_flags = EnterFlags::empty();
        wait_flags.set(
            EnterFlags::NO_IOWAIT,
            allowed.no_iowait && ring.params().is_feature_no_iowait(),
        );
        ring.submitter()
            .register_files(&Registration::EMPTY_TABLE)?;
        Ok(Self {
            _registration: Registration::new(ring.as_raw_fd()),
            queued: VecDeque::new(),
            has_timeout_argument: allowed.timeout_argument && ring.params().is_feature_ext_arg(),
            wait_flags,
            timeout: Box::default(),
            ring,
        })
    }

    /// # Safety
    /// All memory that the entry refers to must stay valid until `next_completion` has returned its key.
    pub unsafe fn push(&mut self, entry: squeue::Entry, key: usize) {
        self.queued.push_back(entry.user_data(key as u64));
    }

    /// The poll still completes. A later poll with the same key is not affected, because the kernel takes entries in order.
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
            // With EBUSY, an older kernel takes no entries until the caller has made room for completions.
            Some(libc::EINTR | libc::ETIME | libc::EBUSY) => {}
            Some(libc::EAGAIN | libc::ENOMEM) => std::thread::sleep(SHORTAGE_PAUSE),
            _ => panic!("io_uring_enter failed: {error}"),
        }
    }

    fn try_enter(&mut self, timeout: Duration) -> io::Result<usize> {
        *self.timeout = timeout.into();
        if !timeout.is_zero() && !self.has_timeout_argument {
            // Any other completion ends it too, so that timeouts do not pile up.
            let entry = opcode::Timeout::new(&raw const *self.timeout).count(1);
            self.queued.push_front(entry.build().user_data(NO_KEY));
        }
        while let Some(entry) = self.queued.front() {
            // SAFETY: see `push` and `timeout`.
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

    /// The key and the result of an operation.
    pub fn next_completion(&mut self) -> Option<(usize, i32)> {
        let entry = self
            .ring
            .completion()
            .find(|entry| entry.user_data() != NO_KEY)?;
        Some((entry.user_data() as usize, entry.result()))
    }
}
