//! A socket with optional TLS. It works both blocking and nonblocking: `WouldBlock` loses no bytes.

use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

/// The size of the read buffer between the socket and rustls. rustls reads 4 KiB at a time, so a larger buffer saves system calls.
const RECEIVE_BYTES: usize = 256 * 1024;
/// The most encrypted bytes that rustls may buffer for sending. At this limit, a write accepts only part of its bytes.
const SEND_BYTES_MAX: usize = 256 * 1024;

/// With TLS, a write may leave encrypted bytes in a buffer, so a request is sent only when `flush` succeeds. A read returns fewer bytes
/// than fit only if no more are buffered, so the caller can then poll the socket.
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

pub(super) struct TlsStream {
    session: ClientConnection,
    socket: BufReader<TcpStream>,
}

impl Stream {
    /// Wraps the socket, in TLS if `tls` is set. Does not start the handshake. The broker's certificate must be valid for the host in `address`.
    pub(super) fn new(
        socket: TcpStream,
        address: &str,
        tls: Option<&Arc<ClientConfig>>,
    ) -> io::Result<Self> {
        let Some(config) = tls else {
            return Ok(Self::Plain(socket));
        };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let session = ClientConnection::new(Arc::clone(config), name.map_err(io::Error::other)?);
        let mut session = session.map_err(io::Error::other)?;
        session.set_buffer_limit(Some(SEND_BYTES_MAX));
        Ok(Self::Tls(Box::new(TlsStream {
            session,
            socket: BufReader::with_capacity(RECEIVE_BYTES, socket),
        })))
    }

    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => tls.socket.get_ref(),
        }
    }

    /// Continues the TLS handshake, and returns whether it is complete.
    pub(super) fn shake_hands(&mut self) -> io::Result<bool> {
        let Self::Tls(tls) = self else {
            return Ok(true);
        };
        tls.send()?;
        if !tls.session.is_handshaking() {
            return Ok(true);
        }
        if tls.socket.fill_buf()?.is_empty() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        tls.decrypt().map(|()| false)
    }
}

impl TlsStream {
    fn send(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            if self.session.write_tls(self.socket.get_mut())? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Passes the received bytes to rustls to decrypt. A rustls error is returned wrapped in an `io::Error`.
    fn decrypt(&mut self) -> io::Result<()> {
        self.session.read_tls(&mut self.socket)?;
        if let Err(error) = self.session.process_new_packets() {
            // Try to send the TLS alert, so that the broker can log why the connection ends.
            let _ = self.send();
            return Err(io::Error::new(ErrorKind::InvalidData, error));
        }
        Ok(())
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.session.reader().read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    // Treat EOF without a TLS close_notify as a normal EOF. Kafka frames carry their length, so truncation is detected anyway.
                    if self.socket.buffer().is_empty()
                        && (filled > 0 || self.socket.fill_buf()?.is_empty())
                    {
                        break;
                    }
                    self.decrypt()?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl Drop for TlsStream {
    fn drop(&mut self) {
        if self.socket.get_ref().set_nonblocking(true).is_ok() {
            self.session.send_close_notify();
            let _ = self.send();
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Tls(tls) => tls.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Tls(_) => self.write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write_vectored(slices),
            Self::Tls(tls) => {
                tls.send()?;
                tls.session.writer().write_vectored(slices)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(tls) => tls.send(),
        }
    }
}
