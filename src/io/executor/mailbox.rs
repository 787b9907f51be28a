//! Carries wake-ups from other threads to an executor. They cost a system call only if the executor sleeps.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::task::{Context, Waker};

use crossbeam::queue::SegQueue;
use futures_lite::FutureExt;
use rustix::event::{EventfdFlags, eventfd};

use crate::driver::readiness::Readiness;
use crate::driver::{Driver, Wait};

pub(super) struct Mailbox<T> {
    /// Unbounded, but each task's waker queues at most one wake-up at a time.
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
        // Pairs with the fence in `sleep`: either this thread sees `is_asleep`, or the executor sees the message before it sleeps.
        fence(Ordering::SeqCst);
        if self.is_asleep.load(Ordering::Relaxed) && self.is_asleep.swap(false, Ordering::Relaxed) {
            let written = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
            written.expect("the eventfd's counter is far from its limit");
        }
    }

    /// Removes and returns the messages that are queued now. Messages that arrive during the iteration stay for the next call.
    pub fn take(&self) -> impl Iterator<Item = T> {
        (0..self.messages.len()).map_while(|_| self.messages.pop())
    }

    /// Blocks in the driver until an event arrives, unless a message is queued. `armed` holds the eventfd's poll request between calls.
    pub fn sleep(&self, driver: &Driver, armed: &mut Option<Readiness>) {
        let cx = &mut Context::from_waker(Waker::noop());
        if armed.as_mut().is_none_or(|poll| poll.poll(cx).is_ready()) {
            let _was_zero = rustix::io::read(&self.event, &mut [0; 8]);
            *armed = Some(Readiness::to_read(&self.event));
        }
        self.is_asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        driver.poll(if self.messages.is_empty() {
            Wait::ForEvent
        } else {
            Wait::No
        });
        self.is_asleep.store(false, Ordering::Relaxed);
    }
}
