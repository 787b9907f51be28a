//! Encrypts and decrypts the bytes of one connection.
//!
//! rustls takes ciphertext 4 KiB at a time. To save system calls, a read takes as much from the socket as the caller has room for, into a
//! buffer that all connections of the executor share. A write encrypts several records and sends them with one call.
//!
//! Between calls a connection buffers at most four TLS records: an incomplete one, one of plaintext that did not fit in the caller's buffer, one
//! of ciphertext after that, and one that the socket has not accepted yet. Larger unsent writes count against `UNSENT_BYTES_PER_EXECUTOR_MAX`.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, IoSlice, Write};
use std::task::{Context, Poll, Waker, ready};

use smallvec::SmallVec;

use super::connection::Socket;
use crate::tls::explain;

const PLAINTEXT_BYTES_PER_RECORD_MAX: usize = 16 * 1024;

/// An upper bound on the bytes that TLS adds to a record (header, nonce and authentication tag) in any supported cipher suite.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// An upper bound on the plaintext of any TLS record, and on the encrypted size of an ordinary TLS record.
pub(super) const RECORD_BYTES: usize = PLAINTEXT_BYTES_PER_RECORD_MAX + RECORD_OVERHEAD_BYTES;

/// The memory budget for each TLS connection: four TLS records and the session's state. A handshake buffers at most 64 KiB.
pub const TLS_BYTES_PER_CONNECTION: usize = 80 * 1024;

/// The limits on the ciphertext of one read and on the plaintext of one write. They are small enough that the data stays in the CPU cache
/// between the system call and the cipher.
const READ_BYTES_MAX: usize = 256 * 1024;
const WRITE_BYTES_MAX: usize = 128 * 1024;

/// While the connections of an executor hold this many encrypted but unsent bytes, each write encrypts only one TLS record.
const UNSENT_BYTES_PER_EXECUTOR_MAX: usize = 4 * 1024 * 1024;

thread_local! {
    /// The receive buffer that all TLS connections of this executor share. It is allocated at the first TLS read.
    static CIPHERTEXT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static UNSENT_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// A session whose handshake is complete.
#[derive(Debug)]
pub(super) struct TlsSession {
    tls: rustls::Connection,
    /// Ciphertext that was read from the socket but not decrypted yet, because the caller's buffer was full.
    undecrypted: Vec<u8>,
    has_peer_finished: bool,
}

/// A guard that counts an encrypted but unsent write in `UNSENT_BYTES`, until the guard is dropped.
pub(super) struct Unsent {
    pub plaintext_bytes: usize,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        UNSENT_BYTES.set(UNSENT_BYTES.get() - self.plaintext_bytes);
    }
}

impl TlsSession {
    pub fn new(mut tls: rustls::Connection) -> Self {
        assert!(!tls.is_handshaking(), "the handshake is complete");
        // Turn off rustls's limit on its send buffer. `encrypt` limits how much is buffered instead.
        tls.set_buffer_limit(None);
        Self {
            tls,
            undecrypted: Vec::new(),
            has_peer_finished: false,
        }
    }

    /// Reads plaintext into `out`. Returns 0 at the end of the stream, with or without a TLS close_notify. That is safe because requests and
    /// responses have a length prefix, so a truncated one is detected anyway.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        socket: &Socket,
        out: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut earlier = std::mem::take(&mut self.undecrypted);
        let mut rest = &earlier[..];
        let filled_bytes = self.decrypt(&mut rest, out)?;
        if !rest.is_empty() {
            let used_bytes = earlier.len() - rest.len();
            earlier.drain(..used_bytes);
            self.undecrypted = earlier;
        }
        while filled_bytes < out.len() && !self.has_peer_finished {
            match self.poll_receive(cx, socket, &mut out[filled_bytes..]) {
                Poll::Ready(Ok(0)) => {}
                Poll::Ready(Ok(bytes)) => return Poll::Ready(Ok(filled_bytes + bytes)),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending if filled_bytes > 0 => break,
                Poll::Pending => {
                    // Make an empty read so that an idle connection releases memory: rustls shrinks its buffer only at the start of a read.
                    let _would_block = self.tls.read_tls(&mut NothingYet);
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(filled_bytes))
    }

    /// Reads from the socket once and decrypts into `out`. Returns the number of plaintext bytes, which is 0 while a TLS record is incomplete.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        socket: &Socket,
        out: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let wanted_bytes =
            out.len() + out.len().div_ceil(PLAINTEXT_BYTES_PER_RECORD_MAX) * RECORD_OVERHEAD_BYTES;
        CIPHERTEXT.with_borrow_mut(|ciphertext| {
            ciphertext.resize(READ_BYTES_MAX, 0);
            let room = &mut ciphertext[..wanted_bytes.clamp(RECORD_BYTES, READ_BYTES_MAX)];
            let received_bytes = ready!(socket.poll_read(cx, room))?;
            self.has_peer_finished = received_bytes == 0;
            let mut rest = &room[..received_bytes];
            let filled_bytes = self.decrypt(&mut rest, out)?;
            self.undecrypted = rest.to_vec();
            Poll::Ready(Ok(filled_bytes))
        })
    }

