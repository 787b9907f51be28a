//! Sends messages to one other node. A link queues the outgoing messages and reconnects whenever its connection ends.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;
use rkyv::util::AlignedVec;

use super::frame::{FrameKind, PIECE_BYTES};
use super::hello::{Hello, Target};
use super::local::{LocalEnd, PeerEvent};
use super::message::PeerMessage;

use super::stream::{SILENCE_MAX, StreamEnd, greet, read_frame, write_frame};
use corelog_base::config::HostPort;
use corelog_io::event::Signal;
use corelog_io::executor::{sleep, timeout};
use corelog_io::fifo_lock::FifoLock;
use corelog_io::net::{self, Connection, Reader, Writer};
use corelog_io::{archive, blocking};

/// While this many bytes are queued for a peer, further messages to it are dropped.
const QUEUED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// After this many consecutive failures to connect, the link logs one warning.
const FAILURES_BEFORE_WARNING: u64 = 20;

/// After this many failures to connect, the link resolves the host name again.
const FAILURES_PER_LOOKUP: u64 = 5;

/// The pause between two attempts to connect.
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);

/// The pause after a failed TLS handshake, which is expensive for both nodes.
const HANDSHAKE_RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Link {
    address: HostPort,
    local: Rc<LocalEnd>,
    /// Shared by all links, so that one DNS lookup runs at a time and a slow resolver leaves a blocking thread free for the metadata log.
    lookups: Rc<FifoLock>,
    /// The peer's addresses, cached until `FAILURES_PER_LOOKUP` attempts have failed, so that a slow resolver does not delay reconnects.
    resolved: RefCell<Vec<SocketAddr>>,
    queue: RefCell<VecDeque<AlignedVec>>,
    queued_bytes: Cell<usize>,
    has_more: Signal,
}

enum ConnectFailure {
    ConnectionRefused,
    Unreachable,
}

impl Link {
    pub fn new(address: HostPort, local: Rc<LocalEnd>, lookups: Rc<FifoLock>) -> Rc<Self> {
        Rc::new(Self {
            address,
            local,
            lookups,
            resolved: RefCell::default(),
            queue: RefCell::default(),
            queued_bytes: Cell::new(0),
            has_more: Signal::new(),
        })
    }

    pub fn push(&self, message: &PeerMessage) {
        if self.queued_bytes.get() < QUEUED_BYTES_MAX {
            let bytes = archive::encode(message);
            self.queued_bytes.set(self.queued_bytes.get() + bytes.len());
            self.queue.borrow_mut().push_back(bytes);
            self.has_more.raise();
        }
    }

    /// Connects to the peer and sends the queued messages, until the future is dropped.
    pub async fn run(self: Rc<Self>) {
        let (mut was_connected, mut failure_count) = (false, 0);
        // After a disconnect, try to reconnect several times even with nothing to send. A refused connection shows that the peer has exited,
        // but a dying process may still accept the first attempts.
        let mut probes_left = 0;
        loop {
            if probes_left > 0 {
                probes_left -= 1;
            } else {
                self.wait_for_message().await;
            }
            match self.connect().await.map(Connection::split) {
                Ok((mut reader, mut writer)) => match self.greet(&mut reader, &mut writer).await {
                    Ok(()) => {
                        let Err(end) =
                            future::or(self.send_all(writer), read_receipts(reader)).await;
                        tracing::debug!(peer = %self.address, %end, "the connection to a peer closed");
                        self.local.emit(PeerEvent::Disconnected(&self.address));
                        (was_connected, probes_left, failure_count) = (true, 3, 0);
                    }
                    Err(StreamEnd::Refused(why)) => {
                        self.resolved.take();
                        self.local.emit(PeerEvent::Refused(&self.address, why));
                    }
                    Err(StreamEnd::Closed) => drop(self.resolved.take()),
                },
                Err(ConnectFailure::ConnectionRefused) if was_connected => {
                    was_connected = false;
                    self.local.emit(PeerEvent::Gone(&self.address));
                }
                Err(_) => {
                    failure_count += 1;
                    if failure_count % FAILURES_PER_LOOKUP == 0 {
                        self.resolved.take();
                    }
                    if failure_count == FAILURES_BEFORE_WARNING {
                        tracing::warn!("cannot connect to the peer listener {}", self.address);
                    }
                }
            }
            self.queue.take();
            self.queued_bytes.set(0);
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn wait_for_message(&self) {
        while self.queue.borrow().is_empty() {
            self.has_more.wait().await;
        }
    }

    async fn connect(&self) -> Result<Connection, ConnectFailure> {
        let mut why = ConnectFailure::Unreachable;
        for address in self.resolve().await {
            match timeout(SILENCE_MAX, Connection::connect(address)).await {
                Ok(Ok(connection)) => match self
                    .local
                    .transport
                    .connect(&connection, &self.address.host, address)
                    .await
                {
                    Ok(()) => return Ok(connection),
                    Err(_) => sleep(HANDSHAKE_RETRY_PAUSE).await,
                },
                Ok(Err(error)) if error.is_refused() => why = ConnectFailure::ConnectionRefused,
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Err(why)
    }

    async fn resolve(&self) -> Vec<SocketAddr> {
        let HostPort { host, port } = self.address.clone();
        if let Ok(ip) = host.parse() {
            return vec![SocketAddr::new(ip, port)];
        }
        if self.resolved.borrow().is_empty() {
            let _lookup_lock = self.lookups.take().await;
            let found = blocking::run(move || net::resolve(&host, port)).await;
            self.resolved.replace(found.unwrap_or_default());
        }
        self.resolved.borrow().clone()
    }

    async fn greet(&self, reader: &mut Reader, writer: &mut Writer) -> Result<(), StreamEnd> {
        let hello = Hello {
            from: self.local.identity().clone(),
            target: Target::Raft,
        };
        let incarnation = greet(reader, writer, &hello).await?;
        self.local
            .emit(PeerEvent::Reached(&self.address, incarnation));
        Ok(())
    }

    async fn send_all(&self, mut writer: Writer) -> Result<Infallible, StreamEnd> {
        loop {
            self.wait_for_message().await;
            let message = self
                .queue
                .borrow_mut()
                .pop_front()
                .expect("the value was awaited");
            let mut pieces = message.chunks(PIECE_BYTES);
            let last = pieces.next_back().unwrap_or_default();
            for piece in pieces {
                write_frame(&mut writer, FrameKind::Piece, piece).await?;
            }
            write_frame(&mut writer, FrameKind::Message, last).await?;
            self.queued_bytes
                .set(self.queued_bytes.get() - message.len());
        }
    }
}

/// Reads the `Receipt` frames that the peer sends periodically. Without them, a connection across a broken network would look healthy for as
/// long as TCP retransmits.
async fn read_receipts(mut reader: Reader) -> Result<Infallible, StreamEnd> {
    loop {
        read_frame(&mut reader, &[FrameKind::Receipt]).await?;
        // A well-behaved peer sends `Receipt` frames rarely. The sleep keeps a flood of them from occupying the core.
        sleep(Duration::from_millis(1)).await;
    }
}
