//! Puts bytes into a socket without waiting: by copying them (`sendmsg`), or by lending their pages (`vmsplice` and `splice`).
//!
//! Lending is to the cache what `sendfile` is to the page cache. The pages go through a pipe, of which each executor has one. The pipe is
//! empty between calls, so a slow client never holds it. If the system has no pipe to spare, or forbids these calls, the bytes are copied.

use std::cell::RefCell;
use std::io::{self, IoSlice, PipeReader, PipeWriter, Read};
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::ptr;

use crate::memory::page_allocator;
use corelog_base::model::limits::PAGE_BYTES;

/// The most slices that one call takes (the kernel's UIO_MAXIOV).
const SLICES_PER_CALL_MAX: usize = 1024;

/// A shorter run is copied: lending it would cost more in system calls than it saves.
const LENT_RUN_BYTES_MIN: usize = 64 * 1024;

/// The most that one call lends. What the socket does not take of it is taken out of the pipe again.
const PIPE_BYTES: libc::c_int = 256 * 1024;

thread_local! {
    static PIPE: RefCell<Option<(PipeReader, PipeWriter)>> = const { RefCell::new(None) };
}

pub(super) enum Sender {
    Copying,
    /// `splice` has no flag against blocking on the socket, so the socket is made non-blocking before the first call.
    Lending {
        is_non_blocking: bool,
    },
}

impl Sender {
    pub fn lending() -> Self {
        Self::Lending {
            is_non_blocking: false,
        }
    }

    /// Sends some of `parts`, and returns how many bytes.
    pub fn send_now(&mut self, socket: RawFd, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let some = &parts[..parts.len().min(SLICES_PER_CALL_MAX)];
        let Self::Lending { is_non_blocking } = self else {
            return copy(socket, some, 0);
        };
        let Some((start, end)) = first_long_run(some) else {
            return copy(socket, some, 0);
        };
        if start > 0 {
            return copy(socket, &some[..start], libc::MSG_MORE);
        }
        if !*is_non_blocking {
            // SAFETY: the caller keeps the socket open.
            rustix::io::ioctl_fionbio(unsafe { BorrowedFd::borrow_raw(socket) }, true)?;
            *is_non_blocking = true;
        }
        lend(socket, &some[..end], end < parts.len()).unwrap_or_else(|| {
            *self = Self::Copying;
            copy(socket, some, 0)
        })
    }

    /// What to copy into a full socket as soon as it has room.
    pub fn first_after_wait<'a>(&self, first: &'a [u8]) -> &'a [u8] {
        match self {
            Self::Lending { .. } if first.len() >= LENT_RUN_BYTES_MIN => &first[..PAGE_BYTES],
            _ => first,
        }
    }
}

/// The indexes between which the first run of slices lies that is worth lending. It ends when it would fill the pipe.
fn first_long_run(parts: &[IoSlice<'_>]) -> Option<(usize, usize)> {
    let (mut start, mut run_bytes) = (0, 0);
    for (index, part) in parts.iter().enumerate() {
        if page_allocator::is_lendable(part) {
            run_bytes += part.len();
            if run_bytes >= PIPE_BYTES as usize {
                return Some((start, index + 1));
            }
        } else if run_bytes >= LENT_RUN_BYTES_MIN {
            return Some((start, index));
        } else {
            (start, run_bytes) = (index + 1, 0);
        }
    }
    (run_bytes >= LENT_RUN_BYTES_MIN).then_some((start, parts.len()))
}

fn copy(socket: RawFd, parts: &[IoSlice<'_>], flags: libc::c_int) -> io::Result<usize> {
    // SAFETY: all zeros is a valid msghdr (no name, no control data, no slices).
    let mut message = unsafe { std::mem::zeroed::<libc::msghdr>() };
    // `IoSlice` has the layout of `iovec` by its documentation, and sendmsg only reads through the pointer.
    message.msg_iov = parts.as_ptr().cast_mut().cast();
    message.msg_iovlen = parts.len() as _;
    let flags = flags | libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: the socket is open, and the message's slices are borrowed for the length of the call.
    byte_count(unsafe { libc::sendmsg(socket, &message, flags) })
}

/// `None`: the system does not allow it, and nothing was sent.
fn lend(socket: RawFd, parts: &[IoSlice<'_>], is_followed: bool) -> Option<io::Result<usize>> {
    let (mut reader, writer) = PIPE.take().or_else(new_pipe)?;
    let piped_bytes = lend_to_pipe(&writer, parts).ok()?;
    let is_followed = is_followed || piped_bytes < parts.iter().map(|part| part.len()).sum();
    let flags = libc::SPLICE_F_NONBLOCK | if is_followed { libc::SPLICE_F_MORE } else { 0 };
    let (from, no_offset) = (reader.as_raw_fd(), ptr::null_mut());
    // SAFETY: both descriptors are open. Rust ignores the SIGPIPE that a closed socket raises.
    let sent =
        byte_count(unsafe { libc::splice(from, no_offset, socket, no_offset, piped_bytes, flags) });
    let left_bytes = (piped_bytes - sent.as_ref().unwrap_or(&0)) as u64;
    if left_bytes == 0 || empty(&mut reader, left_bytes).is_ok() {
        PIPE.set(Some((reader, writer)));
    }
    let is_forbidden = |error: &io::Error| {
        matches!(
            error.raw_os_error(),
            Some(libc::ENOSYS | libc::EPERM | libc::EINVAL)
        )
    };
    Some(sent).filter(|sent| !sent.as_ref().is_err_and(is_forbidden))
}

fn new_pipe() -> Option<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe().ok()?;
    // SAFETY: the descriptor is open. If the system refuses, the pipe keeps its smaller size.
    unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_SETPIPE_SZ, PIPE_BYTES) };
    Some((reader, writer))
}

fn empty(pipe: &mut PipeReader, mut left_bytes: u64) -> io::Result<()> {
    let mut scrap = [0; 32 * 1024];
    while left_bytes > 0 {
        left_bytes -= pipe.read(&mut scrap)? as u64;
    }
    Ok(())
}

/// Makes the pipe refer to as many bytes of `parts` as it has room for. All parts must be lendable.
pub(crate) fn lend_to_pipe(pipe: &PipeWriter, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    parts.iter().for_each(|part| page_allocator::lend(part));
    let (slices, flags) = (parts.as_ptr().cast(), libc::SPLICE_F_NONBLOCK);
    // SAFETY: `IoSlice` has the layout of `iovec`. The bytes never change, and the allocator renews their pages before it reuses them.
    byte_count(unsafe { libc::vmsplice(pipe.as_raw_fd(), slices, parts.len(), flags) })
}

fn byte_count(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_negative| io::Error::last_os_error())
}
