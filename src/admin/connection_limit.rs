//! Accepts the connections of the admin listener, runs their TLS handshakes, and limits their number and lifetime.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};
use tokio_rustls::{Accept, TlsAcceptor};

use corelog_base::model::Principal;
use corelog_base::model::limits::ADMIN_CONNECTIONS_MAX;
use corelog_io::tls::{ServerTls, TlsFailure};

/// How long one connection to the admin listener may last, whatever it does. Then it is closed.
const ADMIN_CONNECTION_LIFETIME_MS: u64 = 10_000;

/// How much of the admin thread clients may hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) connections_max: usize,
    pub(super) connection_lifetime: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: ADMIN_CONNECTIONS_MAX,
            connection_lifetime: Duration::from_millis(ADMIN_CONNECTION_LIFETIME_MS),
        }
    }
}

/// A listener that holds a bounded number of connections, each for a bounded time.
///
/// At the limit it stops accepting, so further clients wait in the kernel's backlog. No connection outlives its time, whether
/// it sends slowly, reads slowly or idles: so a few bad clients cannot shut the operator out for longer than that.
pub(super) struct LimitedListener {
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    permits: Arc<Semaphore>,
    connection_lifetime: Duration,
}

impl LimitedListener {
    pub(super) fn new(listener: TcpListener, tls: Option<Arc<ServerTls>>, limits: Limits) -> Self {
        Self {
            listener,
            tls,
            permits: Arc::new(Semaphore::new(limits.connections_max)),
            connection_lifetime: limits.connection_lifetime,
        }
    }
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    /// Set by the handshake, if the client has presented a certificate.
    pub(super) certified: Arc<OnceLock<Principal>>,
}

impl Connected<IncomingStream<'_, LimitedListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> Self {
        stream.io().peer.clone()
    }
}

impl Listener for LimitedListener {
    type Io = LimitedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedStream, SocketAddr) {
        let permit = self
            .permits
            .clone()
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        // axum's own accept for TCP retries after errors and waits when file descriptors are short.
        let (socket, address) = Listener::accept(&mut self.listener).await;
        let transport = match self.tls.clone() {
            Some(tls) => Transport::Handshake(
                Box::new(TlsAcceptor::from(tls.config()).accept(socket)),
                tls,
            ),
            None => Transport::Open(Box::pin(socket)),
        };
        let stream = LimitedStream {
            transport,
            peer: Peer {
                address,
                certified: Arc::default(),
            },
            deadline: Box::pin(sleep(self.connection_lifetime)),
            _permit: permit,
        };
        (stream, address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> Stream for S {}

enum Transport {
    /// The connection's first read runs the handshake, so a slow client does not delay the next accept.
    Handshake(Box<Accept<TcpStream>>, Arc<ServerTls>),
    Open(Pin<Box<dyn Stream>>),
    Failed,
}

/// A connection that fails every read and write once its time is over.
pub(super) struct LimitedStream {
    transport: Transport,
    peer: Peer,
    deadline: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl LimitedStream {
    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut (dyn Stream + 'static)>>> {
        if self.deadline.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if let Transport::Handshake(handshake, tls) = &mut self.transport {
            let opened = match ready!(Pin::new(handshake).poll(context)) {
                Ok(stream) => match stream.get_ref().1.peer_certificates() {
                    None => Ok(stream),
                    chain => tls.principal(chain).map_err(Some).map(|principal| {
                        self.peer.certified.get_or_init(|| principal);
                        stream
                    }),
                },
                // Any other error is a client that went away, such as a TCP probe.
                Err(error) => Err(error
                    .get_ref()
                    .and_then(|cause| cause.downcast_ref::<rustls::Error>())
                    .map(TlsFailure::from)),
            };
            match &opened {
                Ok(_) => tls.note_handshake(),
                Err(Some(failure)) => tls.note_failure(self.peer.address, failure),
                Err(None) => {}
            }
            self.transport = opened.map_or(Transport::Failed, |stream| {
                Transport::Open(Box::pin(stream))
            });
        }
        Poll::Ready(match &mut self.transport {
            Transport::Open(stream) => Ok(stream.as_mut()),
            Transport::Handshake(..) | Transport::Failed => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(context))?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(context))?.poll_shutdown(context)
    }
}
