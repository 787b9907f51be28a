//! Waits until a descriptor can be read or written.
//!
//! The caller then moves the bytes with an ordinary system call. So the kernel holds no buffer of an idle connection, and a read that is
//! dropped loses nothing.

use std::future::Future;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_lite::FutureExt;
use io_uring::{opcode, types};

use super::operation::{Held, Operation};
use super::timer::Timer;

/// The wait after a poll that failed, or that reported only other events. io_uring always reports that the peer has finished sending, so
/// a writer with a full socket would otherwise spin.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Completes when the next attempt is worthwhile. That attempt may still find that it would block.
#[derive(Debug)]
pub struct Readiness {
    events: u32,
    poll: Operation,
    pause: Option<Timer>,
}

impl Readiness {
    pub fn to_read(descriptor: &impl AsRawFd) -> Self {
        Self::new(descriptor, libc::POLLIN | libc::POLLRDHUP)
    }

    pub fn to_write(descriptor: &impl AsRawFd) -> Self {
        Self::new(descriptor, libc::POLLOUT)
    }

    fn new(descriptor: &impl AsRawFd, events: libc::c_short) -> Self {
        let events = (events | libc::POLLERR | libc::POLLHUP) as u32;
        let entry = opcode::PollAdd::new(types::Fd(descriptor.as_raw_fd()), events);
        // SAFETY: the entry refers to no memory.
        let poll = unsafe { Operation::start(entry.build(), Held::Poll) };
        Self {
            events,
            poll,
            pause: None,
        }
    }
}

impl Future for Readiness {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.pause.is_none()
            && ready!(self.poll.poll(cx)).is_ok_and(|events| events & self.events != 0)
        {
            return Poll::Ready(());
        }
        self.pause
            .get_or_insert_with(|| Timer::after(RETRY_PAUSE))
            .poll(cx)
    }
}
