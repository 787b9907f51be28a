//! A TCP connection, split into a read half and a write half for two tasks on the same executor.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::ManuallyDrop;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsRawFd;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};

use super::Accepted;
use super::error::{ConnectionOperation, NetError};
use super::tcp::TcpStream;
use super::tls_session::{RECORD_BYTES, TlsSession};
use crate::executor::yield_if_needed;
#[cfg(test)]
use crate::memory::recv::RecvBuf;
#[cfg(feature = "simulation")]
use crate::simulation::{self, SimulatedAccepted, SimulatedStream};

/// A connection of one executor. Dropping both halves closes it.
pub struct Connection {
    stream: Rc<Stream>,
}

struct Stream {
    socket: Socket,
    peer: SocketAddr,
    /// The TLS session, which the TLS handshake sets. The `RefCell` is never borrowed across an await.
    tls: OnceCell<Box<RefCell<TlsSession>>>,
}

pub(super) enum Socket {
    Real(TcpStream),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedStream),
}

impl Drop for Stream {
    /// Shuts the socket down, so that the peer sees EOF at once. A plain close takes effect only when io_uring releases its poll requests.
    fn drop(&mut self) {
        self.socket.shutdown(Shutdown::Both);
    }
}

impl Socket {
    pub fn shutdown(&self, how: Shutdown) {
        match self {
            Socket::Real(tcp) => tcp.shutdown(how),
            #[cfg(feature = "simulation")]
            Socket::Simulated(stream) => match how {
                Shutdown::Write => stream.finish(),
                Shutdown::Read | Shutdown::Both => stream.close(),
            },
        }
    }

    pub fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Real(tcp) => tcp.poll_read(cx, buffer),
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => stream.poll_read(cx, buffer),
        }
    }

    /// Writes as many bytes of `parts` as the socket accepts, and returns their number.
    pub fn poll_copy(
        &self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Real(tcp) => tcp.poll_write(cx, parts),
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => stream.poll_write(cx, parts),
        }
    }

    /// Copies the bytes that have arrived without consuming them, and returns their number. `None`: the stream has ended.
    pub fn peek_now(&self, buffer: &mut [u8]) -> Option<usize> {
        let descriptor = match self {
            Self::Real(tcp) => tcp.as_raw_fd(),
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => return None,
        };
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        // SAFETY: the descriptor is open as long as the socket, and the buffer is borrowed for the length of the call.
        match unsafe { libc::recv(descriptor, buffer.as_mut_ptr().cast(), buffer.len(), flags) } {
            0 => None,
            ..0 => (io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock).then_some(0),
            bytes => Some(bytes as usize),
        }
    }
}

impl Stream {
    fn new(socket: Socket, peer: SocketAddr) -> Rc<Self> {
        Rc::new(Self {
            socket,
            peer,
            tls: OnceCell::new(),
        })
    }

    /// Encrypts and sends the start of `parts`, and returns the number of plaintext bytes sent. Completes only when the kernel has accepted all
    /// the ciphertext, so none stays buffered between writes.
    async fn write_encrypted(
        &self,
        tls: &RefCell<TlsSession>,
        parts: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let unsent = tls.borrow_mut().encrypt(parts)?;
        poll_fn(|cx| tls.borrow_mut().poll_flush(cx, &self.socket)).await?;
        Ok(unsent.plaintext_bytes)
    }

    fn error(&self, operation: ConnectionOperation, source: io::Error) -> NetError {
        NetError::Connection {
            operation,
            peer: self.peer,
            source,
        }
    }
}

impl Connection {
    pub(super) fn new(socket: socket2::Socket, peer: SocketAddr) -> Self {
        let socket = Socket::Real(TcpStream::new(socket));
        Self {
            stream: Stream::new(socket, peer),
        }
    }

    #[cfg(feature = "simulation")]
    pub(super) fn simulated(stream: SimulatedStream, peer: SocketAddr) -> Self {
        let socket = Socket::Simulated(stream);
        Self {
            stream: Stream::new(socket, peer),
        }
    }

    /// Connects to `peer`.
    pub async fn connect(peer: SocketAddr) -> Result<Self, NetError> {
        let failed = |source| NetError::Connection {
            operation: ConnectionOperation::Connect,
            peer,
            source,
        };
        #[cfg(feature = "simulation")]
        if simulation::here().is_some() {
            let stream = simulation::connect(peer).await.map_err(failed)?;
            return Ok(Self::simulated(stream, peer));
        }
        let socket = Socket::Real(TcpStream::connect(peer).await.map_err(failed)?);
        Ok(Self {
            stream: Stream::new(socket, peer),
        })
    }

