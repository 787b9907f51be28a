//! A connection for a caller that writes and reads frames itself and polls the socket.

use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use crate::error::ClientError;

use super::Connection;

/// A nonblocking connection, with or without TLS. Written bytes may stay buffered until `flush` succeeds. A read that does not fill its buffer
/// means that nothing more is buffered, so the caller may then poll the socket.
pub struct NonblockingConnection(Connection);

impl Connection {
    /// Like `into_nonblocking_stream`, but also works with TLS, and keeps the SASL credentials for re-authentication.
    pub fn into_nonblocking(self) -> Result<NonblockingConnection, ClientError> {
        self.set_nonblocking(true)?;
        Ok(NonblockingConnection(self))
    }

    pub(super) fn set_nonblocking(&self, is_on: bool) -> Result<(), ClientError> {
        let result = self.stream.socket().set_nonblocking(is_on);
        result.map_err(|source| self.io("set-up", source))
    }
}

impl NonblockingConnection {
    /// Whether the SASL session ends soon, so that `renew_login` must come before further requests.
    pub fn is_login_due(&self) -> bool {
        self.0.is_login_due()
    }

    /// Re-authenticates with SASL, and blocks until that is done. No request may be in flight or partly written.
    /// The socket may be another one afterwards. After a throttled login, the caller backs off.
    pub fn renew_login(&mut self) -> Result<(), ClientError> {
        self.0.set_nonblocking(false)?;
        self.0.renew_login(Connection::open_once)?;
        self.0.set_nonblocking(true)
    }
}

impl AsFd for NonblockingConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.stream.socket().as_fd()
    }
}

impl Read for NonblockingConnection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.stream.read(buffer)
    }
}

impl Write for NonblockingConnection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.stream.write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.stream.write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.stream.flush()
    }
}
