//! Socket errors, with the address on which they occurred.

use std::fmt;
use std::io;
use std::net::SocketAddr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionOperation {
    Connect,
    Read,
    Write,
}

impl fmt::Display for ConnectionOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connect => "connect to",
            Self::Read => "read from",
            Self::Write => "write to",
        })
    }
}

#[derive(Debug, thiserror::Error)]
pub enum NetError {
    #[error("cannot listen on {address}: the address is already in use (EADDRINUSE)")]
    AddressInUse { address: SocketAddr },
    #[error("cannot listen on {address}: {source}")]
    Bind {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("cannot accept on {address}: {source}")]
    Accept {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("cannot {operation} {peer}: {source}")]
    Connection {
        operation: ConnectionOperation,
        peer: SocketAddr,
        source: io::Error,
    },
}

impl NetError {
    /// Whether the peer disconnected. That is normal, and not worth logging.
    pub fn is_disconnect(&self) -> bool {
        use io::ErrorKind::{
            BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, TimedOut, UnexpectedEof,
        };
        let (Self::Accept { source, .. } | Self::Connection { source, .. }) = self else {
            return false;
        };
        matches!(
            source.kind(),
            BrokenPipe
                | ConnectionAborted
                | ConnectionReset
                | NotConnected
                | TimedOut
                | UnexpectedEof
        )
    }

    /// Whether the connection was refused, because no process listens at the peer's address.
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Connection { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused)
    }

    pub(super) fn bind(address: SocketAddr, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::AddrInUse => Self::AddressInUse { address },
            _ => Self::Bind { address, source },
        }
    }
}
