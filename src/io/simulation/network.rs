//! Simulates listeners, and the link in each direction of a connection.
//!
//! ```text
//! write -> in flight (FIFO, each packet after a delay) -> arrived -> read
//! ```
//!
//! A link that is down keeps its data, because TCP would keep retransmitting it. When a process exits, each of its connections sends FIN or RST.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use rand::RngExt;

use super::context::{Here, here, world, world_if_any};
use super::faults::NetworkFaults;
use super::node::NodeId;
use super::schedule::Due;
use super::socket::SimulatedStream;
use super::world::{Shared, State};

/// The pause before a packet is retransmitted over a link that is down.
const RETRY: Duration = Duration::from_millis(100);

pub(super) type ConnectionId = u64;

/// A packet in flight.
pub(super) enum Packet {
    Bytes(Vec<u8>),
    /// The end of the stream (FIN).
    End,
    Reset,
}

/// One end of a connection.
pub(super) struct End {
    pub here: Here,
    /// Whether the owning process still has this end open.
    pub is_open: bool,
    /// The packets in flight to this end.
    in_flight: VecDeque<Packet>,
    pub in_flight_bytes: usize,
    last_due_ns: u64,
    pub arrived: VecDeque<u8>,
    pub has_ended: bool,
    pub is_reset: bool,
    /// Whether this end has shut down its write side.
    pub is_finished: bool,
    pub low_water_bytes: usize,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
}

impl End {
    fn new(here: Here) -> Self {
        Self {
            here,
            is_open: true,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            last_due_ns: 0,
            arrived: VecDeque::new(),
            has_ended: false,
            is_reset: false,
            is_finished: false,
            low_water_bytes: 1,
            reader: None,
            writer: None,
        }
    }

    pub fn wake_reader_if_due(&mut self) -> Option<Waker> {
        let is_due = self.arrived.len() >= self.low_water_bytes || self.has_ended || self.is_reset;
        if is_due { self.reader.take() } else { None }
    }
}

pub(super) struct Connection {
    pub ends: [End; 2],
}

struct ListenerState {
    here: Here,
    address: SocketAddr,
    backlog: VecDeque<(ConnectionId, SocketAddr)>,
    waker: Option<Waker>,
}

#[derive(Default)]
pub(super) struct Network {
    listeners: BTreeMap<u64, ListenerState>,
    pub connections: BTreeMap<ConnectionId, Connection>,
    next: u64,
    faults: NetworkFaults,
    /// The links that are down, as (sender, receiver).
    down_links: BTreeSet<(NodeId, NodeId)>,
    /// The time that every packet to or from a far node takes, on top of its random delay.
    distances: BTreeMap<IpAddr, Duration>,
    /// The packets with bytes that have been sent, by (sender, receiver).
    pub packet_counts: BTreeMap<(NodeId, NodeId), u64>,
}

impl Network {
    pub fn set_faults(&mut self, faults: NetworkFaults) {
        self.faults = faults;
    }

    pub fn set_link(&mut self, from: NodeId, to: NodeId, is_up: bool) {
        match is_up {
            true => self.down_links.remove(&(from, to)),
            false => self.down_links.insert((from, to)),
        };
    }

    pub fn set_distance(&mut self, node: NodeId, one_way: Duration) {
        self.distances.insert(node.address(), one_way);
    }

    fn distance_ns(&self, ends: [IpAddr; 2]) -> u64 {
        let distances = ends.iter().filter_map(|end| self.distances.get(end));
        distances.sum::<Duration>().as_nanos() as u64
    }

