//! Connecting, reading and writing within a deadline.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::error::ClientError;
use crate::wait::{POLL_INTERVAL, Wait};

use super::stream::Stream;

/// Whether a failed read or write may be tried again. If `wait` sets a time limit, the socket times out every `POLL_INTERVAL` only so that the
/// caller can check that limit.
fn is_retriable(error: &io::Error, wait: &Wait) -> bool {
    error.kind() == ErrorKind::Interrupted
        || (error.kind() == ErrorKind::WouldBlock && wait.is_supervised())
}

/// Like `read_exact`, with a deadline for the whole buffer. The socket's timeout alone would let a peer stall it by sending single bytes.
pub(super) fn fill(
    stream: &mut Stream,
    mut buffer: &mut [u8],
    deadline: Instant,
    wait: &Wait,
) -> io::Result<()> {
    while !buffer.is_empty() {
        match stream.read(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => buffer = &mut buffer[count..],
            Err(error) if is_retriable(&error, wait) => {}
            Err(error) => return Err(error),
        }
        if !buffer.is_empty() && (Instant::now() > deadline || wait.is_over()) {
            return Err(ErrorKind::TimedOut.into());
        }
    }
    Ok(())
}

/// Like `write_all`, but fails if the peer accepts no bytes for `timeout`.
pub(super) fn drain(
    stream: &mut Stream,
    mut bytes: &[u8],
    timeout: Duration,
    wait: &Wait,
) -> io::Result<()> {
    let mut progress_at = Instant::now();
    while !bytes.is_empty() {
        match stream.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => (bytes, progress_at) = (&bytes[count..], Instant::now()),
            Err(error) if is_retriable(&error, wait) => {}
            Err(error) => return Err(error),
        }
        if !bytes.is_empty() && (progress_at.elapsed() > timeout || wait.is_over()) {
            return Err(ErrorKind::TimedOut.into());
        }
    }
    repeat(
        || stream.flush().map(|()| true),
        progress_at + timeout,
        wait,
    )
}

/// Completes the TLS handshake, if the stream has one.
pub(super) fn handshake(stream: &mut Stream, deadline: Instant, wait: &Wait) -> io::Result<()> {
    repeat(|| stream.shake_hands(), deadline, wait)
}

/// Calls `step` until it returns true.
fn repeat(
    mut step: impl FnMut() -> io::Result<bool>,
    deadline: Instant,
    wait: &Wait,
) -> io::Result<()> {
    loop {
        match step() {
            Ok(true) => return Ok(()),
            Err(error) if !is_retriable(&error, wait) => return Err(error),
            _ if Instant::now() > deadline || wait.is_over() => {
                return Err(ErrorKind::TimedOut.into());
            }
            _ => {}
        }
    }
}

/// Opens a TCP connection. Name resolution has no timeout and cannot be interrupted, so if `wait` sets a time limit, this connects on a separate
/// thread that it can abandon. If the system refuses that thread, only `timeout` applies.
pub(super) fn connect(
    address: &str,
    timeout: Duration,
    wait: &Wait,
) -> Result<TcpStream, ClientError> {
    if !wait.is_supervised() {
        return connect_blocking(address, timeout);
    }
    wait.awaits(|| format!("a connection to {address}"));
    let (sender, connected) = channel();
    let target = address.to_owned();
    let work = move || drop(sender.send(connect_blocking(&target, timeout)));
    if thread::Builder::new().spawn(work).is_err() {
        return connect_blocking(address, timeout);
    }
    loop {
        match connected.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) if !wait.is_over() => {}
            Err(_) => {
                return Err(ClientError::Connect {
                    address: address.to_owned(),
                    source: ErrorKind::TimedOut.into(),
                });
            }
        }
    }
}

/// Opens a TCP connection with `TCP_NODELAY`.
fn connect_blocking(address: &str, timeout: Duration) -> Result<TcpStream, ClientError> {
    let bad_address = || ClientError::Address {
        address: address.to_owned(),
    };
    let resolved = match address.to_socket_addrs() {
        Ok(resolved) => resolved,
        Err(error) if error.kind() == ErrorKind::InvalidInput => return Err(bad_address()),
        Err(source) => {
            return Err(ClientError::Connect {
                address: address.to_owned(),
                source,
            });
        }
    };
    let mut last = None;
    for candidate in resolved {
        match TcpStream::connect_timeout(&candidate, timeout) {
            Ok(stream) => {
                return match stream.set_nodelay(true) {
                    Ok(()) => Ok(stream),
                    Err(source) => Err(ClientError::Io {
                        address: address.to_owned(),
                        during: "set-up",
                        source,
                    }),
                };
            }
            Err(error) => last = Some(error),
        }
    }
    Err(match last {
        Some(source) => ClientError::Connect {
            address: address.to_owned(),
            source,
        },
        None => bad_address(),
    })
}
