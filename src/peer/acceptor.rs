//! Runs the peer listener and serves the connections that other nodes open to it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;

use super::eviction::{self, Candidate};
use super::frame::FrameKind;
use super::hello::{Hello, Target};
use super::local::{LocalEnd, PeerEvent, Sender};
use super::refusal::{Refusal, RefusalCounts};
use super::shard_stream::ShardStream;
use super::stream::{StreamEnd, read_frame, write_frame, write_verdict};
use super::tagged_fields::TaggedFields;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_io::clock::Clock;
use corelog_io::descriptors::DescriptorShare;
use corelog_io::event::Event;
use corelog_io::mesh::ForeignSender;
use corelog_io::net::{Closer, Connection, Listener, Reader, Writer};
use corelog_io::{archive, executor};

/// The most bytes of partly received messages, over all connections. A connection that exceeds the limit is closed.
const UNFINISHED_BYTES_MAX: usize = 128 * 1024 * 1024;

const RECEIPT_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Acceptor {
    local: Rc<LocalEnd>,
    refusals: RefusalCounts,
    /// The most open connections. At the limit, one that has not sent the cluster id is evicted (closed). If all have, the new one is closed.
    connections_max: usize,
    connections: RefCell<BTreeMap<u64, Open>>,
    /// The addresses from which nodes of the cluster have connected, at most `connections_max`. The oldest is forgotten first.
    known_sources: RefCell<VecDeque<IpAddr>>,
    unfinished_bytes: Cell<usize>,
    shards: RefCell<Vec<ForeignSender<ShardStream>>>,
    /// Counts the connections that were passed on to shards. Connections beyond `streams_max` are rejected.
    shard_streams: DescriptorShare,
    /// The total number of shards of all registered brokers.
    cluster_shard_count: Cell<usize>,
}

struct Open {
    source: IpAddr,
    closer: Closer,
    evicted: Event,
    is_of_cluster: bool,
}

impl Acceptor {
    pub fn new(local: Rc<LocalEnd>, refusals: RefusalCounts, connections_max: usize) -> Rc<Self> {
        Rc::new(Self {
            local,
            refusals,
            connections_max,
            connections: RefCell::default(),
            known_sources: RefCell::default(),
            unfinished_bytes: Cell::new(0),
            shards: RefCell::default(),
            shard_streams: DescriptorShare::new(usize::MAX),
            cluster_shard_count: Cell::new(0),
        })
    }

    pub fn set_shards(&self, shards: Vec<ForeignSender<ShardStream>>) {
        self.shards.replace(shards);
    }

    pub fn set_cluster_shard_count(&self, count: usize) {
        self.cluster_shard_count.set(count);
    }

    /// The most connections that other brokers' shards may have to the local shards. Each pair of shards may have 4: one for replication and one
    /// for transaction requests, and a reconnect of each before the old connection is seen to be closed. `connections_max` more per local shard
    /// are for brokers whose registration has not arrived here yet.
    fn streams_max(&self) -> usize {
        self.shards.borrow().len() * (4 * self.cluster_shard_count.get() + self.connections_max)
    }

    /// Accepts connections on `listener` for as long as the executor runs.
    pub async fn run(self: Rc<Self>, listener: Listener) {
        for number in 0..u64::MAX {
            let Ok(accepted) = listener.accept().await else {
                executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
                continue;
            };
            let from = accepted.peer_addr();
            if self.make_room(from.ip()) {
                let (connection, evicted) = (accepted.into_connection(), Event::new());
                let eviction = evicted.wait();
                self.connections.borrow_mut().insert(
                    number,
                    Open {
                        source: from.ip(),
                        closer: connection.closer(),
                        evicted,
                        is_of_cluster: false,
                    },
                );
                // If this connection is evicted to make room for another, cancel its whole task. Only closing the socket would not end a TLS
                // handshake that is queued for its next step, which would keep its file descriptor and its place in the queue.
                let serving = self.clone().serve(connection, from, number);
                executor::spawn_local(future::or(eviction, serving)).detach();
            }
            executor::yield_now().await;
        }
    }

    fn make_room(&self, source: IpAddr) -> bool {
        let mut connections = self.connections.borrow_mut();
        if connections.len() < self.connections_max {
            return true;
        }
        self.refusals.note(source, &Refusal::Connections);
        let known_sources = self.known_sources.borrow();
        let candidates: Vec<_> = connections
            .iter()
            .filter(|(_, open)| !open.is_of_cluster)
            .map(|(&number, open)| Candidate {
                number,
                source: open.source,
                is_from_known_source: known_sources.contains(&open.source),
                has_sent_bytes: open.closer.has_received(),
            })
            .collect();
        let chosen = eviction::choose(&candidates).and_then(|number| connections.remove(&number));
        chosen.inspect(|open| open.evicted.notify()).is_some()
    }

    fn remember_source(&self, source: IpAddr) {
        let mut known_sources = self.known_sources.borrow_mut();
        if !known_sources.contains(&source) {
            if known_sources.len() >= self.connections_max {
                known_sources.pop_front();
            }
            known_sources.push_back(source);
        }
    }