    pub(super) fn socket(&self) -> &Socket {
        &self.stream.socket
    }

    pub(super) fn encrypt_with(&self, session: TlsSession) {
        let is_first = self.stream.tls.set(Box::new(RefCell::new(session))).is_ok();
        assert!(is_first, "a connection has one handshake");
    }

    pub fn split(self) -> (Reader, Writer) {
        (
            Reader {
                stream: Rc::clone(&self.stream),
            },
            Writer {
                stream: self.stream,
            },
        )
    }

    /// Returns a handle that sets how many bytes must arrive before the read half is woken.
    pub fn low_water_mark(&self) -> LowWaterMark {
        LowWaterMark {
            stream: Rc::downgrade(&self.stream),
            mark_bytes: Cell::new(1),
        }
    }

    /// Returns a handle with which a task other than the reader and the writer can close the connection.
    pub fn closer(&self) -> Closer {
        Closer {
            stream: Rc::downgrade(&self.stream),
        }
    }
}

/// The read half of a connection.
pub struct Reader {
    stream: Rc<Stream>,
}

impl Reader {
    /// Detaches the connection from this executor, so that another executor can continue with the unread bytes. Panics if `writer` belongs
    /// to another connection.
    pub fn release(self, writer: Writer) -> io::Result<Accepted> {
        drop(writer);
        // Do not drop the stream: its `Drop` would shut the socket down.
        let mut stream =
            ManuallyDrop::new(Rc::into_inner(self.stream).expect("both halves are here"));
        let tls = stream.tls.take().map(|tls| Box::new(tls.into_inner()));
        // SAFETY: the stream is never dropped, and its socket is not used through it again.
        match unsafe { std::ptr::read(&raw const stream.socket) } {
            Socket::Real(tcp) => Accepted::new(tcp.into_socket().into(), tls),
            #[cfg(feature = "simulation")]
            Socket::Simulated(socket) => Ok(Accepted::simulated(SimulatedAccepted::new(
                socket,
                stream.peer,
            ))),
        }
    }

    /// Waits for bytes, and copies as many as fit into `buffer`. Returns 0 at the end of the stream. Prefer a large buffer: one call then takes
    /// all that has arrived, and each call that empties the socket costs an io_uring poll request. Panics if `buffer` is empty.
    pub async fn read(&mut self, buffer: &mut [u8]) -> Result<usize, NetError> {
        assert!(
            !buffer.is_empty(),
            "a read into an empty buffer would look like the end of the stream"
        );
        let stream = &*self.stream;
        let received = poll_fn(|cx| match stream.tls.get() {
            None => stream.socket.poll_read(cx, buffer),
            Some(tls) => tls.borrow_mut().poll_read(cx, &stream.socket, buffer),
        });
        received
            .await
            .map_err(|source| stream.error(ConnectionOperation::Read, source))
    }

    /// Appends received bytes to `buffer`. Panics if the buffer is full.
    #[cfg(test)]
    pub(crate) async fn read_into(&mut self, buffer: &mut RecvBuf) -> Result<usize, NetError> {
        let received_bytes = self.read(buffer.unfilled()).await?;
        buffer.advance(received_bytes);
        Ok(received_bytes)
    }
}

/// The write half of a connection.
pub struct Writer {
    stream: Rc<Stream>,
}

impl Writer {
    /// Sends all slices in order, without concatenating them. Advances `parts`, so after an error they show where sending stopped.
    /// Calls `progressed` each time the socket accepts some bytes.
    pub async fn write_all(
        &mut self,
        mut parts: &mut [IoSlice<'_>],
        progressed: impl Fn(),
    ) -> Result<(), NetError> {
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let sent_bytes = self.write_some(parts).await?;
            IoSlice::advance_slices(&mut parts, sent_bytes);
            progressed();
        }
        Ok(())
    }

