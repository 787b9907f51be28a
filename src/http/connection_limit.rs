//! Accepts the connections of an HTTP listener, runs their TLS handshakes, and limits their number and lifetime.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_rustls::{Accept, TlsAcceptor};

use corelog_base::config::HostPort;
use corelog_base::model::Principal;
use corelog_base::model::limits::ADMIN_CONNECTIONS_MAX;
use corelog_io::tls::{ServerTls, TlsFailure};

/// The lifetime of a connection to the admin listener. The connection is then closed, even if it is active.
const ADMIN_CONNECTION_LIFETIME_MS: u64 = 10_000;

/// A renewable connection (see `Limits::is_renewable`) is closed once the client has sent this many bytes without completing its request headers.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// The most bytes that one socket read returns. Larger reads would make the HTTP library keep a larger buffer for the connection.
const READ_BYTES_MAX: usize = 16 * 1024;

/// How often a listener at its connection limit looks for a connection that it can close, while a new client waits.
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

/// Binds a nonblocking listening socket. An empty host means every interface.
pub fn bind(address: &HostPort) -> io::Result<std::net::TcpListener> {
    let host = match address.host.as_str() {
        "" => "0.0.0.0",
        host => host,
    };
    let listener = std::net::TcpListener::bind((host, address.port))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// The limits on the number and lifetime of a listener's connections. The defaults are those of the admin listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub connections_max: usize,
    pub connection_lifetime: Duration,
    /// Whether connections are renewable: request handlers extend their lifetime with [`Peer::enter`]. At `connections_max`, the listener then
    /// closes the connection that is nearest to its deadline, so that idle and slow clients cannot keep others out.
    pub is_renewable: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: ADMIN_CONNECTIONS_MAX,
            connection_lifetime: Duration::from_millis(ADMIN_CONNECTION_LIFETIME_MS),
            is_renewable: false,
        }
    }
}

/// A listener that holds a bounded number of connections, each for a bounded time.
///
/// At the limit the listener stops accepting, unless connections are renewable, so further clients wait in the kernel's backlog. A
/// connection is closed at its deadline even if it sends slowly, reads slowly or idles, so a few bad clients cannot lock the operator out
/// for longer than that.
pub struct LimitedListener {
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    accepts_plain_http: bool,
    permits: Arc<Semaphore>,
    limits: Limits,
    /// The stage and deadline of each renewable connection, from which `evict` chooses a connection to close.
    leases: Vec<Weak<Mutex<Lease>>>,
}

impl LimitedListener {
    pub fn new(listener: TcpListener, tls: Option<Arc<ServerTls>>, limits: Limits) -> Self {
        Self {
            listener,
            tls,
            accepts_plain_http: false,
            permits: Arc::new(Semaphore::new(limits.connections_max)),
            limits,
            leases: Vec::new(),
        }
    }

    /// Lets a TLS listener accept plain HTTP too, for health probes. The handlers must refuse all
    /// other requests of a peer that [skipped TLS](Peer::has_skipped_tls).
    pub fn with_plain_http(mut self) -> Self {
        self.accepts_plain_http = true;
        self
    }

    async fn permit(&self) -> OwnedSemaphorePermit {
        let permit = self.permits.clone().acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    async fn permit_by_eviction(&mut self) -> OwnedSemaphorePermit {
        self.leases.retain(|lease| lease.strong_count() > 0);
        loop {
            if self.permits.available_permits() == 0 {
                self.evict();
            }
            if let Ok(permit) = timeout(EVICTION_INTERVAL, self.permit()).await {
                return permit;
            }
        }
    }

    fn evict(&self) {
        let open = self.leases.iter().filter_map(Weak::upgrade);
        let waiting = open.filter(|lease| lock(lease).stage != Stage::Handling);
        if let Some(lease) = waiting.min_by_key(|lease| lock(lease).deadline) {
            let mut lease = lock(&lease);
            lease.deadline = Instant::now();
            lease.waker.wake_by_ref();
        }
    }
}

/// What a renewable connection is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The connection is sending a response, is idle, or is receiving request headers.
    BetweenRequests,
    ReceivingBody,
    /// The server is handling a request. In this stage the connection is never evicted for a new client.
    Handling,
}

#[derive(Debug)]
struct Lease {
    stage: Stage,
    deadline: Instant,
    /// The bytes received since the current stage began.
    read_bytes: usize,
    /// Wakes the connection's task, so that it notices an eviction.
    waker: Waker,
}

fn lock(lease: &Mutex<Lease>) -> MutexGuard<'_, Lease> {
    lease.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The principal from the client's TLS certificate. The handshake sets it, if the client has presented one.
    pub certified: Arc<OnceLock<Principal>>,
    skipped_tls: Arc<AtomicBool>,
    lease: Option<Arc<Mutex<Lease>>>,
}

impl Peer {
    /// Whether the client speaks plain HTTP to a TLS listener.
    pub fn has_skipped_tls(&self) -> bool {
        self.skipped_tls.load(Ordering::Relaxed)
    }