    fn next(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

impl State {
    /// Sends a packet from the end `from` of a connection.
    pub(super) fn send(&mut self, connection: ConnectionId, from: usize, packet: Packet) {
        let faults = self.network.faults;
        let delay_ns = |it: Duration| u64::try_from(it.as_nanos()).expect("a short delay").max(1);
        let mut after_ns = self.rng.random_range(0..delay_ns(faults.delay_max));
        if self.rng.random_bool(faults.late_share) {
            after_ns += self.rng.random_range(0..delay_ns(faults.late));
        }
        let packet = match packet {
            Packet::Bytes(_) if self.rng.random_bool(faults.reset) => {
                self.trace.trace_line(
                    self.now_ns,
                    format_args!("connection {connection} is reset"),
                );
                Packet::Reset
            }
            packet => packet,
        };
        if let Some(open) = self.network.connections.get(&connection) {
            after_ns += self
                .network
                .distance_ns(open.ends.each_ref().map(|end| end.here.node.address()));
        }
        let Some(it) = self.network.connections.get_mut(&connection) else {
            return;
        };
        let link = (it.ends[from].here.node, it.ends[1 - from].here.node);
        let to = &mut it.ends[1 - from];
        to.last_due_ns = to.last_due_ns.max(self.now_ns + after_ns);
        let due_ns = to.last_due_ns;
        if let Packet::Bytes(bytes) = &packet {
            to.in_flight_bytes += bytes.len();
            *self.network.packet_counts.entry(link).or_default() += 1;
        }
        to.in_flight.push_back(packet);
        self.schedule.at(due_ns, arrival(connection, 1 - from));
    }
}

fn arrival(connection: ConnectionId, at: usize) -> Due {
    Due::Run(Box::new(move |world: &Rc<Shared>| {
        world.arrive(connection, at);
    }))
}

impl Shared {
    /// Delivers the oldest packet that is in flight to the end `at`.
    fn arrive(&self, connection: ConnectionId, at: usize) {
        let mut wakers = Vec::new();
        {
            let state = &mut *self.state.borrow_mut();
            let Some(it) = state.network.connections.get_mut(&connection) else {
                return;
            };
            let (from, to) = (it.ends[1 - at].here.node, it.ends[at].here.node);
            if state.network.down_links.contains(&(from, to)) {
                let retry_ns = state.now_ns + RETRY.as_nanos() as u64;
                state.schedule.at(retry_ns, arrival(connection, at));
                return;
            }
            let end = &mut it.ends[at];
            let Some(packet) = end.in_flight.pop_front() else {
                return;
            };
            let mut is_refused = false;
            match packet {
                Packet::Bytes(bytes) => {
                    end.in_flight_bytes -= bytes.len();
                    match end.is_open && !end.is_reset {
                        true => end.arrived.extend(bytes),
                        false => is_refused = true,
                    }
                }
                Packet::End => end.has_ended = true,
                Packet::Reset => {
                    end.is_reset = true;
                    wakers.extend(end.writer.take());
                }
            }
            wakers.extend(end.wake_reader_if_due());
            if is_refused && !it.ends[1 - at].is_reset {
                state.send(connection, at, Packet::Reset);
            }
            state.network.forget_if_over(connection);
        }
        for waker in wakers {
            waker.wake();
        }
    }

    /// Closes the listeners and connections of a process that has exited.
    pub(super) fn close_sockets(&self, node: NodeId, incarnation: u32) {
        let state = &mut *self.state.borrow_mut();
        let is_selected = |here: Here| here.node == node && here.incarnation == incarnation;
        state
            .network
            .listeners
            .retain(|_, it| !is_selected(it.here));
        let ends: Vec<(ConnectionId, usize)> = state
            .network
            .connections
            .iter()
            .flat_map(|(id, it)| [(*id, 0, &it.ends[0]), (*id, 1, &it.ends[1])])
            .filter(|(_, _, end)| is_selected(end.here) && end.is_open)
            .map(|(id, at, _)| (id, at))
            .collect();
        for (id, at) in ends {
            let connection = state.network.connections.get_mut(&id);
            let end = &mut connection.expect("it was listed").ends[at];
            end.is_open = false;
            // A kernel sends RST instead of FIN if bytes were unread (RFC 2525, 2.17). A real socket may have unread bytes where `arrived` is
            // empty, so also reset at random.
            let packet = match state.rng.random_bool(0.5) || !end.arrived.is_empty() {
                true => Packet::Reset,
                false => Packet::End,
            };
            state.send(id, at, packet);
        }
    }

    pub(super) fn reset_connections(&self, node: NodeId) {
        let mut wakers = Vec::new();
        {
            let state = &mut *self.state.borrow_mut();
            for it in state.network.connections.values_mut() {
                if it.ends.iter().any(|end| end.here.node == node) {
                    for end in &mut it.ends {
                        end.is_reset = true;
                        wakers.extend(end.reader.take());
                        wakers.extend(end.writer.take());
                    }
                }
            }
            state.trace_line(format_args!("node {}: all connections are reset", node.0));
        }
        for waker in wakers {
            waker.wake();
        }
    }
}

impl Network {
    pub fn forget_if_over(&mut self, connection: ConnectionId) {
        let is_over = self.connections.get(&connection).is_some_and(|it| {
            it.ends
                .iter()
                .all(|end| !end.is_open && end.in_flight.is_empty())
        });
        if is_over {
            self.connections.remove(&connection);
        }
    }
}

fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

/// A listening socket of a process.
#[derive(Debug)]
pub(crate) struct SimulatedListener {
    id: u64,
}

/// An accepted connection.
#[derive(Debug)]
pub(crate) struct SimulatedAccepted {
    stream: SimulatedStream,
    peer: SocketAddr,
}

impl SimulatedAccepted {
    pub fn new(stream: SimulatedStream, peer: SocketAddr) -> Self {
        Self { stream, peer }
    }

    pub fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    pub fn into_stream(self) -> SimulatedStream {
        self.stream
    }
}

/// Binds `count` listeners to one address of the current node. Port 0 selects a free port.
pub(crate) fn bind(
    address: SocketAddr,
    count: usize,
) -> io::Result<Vec<(SimulatedListener, SocketAddr)>> {
    let here = here().expect("a node listens");
    let world = world();
    let state = &mut *world.state.borrow_mut();
    let own: IpAddr = here.node.address();
    let mut address = SocketAddr::new(own, address.port());
    if address.port() == 0 {
        let node = state.node_mut(here.node);
        node.next_port += 1;
        address.set_port(node.next_port);
    }
    if state
        .network
        .listeners
        .values()
        .any(|it| it.address == address)
    {
        return Err(os_error(libc::EADDRINUSE));
    }
    let listeners = (0..count).map(|_| {
        let id = state.network.next();
        let listener = ListenerState {
            here,
            address,
            backlog: VecDeque::new(),
            waker: None,
        };
        state.network.listeners.insert(id, listener);
        (SimulatedListener { id }, address)
    });
    Ok(listeners.collect())
}

impl SimulatedListener {
    pub async fn accept(&self) -> io::Result<SimulatedAccepted> {
        use std::task::Poll;
        std::future::poll_fn(|cx| {
            let world = world();
            let state = &mut *world.state.borrow_mut();
            let here = here().expect("a listener belongs to an executor");
            let no_descriptor = state.node(here.node).faults.no_descriptor;
            let Some(listener) = state.network.listeners.get_mut(&self.id) else {
                return Poll::Pending;
            };
            if listener.backlog.is_empty() {
                listener.waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
            if state.rng.random_bool(no_descriptor) {
                return Poll::Ready(Err(os_error(libc::EMFILE)));
            }
            let (connection, peer) = listener.backlog.pop_front().expect("it is not empty");
            Poll::Ready(Ok(SimulatedAccepted {
                stream: SimulatedStream::new(connection, 1),
                peer,
            }))
        })
        .await
    }
}

impl Drop for SimulatedListener {
    fn drop(&mut self) {
        if let Some(world) = world_if_any()
            && let Ok(mut state) = world.state.try_borrow_mut()
        {
            state.network.listeners.remove(&self.id);
        }
    }
}

/// Connects to a listener on any node, after a simulated delay. Fails if no process listens at `peer`.
pub(crate) async fn connect(peer: SocketAddr) -> io::Result<SimulatedStream> {
    let here = here().expect("a node connects");
    let until_ns = {
        let world = world();
        let state = &mut *world.state.borrow_mut();
        let delay_ns = state.network.faults.delay_max.as_nanos() as u64;
        let distance_ns = state.network.distance_ns([here.node.address(), peer.ip()]);
        state.now_ns + 2 * distance_ns + state.rng.random_range(1..=2 * delay_ns.max(1))
    };
    super::schedule::wait_until(until_ns).await;
    let world = world();
    let (waker, stream) = {
        let state = &mut *world.state.borrow_mut();
        let ids: Vec<u64> = state
            .network
            .listeners
            .iter()
            .filter(|(_, it)| it.address == peer && state.runs(it.here))
            .map(|(id, _)| *id)
            .collect();
        if ids.is_empty() {
            return Err(os_error(libc::ECONNREFUSED));
        }
        let id = ids[state.rng.random_range(0..ids.len())];
        let there = state.network.listeners[&id].here;
        if state.network.down_links.contains(&(here.node, there.node)) {
            return Err(os_error(libc::ETIMEDOUT));
        }
        let node = state.node_mut(here.node);
        node.next_port = node.next_port.wrapping_add(1).max(1024);
        let local = SocketAddr::new(here.node.address(), node.next_port);
        let connection = state.network.next();
        let ends = [End::new(here), End::new(there)];
        state
            .network
            .connections
            .insert(connection, Connection { ends });
        let listener = state.network.listeners.get_mut(&id).expect("it is there");
        listener.backlog.push_back((connection, local));
        (listener.waker.take(), SimulatedStream::new(connection, 0))
    };
    if let Some(waker) = waker {
        waker.wake();
    }
    Ok(stream)
}
