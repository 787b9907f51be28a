//! The state of a producer's connection to one broker.

use rustix::event::{PollFd, PollFlags};

use super::link::Link;

/// If a connection with requests in flight makes no progress for this long, the producer suspects a leader change.
pub const SILENCE_NS: u64 = 1_000_000_000;

/// The connection to one broker or, if it is down, the time at which to reconnect.
pub enum Path {
    Up { link: Box<Link>, free_since_ns: u64 },
    Down { retry_ns: u64 },
}

impl Path {
    pub fn is_ready(&self, in_flight_max: usize) -> bool {
        matches!(self, Self::Up { link, .. } if !link.is_writing() && link.in_flight_count() < in_flight_max && !link.awaits_login())
    }

    pub fn poll_fd(&self) -> Option<PollFd<'_>> {
        match self {
            Self::Up { link, .. } if link.is_writing() => Some(PollFd::from_borrowed_fd(
                link.fd(),
                PollFlags::IN | PollFlags::OUT,
            )),
            Self::Up { link, .. } => Some(PollFd::from_borrowed_fd(link.fd(), PollFlags::IN)),
            Self::Down { .. } => None,
        }
    }

    pub fn is_silent(&self, now_ns: u64) -> bool {
        !self.is_idle()
            && matches!(self, Self::Up { free_since_ns, .. } if now_ns > free_since_ns + SILENCE_NS)
    }

    pub fn is_idle(&self) -> bool {
        !matches!(self, Self::Up { link, .. } if link.in_flight_count() > 0)
    }
}
