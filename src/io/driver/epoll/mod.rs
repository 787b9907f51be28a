//! The driver for machines that deny io_uring: epoll waits for sockets and timers, and threads make the blocking file calls.
//!
//! Linux AIO would save the threads, but `io_submit` blocks on a frozen file system or a full device queue, and would stop the shard.

mod file_call;
mod file_threads;
mod polls;

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use super::request::Request;
use crate::executor::thread_limit::DiskThreads;
pub(super) use file_call::THREADS_PER_DISK_MAX;
use file_threads::FileThreads;
use polls::Polls;

/// The key and the result of each completed request that the executor has not taken yet.
type Completions = VecDeque<(usize, i32)>;

pub(super) struct Epoll {
    polls: Polls,
    files: FileThreads,
    completions: Completions,
}

impl Epoll {
    pub fn new(has_precise_wait: bool) -> io::Result<Self> {
        let files = FileThreads::new(DiskThreads::in_force())?;
        Ok(Self {
            polls: Polls::new(files.event(), has_precise_wait)?,
            files,
            completions: VecDeque::new(),
        })
    }

    pub fn push(&mut self, request: &Request, key: usize) {
        match *request {
            Request::Poll { descriptor, events } => {
                (self.polls).add(descriptor, events, key, &mut self.completions);
            }
            Request::File(ref request) => self.files.push(request.clone(), key),
        }
    }

    /// Cancels a readiness poll, which still produces a completion.
    pub fn cancel_poll(&mut self, descriptor: std::os::fd::RawFd, key: usize) {
        self.polls.cancel(descriptor, key, &mut self.completions);
    }

    /// Starts the queued file calls, and waits at most `timeout` for a completion. It may return early.
    pub fn enter(&mut self, mut timeout: Duration) {
        if let Some(retry) = self.files.start_queued() {
            timeout = timeout.min(retry);
        }
        if !self.completions.is_empty() {
            timeout = Duration::ZERO;
        }
        self.polls.wait(timeout, &mut self.completions);
        self.files.collect(&mut self.completions);
    }

    pub fn next_completion(&mut self) -> Option<(usize, i32)> {
        self.completions.pop_front()
    }
}