    async fn serve(self: Rc<Self>, connection: Connection, from: SocketAddr, number: u64) {
        let source = from.ip();
        let secured = self.local.transport.accept(&connection, from).await;
        let (mut reader, mut writer) = connection.split();
        let hello = match secured {
            Ok(()) => self.read_hello(&mut reader, source).await,
            Err(end) => Err(end),
        };
        let end = match hello {
            Ok(Hello {
                target: target @ (Target::Shard(shard) | Target::Transactions(shard)),
                from,
            }) => {
                let queue = self.shards.borrow().get(usize::from(shard)).cloned();
                if let Some((queue, place)) = queue.zip(self.shard_streams.take(self.streams_max()))
                {
                    self.connections.borrow_mut().remove(&number);
                    if let Ok(socket) = reader.release(writer) {
                        // If the shard's queue is full, the connection is closed and the peer reconnects.
                        drop(queue.try_send(ShardStream::new(
                            socket,
                            place,
                            Hello { from, target },
                            self.local.identity().incarnation,
                        )));
                    }
                    return;
                }
                Refusal::Shard(shard).into()
            }
            Ok(hello) => {
                if let Some(open) = self.connections.borrow_mut().get_mut(&number) {
                    // A connection that has sent the cluster id is never closed to make room for another. Only such a connection may send a
                    // message in pieces, so making room never leaves bytes counted in `unfinished_bytes`.
                    open.is_of_cluster = hello.from.cluster.is_some();
                }
                let sender = Sender {
                    identity: hello.from.clone(),
                    source,
                };
                let mut unfinished = Vec::new();
                let Err(end) = self
                    .receive(&mut reader, &mut writer, &hello, &sender, &mut unfinished)
                    .await;
                self.release(&mut unfinished);
                end
            }
            Err(end) => end,
        };
        if let StreamEnd::Refused(refusal) = end {
            // This refusal is expected during startup: peers learn of a broker from its registration, before its shards start. They retry.
            if matches!(refusal, Refusal::Shard(_)) && self.shards.borrow().is_empty() {
                self.refusals.note_expected(source, &refusal);
            } else {
                self.refusals.note(source, &refusal);
            }
            let _closed = write_verdict(&mut writer, Err(refusal)).await;
        }
        self.connections.borrow_mut().remove(&number);
    }

    async fn read_hello(&self, reader: &mut Reader, source: IpAddr) -> Result<Hello, StreamEnd> {
        let (_, body) = read_frame(reader, &[FrameKind::Hello]).await?;
        let hello = Hello::decode(&body)?;
        hello.judge(&self.local.identity(), source)?;
        if hello.from.cluster.is_some() {
            self.remember_source(source);
        }
        Ok(hello)
    }

    async fn receive(
        &self,
        reader: &mut Reader,
        writer: &mut Writer,
        hello: &Hello,
        sender: &Sender,
        unfinished: &mut Vec<u8>,
    ) -> Result<Infallible, StreamEnd> {
        let incarnation = self.local.identity().incarnation;
        write_verdict(writer, Ok(incarnation)).await?;
        // Accept a message in several pieces only from a node of the cluster. A node that has not joined yet never sends such a large message.
        let expected: &[_] = match hello.from.cluster {
            Some(_) => &[FrameKind::Message, FrameKind::Fields, FrameKind::Piece],
            None => &[FrameKind::Message, FrameKind::Fields],
        };
        let clock = Clock::system();
        let mut receipt_at = clock.monotonic();
        loop {
            let (kind, body) = read_frame(reader, expected).await?;
            // Check the peer's hello again, because this node may have joined a cluster since the connection was opened.
            hello.judge(&self.local.identity(), sender.source)?;
            if kind == FrameKind::Piece {
                self.keep(unfinished, &body)?;
            } else if kind == FrameKind::Fields {
                // Validate the tagged fields and discard them: no message between controllers has any yet.
                TaggedFields::decode(body)?;
            } else {
                let mut whole = self.release(unfinished);
                whole.extend_from_slice(&body);
                let message = archive::decode(&whole).map_err(Refusal::body)?;
                self.local.emit(PeerEvent::Message(sender, message));
            }
            if clock.monotonic() >= receipt_at {
                write_frame(writer, FrameKind::Receipt, &[]).await?;
                receipt_at = clock.monotonic() + RECEIPT_INTERVAL;
            }
            // Yield, so that the effects of this message are processed before the next message is read.
            executor::yield_now().await;
        }
    }

    fn keep(&self, unfinished: &mut Vec<u8>, piece: &[u8]) -> Result<(), Refusal> {
        let all_bytes = self.unfinished_bytes.get() + piece.len();
        if all_bytes > UNFINISHED_BYTES_MAX {
            return Err(Refusal::Size(all_bytes as u64));
        }
        self.unfinished_bytes.set(all_bytes);
        unfinished.extend_from_slice(piece);
        Ok(())
    }

    fn release(&self, unfinished: &mut Vec<u8>) -> Vec<u8> {
        self.unfinished_bytes
            .set(self.unfinished_bytes.get() - unfinished.len());
        std::mem::take(unfinished)
    }
}
