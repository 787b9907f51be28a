//! Real (not simulated) TCP sockets. No call blocks: a task waits until the executor's driver reports that the socket is ready.

use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll, ready};

use futures_lite::FutureExt;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{Domain, Protocol, Socket, Type};

use crate::driver::readiness::Readiness;

/// The most buffers that one vectored write accepts (the kernel's UIO_MAXIOV).
const SLICES_PER_CALL_MAX: usize = 1024;

/// A connected, non-blocking socket. One task may read while another writes.
pub(super) struct TcpStream {
    socket: Socket,
    readable: RefCell<Option<Readiness>>,
    writable: RefCell<Option<Readiness>>,
    /// The socket is new or the last read emptied it. The next read then waits for readiness first, which saves a `recv` that would fail.
    is_drained: Cell<bool>,
    has_received: Cell<bool>,
}

impl TcpStream {
    pub fn new(socket: Socket) -> Self {
        Self {
            socket,
            readable: RefCell::default(),
            writable: RefCell::default(),
            is_drained: Cell::new(true),
            has_received: Cell::new(false),
        }
    }

    pub async fn connect(peer: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(peer),
            Type::STREAM.nonblocking(),
            Some(Protocol::TCP),
        )?;
        socket.set_tcp_nodelay(true)?;
        // On a non-blocking socket, calling `connect` again reports the outcome of the first call.
        while let Err(error) = socket.connect(&peer.into()) {
            match error.raw_os_error() {
                Some(libc::EINPROGRESS | libc::EALREADY | libc::EINTR) => {
                    Readiness::to_write(&socket).await
                }
                Some(libc::EISCONN) => break,
                _ => return Err(error),
            }
        }
        Ok(Self::new(socket))
    }

    pub fn into_socket(self) -> Socket {
        self.socket
    }

    pub fn has_received(&self) -> bool {
        self.has_received.get()
    }

    pub fn has_ended(&self) -> bool {
        let mut asked = [PollFd::new(&self.socket, PollFlags::RDHUP)];
        poll(&mut asked, Some(&Timespec::default())).is_ok_and(|ready_count| ready_count > 0)
    }

    pub fn shutdown(&self, how: Shutdown) {
        let _already_reset = self.socket.shutdown(how);
    }

    pub fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let wait = || Readiness::to_read(&self.socket);
        let mut readable = self.readable.borrow_mut();
        if self.is_drained.take() {
            *readable = Some(wait());
        }
        // SAFETY: the types have the same layout, and the kernel writes only initialised bytes.
        let room = unsafe { &mut *(std::ptr::from_mut(buffer) as *mut [MaybeUninit<u8>]) };
        let receive = || self.socket.recv_with_flags(room, libc::MSG_DONTWAIT);
        let received_bytes = ready!(poll_attempts(cx, &mut readable, wait, receive))?;
        self.is_drained
            .set((1..buffer.len()).contains(&received_bytes));
        self.has_received.set(true);
        Poll::Ready(Ok(received_bytes))
    }

    pub fn poll_write(
        &self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let parts = &parts[..parts.len().min(SLICES_PER_CALL_MAX)];
        let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
        let send = || self.socket.send_vectored_with_flags(parts, flags);
        let wait = || Readiness::to_write(&self.socket);
        poll_attempts(cx, &mut self.writable.borrow_mut(), wait, send)
    }
}

impl AsRawFd for TcpStream {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

/// Retries the non-blocking call `attempt` until it no longer fails with `WouldBlock`, and waits for readiness in between.
fn poll_attempts(
    cx: &mut Context<'_>,
    waiting: &mut Option<Readiness>,
    wait: impl Fn() -> Readiness,
    mut attempt: impl FnMut() -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        if let Some(readiness) = waiting {
            ready!(readiness.poll(cx));
            *waiting = None;
        }
        match attempt() {
            Err(error) if must_wait(&error) => *waiting = Some(wait()),
            result => return Poll::Ready(result),
        }
    }
}

fn must_wait(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    )
}

#[derive(Debug)]
pub(super) struct TcpListener(Socket);

impl TcpListener {
    /// Wraps `socket`, which must already be listening and non-blocking.
    pub fn new(socket: Socket) -> Self {
        Self(socket)
    }

    /// Accepts the next connection. This is cancel-safe: dropping the future loses no connection.
    pub async fn accept(&self) -> io::Result<Socket> {
        loop {
            match self.0.accept() {
                Err(error) if must_wait(&error) => Readiness::to_read(&self.0).await,
                result => return result.map(|(socket, _peer)| socket),
            }
        }
    }
}

impl Drop for TcpListener {
    /// Shuts the socket down to free its port immediately. After a plain close, a pending io_uring poll keeps it open until cancelled.
    fn drop(&mut self) {
        let _not_listening = self.0.shutdown(Shutdown::Both);
    }
}
