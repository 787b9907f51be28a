//! Waits until a descriptor can be read or written.
//!
//! The caller then transfers the bytes with an ordinary system call. So the kernel holds no buffer for an idle connection, and dropping a pending
//! read loses no data.

use std::future::Future;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_lite::FutureExt;

use super::operation::Operation;
use super::request::Request;
use super::timer::Timer;

/// The delay before a retry when a poll has failed, or has reported only events that were not asked for. io_uring always reports the peer's
/// half-close (POLLRDHUP), so without the delay a writer with a full send buffer would spin.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A future that completes when a read or write on the descriptor is worth trying. That call may still fail with `WouldBlock`.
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
        let descriptor = descriptor.as_raw_fd();
        let poll = Operation::start(Request::Poll { descriptor, events });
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