    /// Moves a renewable connection to `stage`, and resets its deadline to `limit` from now. Has no effect on other connections.
    pub fn enter(&self, stage: Stage, limit: Duration) {
        if let Some(lease) = &self.lease {
            let mut lease = lock(lease);
            (lease.stage, lease.deadline, lease.read_bytes) = (stage, Instant::now() + limit, 0);
        }
    }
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
        // axum's own accept for TCP retries after errors and waits when file descriptors are short.
        let (permit, (socket, address)) = if self.limits.is_renewable {
            let accepted = Listener::accept(&mut self.listener).await;
            (self.permit_by_eviction().await, accepted)
        } else {
            (
                self.permit().await,
                Listener::accept(&mut self.listener).await,
            )
        };
        // Ignore the error: `set_nodelay` fails only if the connection is already closed.
        let _ = socket.set_nodelay(true);
        let deadline = Instant::now() + self.limits.connection_lifetime;
        let lease = self.limits.is_renewable.then(|| {
            Arc::new(Mutex::new(Lease {
                stage: Stage::BetweenRequests,
                deadline,
                read_bytes: 0,
                waker: Waker::noop().clone(),
            }))
        });
        self.leases.extend(lease.as_ref().map(Arc::downgrade));
        let transport = match self.tls.clone() {
            Some(tls) if self.accepts_plain_http => Transport::Undecided(socket, tls),
            Some(tls) => Transport::handshake(socket, tls),
            None => Transport::Open(Box::pin(socket)),
        };
        let stream = LimitedStream {
            transport,
            peer: Peer {
                address,
                certified: Arc::default(),
                skipped_tls: Arc::default(),
                lease,
            },
            deadline: Box::pin(sleep_until(deadline)),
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
    /// The first byte decides between TLS and plain HTTP.
    Undecided(TcpStream, Arc<ServerTls>),
    /// The connection's first read runs the handshake, so a slow client does not delay the next accept.
    Handshake(Box<Accept<TcpStream>>, Arc<ServerTls>),
    Open(Pin<Box<dyn Stream>>),
    Failed,
}

impl Transport {
    fn handshake(socket: TcpStream, tls: Arc<ServerTls>) -> Self {
        Self::Handshake(
            Box::new(TlsAcceptor::from(tls.config()).accept(socket)),
            tls,
        )
    }
}

/// A connection that fails every read and write after its deadline.
pub struct LimitedStream {
    transport: Transport,
    peer: Peer,
    deadline: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

impl LimitedStream {
    fn poll_decided(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Transport::Undecided(socket, _) = &self.transport else {
            return Poll::Ready(Ok(()));
        };
        let mut first = [0];
        ready!(socket.poll_peek(context, &mut ReadBuf::new(&mut first)))?;
        if let Transport::Undecided(socket, tls) =
            std::mem::replace(&mut self.transport, Transport::Failed)
        {
            // An HTTP method starts with a capital letter, and a TLS record never does.
            self.transport = if first[0].is_ascii_uppercase() {
                self.peer.skipped_tls.store(true, Ordering::Relaxed);
                Transport::Open(Box::pin(socket))
            } else {
                Transport::handshake(socket, tls)
            };
        }
        Poll::Ready(Ok(()))
    }

    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut (dyn Stream + 'static)>>> {
        if let Some(mut lease) = self.peer.lease.as_deref().map(lock) {
            if lease.stage == Stage::BetweenRequests && lease.read_bytes > HEAD_BYTES_MAX {
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }
            lease.waker.clone_from(context.waker());
            if self.deadline.deadline() != lease.deadline {
                self.deadline.as_mut().reset(lease.deadline);
            }
        }
        if self.deadline.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        ready!(self.poll_decided(context))?;
        if let Transport::Handshake(handshake, tls) = &mut self.transport {
            let opened = match ready!(Pin::new(handshake).poll(context)) {
                Ok(stream) => match stream.get_ref().1.peer_certificates() {
                    None => Ok(stream),
                    chain => tls.principal(chain).map_err(Some).map(|principal| {
                        self.peer.certified.get_or_init(|| principal);
                        stream
                    }),
                },
                // Only TLS errors count as failed handshakes. Any other error means that the client disconnected, as a TCP health probe does.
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
            Transport::Undecided(..) | Transport::Handshake(..) | Transport::Failed => {
                Err(io::ErrorKind::NotConnected.into())
            }
        })
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room_bytes = buffer.remaining().min(READ_BYTES_MAX);
        let mut room = ReadBuf::new(buffer.initialize_unfilled_to(room_bytes));
        ready!(ready!(self.poll_open(context))?.poll_read(context, &mut room))?;
        let read_bytes = room.filled().len();
        buffer.advance(read_bytes);
        if let Some(lease) = &self.peer.lease {
            lock(lease).read_bytes += read_bytes;
        }
        Poll::Ready(Ok(()))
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