    /// Decrypts into `out` as much as fits, and advances `ciphertext` past the bytes used. Ciphertext is left over only if `out` is full.
    fn decrypt(&mut self, ciphertext: &mut &[u8], out: &mut [u8]) -> io::Result<usize> {
        assert!(
            self.undecrypted.is_empty(),
            "earlier ciphertext is decrypted first"
        );
        let mut filled_bytes = 0;
        while filled_bytes < out.len() {
            let mut plaintext = self.tls.reader();
            match plaintext.fill_buf() {
                Ok([]) => {
                    self.has_peer_finished = true;
                    *ciphertext = &[];
                    return Ok(filled_bytes);
                }
                Ok(record) => {
                    let bytes = record.len().min(out.len() - filled_bytes);
                    out[filled_bytes..][..bytes].copy_from_slice(&record[..bytes]);
                    plaintext.consume(bytes);
                    filled_bytes += bytes;
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if ciphertext.is_empty() => break,
                Err(_) => {
                    self.tls.read_tls(ciphertext)?;
                    self.tls.process_new_packets().map_err(|error| {
                        io::Error::new(io::ErrorKind::InvalidData, explain(&error))
                    })?;
                }
            }
        }
        Ok(filled_bytes)
    }

    /// Encrypts the start of `parts`. `poll_flush` must complete before the next call.
    pub fn encrypt(&mut self, parts: &[IoSlice<'_>]) -> io::Result<Unsent> {
        let mut room_bytes = if UNSENT_BYTES.get() < UNSENT_BYTES_PER_EXECUTOR_MAX {
            WRITE_BYTES_MAX
        } else {
            PLAINTEXT_BYTES_PER_RECORD_MAX
        };
        let taken = parts.iter().map_while(|part| {
            let bytes = (room_bytes > 0).then(|| part.len().min(room_bytes))?;
            room_bytes -= bytes;
            Some(IoSlice::new(&part[..bytes]))
        });
        let taken: SmallVec<IoSlice<'_>, 16> = taken.collect();
        let plaintext_bytes = self.tls.writer().write_vectored(&taken)?;
        UNSENT_BYTES.set(UNSENT_BYTES.get() + plaintext_bytes);
        Ok(Unsent { plaintext_bytes })
    }

    pub fn poll_flush(&mut self, cx: &mut Context<'_>, socket: &Socket) -> Poll<io::Result<()>> {
        poll_flush(&mut self.tls, cx, socket)
    }

    /// Sends TLS's close_notify alert, which ends the stream, if the socket has room for it.
    pub fn finish(&mut self, socket: &Socket) {
        self.tls.send_close_notify();
        let _best_effort = self.poll_flush(&mut Context::from_waker(Waker::noop()), socket);
    }
}

/// Completes when the kernel has accepted all bytes that rustls wants to send.
pub(super) fn poll_flush(
    tls: &mut rustls::Connection,
    cx: &mut Context<'_>,
    socket: &Socket,
) -> Poll<io::Result<()>> {
    while tls.wants_write() {
        ready!(as_poll(tls.write_tls(&mut Polled { cx, socket })))?;
    }
    Poll::Ready(Ok(()))
}

/// Passes the next handshake bytes from the socket to rustls. Returns their number, which is 0 at the end of the stream.
pub(super) fn poll_feed(
    tls: &mut rustls::Connection,
    cx: &mut Context<'_>,
    socket: &Socket,
) -> Poll<io::Result<usize>> {
    as_poll(tls.read_tls(&mut Polled { cx, socket }))
}

/// Adapts a socket to the `Read` and `Write` interface of rustls. `WouldBlock` means that the task will be woken.
struct Polled<'a, 'waker> {
    cx: &'a mut Context<'waker>,
    socket: &'a Socket,
}

impl io::Read for Polled<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        as_result(self.socket.poll_read(self.cx, buffer))
    }
}

impl Write for Polled<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        as_result(self.socket.poll_copy(self.cx, parts))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct NothingYet;

impl io::Read for NothingYet {
    fn read(&mut self, _buffer: &mut [u8]) -> io::Result<usize> {
        as_result(Poll::Pending)
    }
}

fn as_result(poll: Poll<io::Result<usize>>) -> io::Result<usize> {
    match poll {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

fn as_poll(result: io::Result<usize>) -> Poll<io::Result<usize>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}