    /// Waits until the socket has room, and sends the start of `parts`, whose first slice must not be empty. Returns how many bytes.
    pub async fn write_some(&mut self, parts: &[IoSlice<'_>]) -> Result<usize, NetError> {
        let stream = &*self.stream;
        let sent = match stream.tls.get() {
            Some(tls) => stream.write_encrypted(tls, parts).await,
            None => poll_fn(|cx| stream.socket.poll_copy(cx, parts)).await,
        };
        let sent_bytes = sent.map_err(|source| stream.error(ConnectionOperation::Write, source))?;
        // Without this yield, a peer that reads as fast as we send would let this task monopolize the core.
        yield_if_needed().await;
        Ok(sent_bytes)
    }

    /// Half-closes the connection: shuts down the write side. Bytes that were already sent still arrive.
    pub fn finish(&mut self) {
        if let Some(tls) = self.stream.tls.get() {
            tls.borrow_mut().finish(&self.stream.socket);
        }
        self.stream.socket.shutdown(Shutdown::Write);
    }
}

/// Sets how many bytes must arrive before a waiting read is woken (SO_RCVLOWAT in socket(7)). The end of the stream or an error always
/// wakes the read. This handle does not keep the connection open.
pub struct LowWaterMark {
    stream: Weak<Stream>,
    mark_bytes: Cell<usize>,
}

impl LowWaterMark {
    pub fn bytes(&self) -> usize {
        self.mark_bytes.get()
    }

    /// Sets the low-water mark. Lowering it below the bytes that have arrived wakes a waiting read. The kernel grows the receive buffer to twice
    /// the mark, and caps the mark by `net.ipv4.tcp_rmem`. If the kernel rejects the value, the previous mark stays in effect.
    pub fn set(&self, bytes: usize) {
        let bytes = bytes.max(1);
        if bytes == self.mark_bytes.get() {
            return;
        }
        let Some(stream) = self.stream.upgrade() else {
            return;
        };
        // With TLS, lower the mark by one TLS record: the session may have read an incomplete record already, which the socket no longer counts.
        let held_bytes = stream.tls.get().map_or(0, |_| RECORD_BYTES);
        let in_socket = |bytes: usize| bytes.saturating_sub(held_bytes).max(1);
        if in_socket(bytes) == in_socket(self.mark_bytes.get()) {
            return self.mark_bytes.set(bytes);
        }
        let Ok(value) = libc::c_int::try_from(in_socket(bytes)) else {
            return;
        };
        let descriptor = match &stream.socket {
            Socket::Real(tcp) => tcp.as_raw_fd(),
            #[cfg(feature = "simulation")]
            Socket::Simulated(stream) => {
                stream.set_low_water(bytes);
                self.mark_bytes.set(bytes);
                return;
            }
        };
        // SAFETY: the descriptor is open as long as the stream, and the value is borrowed for the length of the call.
        let result = unsafe {
            libc::setsockopt(
                descriptor,
                libc::SOL_SOCKET,
                libc::SO_RCVLOWAT,
                (&raw const value).cast(),
                size_of::<libc::c_int>() as libc::socklen_t,
            )
        };
        if result == 0 {
            self.mark_bytes.set(bytes);
        }
    }
}

/// Lets a task other than the reader and the writer close a connection. Both halves then see the end of the stream. This handle does not
/// keep the connection open.
#[derive(Clone)]
pub struct Closer {
    stream: Weak<Stream>,
}

impl Closer {
    /// The bytes in the kernel's send queue, if known.
    pub fn queued_bytes(&self) -> Option<usize> {
        let stream = self.stream.upgrade()?;
        let descriptor = match &stream.socket {
            Socket::Real(tcp) => Some(tcp.as_raw_fd()),
            #[cfg(feature = "simulation")]
            Socket::Simulated(_) => None,
        }?;
        let mut bytes: libc::c_int = 0;
        // SAFETY: the descriptor is open as long as the stream, and the call writes one int.
        let result = unsafe { libc::ioctl(descriptor, libc::TIOCOUTQ, &raw mut bytes) };
        (result == 0).then_some(bytes as usize)
    }

    /// Whether a read has completed on the connection. Always false in the simulation.
    pub fn has_received(&self) -> bool {
        self.stream
            .upgrade()
            .is_some_and(|stream| match &stream.socket {
                Socket::Real(tcp) => tcp.has_received(),
                #[cfg(feature = "simulation")]
                Socket::Simulated(_) => false,
            })
    }

    /// Whether no further bytes can arrive, even if some are still unread.
    pub fn has_ended(&self) -> bool {
        self.stream
            .upgrade()
            .is_none_or(|stream| match &stream.socket {
                Socket::Real(tcp) => tcp.has_ended(),
                #[cfg(feature = "simulation")]
                Socket::Simulated(stream) => stream.has_ended(),
            })
    }

    pub fn close(&self) {
        if let Some(stream) = self.stream.upgrade() {
            stream.socket.shutdown(Shutdown::Both);
        }
    }
}
