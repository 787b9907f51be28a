//! Carries wake-ups from other threads to an executor. They cost a system call only if the executor sleeps.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::task::{Context, Waker};

use crossbeam::queue::SegQueue;
use futures_lite::FutureExt;
use rustix::event::{EventfdFlags, eventfd};

use crate::ring::readiness::Readiness;
use crate::ring::{Ring, Wait};

pub(super) struct Mailbox<T> {
    /// At most one wake-up per waker.
    messages: SegQueue<T>,
    is_asleep: AtomicBool,
    event: OwnedFd,
}

impl<T> Mailbox<T> {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            messages: SegQueue::new(),
            is_asleep: AtomicBool::new(false),
            event: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
        })
    }

    pub fn send(&self, message: T) {
        self.messages.push(message);
        // With the fence in `sleep`: either this thread sees the flag, or the executor sees the message.
        fence(Ordering::SeqCst);
        if self.is_asleep.load(Ordering::Relaxed) && self.is_asleep.swap(false, Ordering::Relaxed) {
            let written = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
            written.expect("the eventfd's counter is far from its limit");
        }
    }

    /// The messages that are here now.
    pub fn take(&self) -> impl Iterator<Item = T> {
        (0..self.messages.len()).map_while(|_| self.messages.pop())
    }

    /// Sleeps in the ring, unless a message is here. `armed` keeps the poll of the eventfd between calls.
    pub fn sleep(&self, ring: &Ring, armed: &mut Option<Readiness>) {
        let cx = &mut Context::from_waker(Waker::noop());
        if armed.as_mut().is_none_or(|poll| poll.poll(cx).is_ready()) {
            let _was_zero = rustix::io::read(&self.event, &mut [0; 8]);
            *armed = Some(Readiness::to_read(&self.event));
        }
        self.is_asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        ring.poll(if self.messages.is_empty() {
            Wait::ForEvent
        } else {
            Wait::No
        });
        self.is_asleep.store(false, Ordering::Relaxed);
    }
}
