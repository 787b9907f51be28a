//! Readiness polls on an epoll instance.
//!
//! Each poll arms its descriptor for one event, and nothing is ever removed: the kernel forgets a descriptor when it closes. So a socket can
//! close or move to another executor at any time. That leaves at most one stale event, and callers allow for a false readiness.

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;
use std::{io, ptr};

use rustc_hash::FxHashMap;
use rustix::event::{PollFd, PollFlags, Timespec, epoll};
use rustix::io::Errno;
use smallvec::SmallVec;

use super::Completions;

/// The events that one system call returns. If there are more, the call is repeated.
const EVENTS_PER_CALL_MAX: usize = 256;

struct Waiter {
    key: usize,
    events: u32,
}

pub(super) struct Polls {
    epoll: OwnedFd,
    waiters: FxHashMap<RawFd, SmallVec<Waiter, 2>>,
    events: Box<[libc::epoll_event; EVENTS_PER_CALL_MAX]>,
    /// Whether `epoll_pwait2` works (Linux 5.11, if seccomp allows it). The timeout of `epoll_wait` has only whole milliseconds.
    has_precise_wait: bool,
}

fn checked(result: libc::c_long) -> Result<usize, Errno> {
    let errno = || Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO);
    usize::try_from(result).map_err(|_| errno())
}

impl Polls {
    /// Each write to the eventfd `wake_up` ends a wait. It is edge-triggered, so it need not be read.
    pub fn new(wake_up: BorrowedFd<'_>, has_precise_wait: bool) -> io::Result<Self> {
        let polls = Self {
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            waiters: FxHashMap::default(),
            events: Box::new([libc::epoll_event { events: 0, u64: 0 }; EVENTS_PER_CALL_MAX]),
            has_precise_wait,
        };
        let events = (libc::EPOLLIN | libc::EPOLLET) as u32;
        polls.control(libc::EPOLL_CTL_ADD, wake_up.as_raw_fd(), events)?;
        Ok(polls)
    }

    /// epoll and poll(2) use the same bits for `events`.
    pub fn add(&mut self, descriptor: RawFd, events: u32, key: usize, done: &mut Completions) {
        let waiters = self.waiters.entry(descriptor).or_default();
        waiters.push(Waiter { key, events });
        self.arm(descriptor, done);
    }

    /// Does nothing if the poll has already completed.
    pub fn cancel(&mut self, descriptor: RawFd, key: usize, done: &mut Completions) {
        self.complete(
            descriptor,
            |waiter| waiter.key == key,
            -libc::ECANCELED,
            done,
        );
    }

    /// Waits at most `timeout` for an event, and completes all polls that are ready.
    pub fn wait(&mut self, mut timeout: Duration, done: &mut Completions) {
        loop {
            let count = match self.fetch_events(std::mem::take(&mut timeout)) {
                Ok(count) => count,
                // This also follows a SIGSTOP. Look again, so that tasks see what has arrived before they see their timeouts.
                Err(Errno::INTR) => continue,
                Err(error) => panic!("epoll_wait failed: {error}"),
            };
            for index in 0..count {
                let libc::epoll_event { events, u64: data } = self.events[index];
                let is_ready = |waiter: &Waiter| waiter.events & events != 0;
                self.complete(data as RawFd, is_ready, events as i32, done);
                self.arm(data as RawFd, done);
            }
            if count < EVENTS_PER_CALL_MAX {
                return;
            }
        }
    }

    fn fetch_events(&mut self, timeout: Duration) -> Result<usize, Errno> {
        let (epoll, events) = (self.epoll.as_raw_fd(), self.events.as_mut_ptr());
        let count_max = EVENTS_PER_CALL_MAX as libc::c_int;
        if !timeout.is_zero() {
            let timeout = Timespec::try_from(timeout).expect("an executor's sleep is bounded");
            if self.has_precise_wait {
                let (call, no_mask) = (libc::SYS_epoll_pwait2, ptr::null::<libc::sigset_t>());
                // SAFETY: `events` has room for `count_max` entries, and `Timespec` has the kernel's layout.
                match checked(unsafe {
                    libc::syscall(
                        call,
                        epoll,
                        events,
                        count_max,
                        &raw const timeout,
                        no_mask,
                        0_usize,
                    )
                }) {
                    result @ (Ok(_) | Err(Errno::INTR)) => return result,
                    Err(_unknown_or_denied) => self.has_precise_wait = false,
                }
            }
            rustix::event::poll(
                &mut [PollFd::new(&self.epoll, PollFlags::IN)],
                Some(&timeout),
            )?;
        }
        // SAFETY: `events` has room for `count_max` entries.
        checked(unsafe { libc::epoll_wait(epoll, events, count_max, 0) }.into())
    }

    /// Asks for one event that any of the descriptor's waiters wants. If the kernel refuses, their polls fail.
    fn arm(&mut self, descriptor: RawFd, done: &mut Completions) {
        let Some(waiters) = self.waiters.get(&descriptor) else {
            return;
        };
        let once = libc::EPOLLONESHOT as u32;
        let events = waiters.iter().fold(once, |all, waiter| all | waiter.events);
        let armed = match self.control(libc::EPOLL_CTL_MOD, descriptor, events) {
            Err(Errno::NOENT) => self.control(libc::EPOLL_CTL_ADD, descriptor, events),
            modified => modified,
        };
        if let Err(error) = armed {
            self.complete(descriptor, |_| true, -error.raw_os_error(), done);
        }
    }

    fn control(&self, operation: libc::c_int, descriptor: RawFd, events: u32) -> Result<(), Errno> {
        let mut event = libc::epoll_event {
            events,
            u64: descriptor as u64,
        };
        // SAFETY: the kernel only reads `event`, during the call.
        let result = unsafe {
            libc::epoll_ctl(
                self.epoll.as_raw_fd(),
                operation,
                descriptor,
                &raw mut event,
            )
        };
        checked(result.into()).map(drop)
    }

    fn complete(
        &mut self,
        descriptor: RawFd,
        is_complete: impl Fn(&Waiter) -> bool,
        result: i32,
        done: &mut Completions,
    ) {
        let Some(waiters) = self.waiters.get_mut(&descriptor) else {
            return;
        };
        let completed = waiters.iter().filter(|waiter| is_complete(waiter));
        done.extend(completed.map(|waiter| (waiter.key, result)));
        waiters.retain(|waiter| !is_complete(waiter));
        if waiters.is_empty() {
            self.waiters.remove(&descriptor);
        }
    }
}
