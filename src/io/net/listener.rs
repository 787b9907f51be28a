//! Listening sockets.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use super::Connection;
use super::error::NetError;
use super::tcp::TcpListener;
use super::tls_session::TlsSession;
#[cfg(feature = "simulation")]
use crate::simulation::{self, SimulatedAccepted, SimulatedListener};

/// The idle time after which the kernel starts to send TCP keepalive probes.
const TCP_KEEPALIVE_AFTER_S: u64 = 300;

/// The most connections that wait for `accept` on one listener. Beyond this, the kernel makes clients retry.
const ACCEPT_BACKLOG: i32 = 1024;

/// How many executors accept from one socket, so that a stuck executor leaves no connection in a backlog. A connection wakes all of them.
const LISTENERS_PER_SOCKET: usize = 2;

/// A listening socket that is not attached to an executor yet.
#[derive(Debug)]
pub struct BoundListener {
    socket: Bound,
    address: SocketAddr,
}

#[derive(Debug)]
enum Bound {
    Real(Arc<TcpListener>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedListener),
}

/// Listens on `address` with `count` listeners, one per executor. At least `LISTENERS_PER_SOCKET` of them share each socket, and the kernel
/// spreads connections over the sockets. With port 0, all sockets share the port that the first socket gets.
///
/// Fails with `AddressInUse` if another process listens there, even another broker of the same user. The first socket binds the address
/// exclusively, and only then enables SO_REUSEPORT for the other sockets.
pub fn bind(address: SocketAddr, count: usize) -> Result<Vec<BoundListener>, NetError> {
    assert!(count > 0, "at least one listener is required");
    let failed = |error| NetError::bind(address, error);
    #[cfg(feature = "simulation")]
    if simulation::here().is_some() {
        let listeners = simulation::bind(address, count).map_err(failed)?;
        let bound = |(listener, address)| BoundListener {
            socket: Bound::Simulated(listener),
            address,
        };
        return Ok(listeners.into_iter().map(bound).collect());
    }
    let first = listen_alone(address).map_err(failed)?;
    first.set_reuse_port(true).map_err(failed)?;
    let address = local_address(&first).map_err(failed)?;
    let mut sockets = vec![Arc::new(TcpListener::new(first))];
    for _ in 1..count / LISTENERS_PER_SOCKET {
        let socket = listen_beside(address).map_err(failed)?;
        sockets.push(Arc::new(TcpListener::new(socket)));
    }
    let listeners = sockets.into_iter().cycle().take(count).map(Bound::Real);
    Ok(listeners
        .map(|socket| BoundListener { socket, address })
        .collect())
}

fn listen_alone(address: SocketAddr) -> io::Result<Socket> {
    let socket = new_socket(address)?;
    socket.bind(&address.into())?;
    socket.listen(ACCEPT_BACKLOG)?;
    Ok(socket)
}

fn listen_beside(address: SocketAddr) -> io::Result<Socket> {
    let socket = new_socket(address)?;
    socket.set_reuse_port(true)?;
    socket.bind(&address.into())?;
    socket.listen(ACCEPT_BACKLOG)?;
    Ok(socket)
}

fn new_socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    // Connections of the previous process that linger in TIME_WAIT must not block the port after a restart.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn local_address(socket: &Socket) -> io::Result<SocketAddr> {
    let address = socket.local_addr()?;
    address
        .as_socket()
        .ok_or_else(|| io::Error::other("the socket has no IP address"))
}

impl BoundListener {
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Attaches the listener to the current executor.
    pub fn open(self) -> Listener {
        let listener = match self.socket {
            Bound::Real(socket) => Listening::Real(socket),
            #[cfg(feature = "simulation")]
            Bound::Simulated(listener) => Listening::Simulated(listener),
        };
        Listener {
            listener,
            address: self.address,
        }
    }
}

/// A listening socket of one executor.
#[derive(Debug)]
pub struct Listener {
    listener: Listening,
    address: SocketAddr,
}

#[derive(Debug)]
enum Listening {
    Real(Arc<TcpListener>),
    #[cfg(feature = "simulation")]
    Simulated(SimulatedListener),
}

impl Listener {
    #[cfg(feature = "simulation")]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Accepts the next connection. The listener stays usable after any error. An error either concerns one connection, or is a resource
    /// shortage (`NetError::shortage`), which leaves the connection in the backlog.
    pub async fn accept(&self) -> Result<Accepted, NetError> {
        let failed = |source| NetError::Accept {
            address: self.address,
            source,
        };
        let listener = match &self.listener {
            Listening::Real(listener) => listener,
            #[cfg(feature = "simulation")]
            Listening::Simulated(listener) => {
                return match listener.accept().await {
                    Ok(accepted) => Ok(Accepted(Arrived::Simulated(accepted))),
                    Err(error) => Err(failed(error)),
                };
            }
        };
        let socket = listener.accept().await.map_err(failed)?;
        Accepted::new(TcpStream::from(socket), None).map_err(failed)
    }
}

/// A connection that belongs to no executor yet.
#[derive(Debug)]
pub struct Accepted(Arrived);

#[derive(Debug)]
enum Arrived {
    Real {
        socket: TcpStream,
        peer: SocketAddr,
        tls: Option<Box<TlsSession>>,
    },
    #[cfg(feature = "simulation")]
    Simulated(SimulatedAccepted),
}

impl Accepted {
    #[cfg(feature = "simulation")]
    pub(super) fn simulated(accepted: SimulatedAccepted) -> Self {
        Self(Arrived::Simulated(accepted))
    }

    pub(super) fn new(socket: TcpStream, tls: Option<Box<TlsSession>>) -> io::Result<Self> {
        let peer = socket.peer_addr()?;
        // Without TCP_NODELAY, a response that spans several TCP segments waits 40 ms for the client's delayed ACK.
        socket.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(TCP_KEEPALIVE_AFTER_S));
        socket2::SockRef::from(&socket.as_fd()).set_tcp_keepalive(&keepalive)?;
        Ok(Self(Arrived::Real { socket, peer, tls }))
    }

    pub fn peer_addr(&self) -> SocketAddr {
        match &self.0 {
            Arrived::Real { peer, .. } => *peer,
            #[cfg(feature = "simulation")]
            Arrived::Simulated(accepted) => accepted.peer_addr(),
        }
    }

    /// Attaches the connection to the current executor.
    pub fn into_connection(self) -> Connection {
        match self.0 {
            Arrived::Real { socket, peer, tls } => {
                let connection = Connection::new(socket.into(), peer);
                if let Some(session) = tls {
                    connection.encrypt_with(*session);
                }
                connection
            }
            #[cfg(feature = "simulation")]
            Arrived::Simulated(accepted) => {
                let peer = accepted.peer_addr();
                Connection::simulated(accepted.into_stream(), peer)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::os::fd::OwnedFd;

    use super::*;
    use crate::executor::{Core, block_on, spawn, timeout};

    const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    #[test]
    fn an_address_that_is_taken_is_an_error_that_names_it() {
        let taken = bind(ANY_PORT, 2).expect("two listeners");
        let address = taken[0].local_addr();
        // SO_REUSEPORT alone would let a second broker of the same user take half of the connections.
        let error = bind(address, 2).expect_err("a second broker");
        assert!(matches!(error, NetError::AddressInUse { .. }), "{error}");
        assert!(error.to_string().contains(&address.to_string()), "{error}");
        drop(taken);
        bind(address, 2).expect("listeners after the first broker");
    }

    #[test]
    fn a_restart_is_not_kept_from_its_port_by_lingering_connections() {
        let address = block_on(async {
            let listener = bind(ANY_PORT, 1).expect("a listener").remove(0).open();
            let client = std::net::TcpStream::connect(listener.local_addr()).expect("a connection");
            // The server closes first, so that its end lingers in TIME_WAIT.
            drop(listener.accept().await.expect("the connection"));
            drop(client);
            listener.local_addr()
        });
        bind(address, 2).expect("listeners on the same port");
    }

    #[test]
    fn connections_reach_all_listeners_of_an_address() {
        const LISTENERS: usize = 4;
        let listeners = bind(ANY_PORT, LISTENERS).expect("four listeners");
        let address = listeners[0].local_addr();
        let threads: Vec<_> = listeners
            .into_iter()
            .map(|listener| {
                let accepting = || async move {
                    let listener = listener.open();
                    let accepted = timeout(Duration::from_secs(30), listener.accept()).await;
                    accepted
                        .map(|accepted| accepted.map(|_connection| ()))
                        .is_ok_and(|outcome| outcome.is_ok())
                };
                spawn("accepts", Core::Unpinned, accepting).expect("an executor")
            })
            .collect();
        // The kernel picks a socket by a hash of both ports. The chance that one of two gets fewer than two of 64 connections is 1 in 2^57.
        let clients: Vec<_> = (0..64)
            .map(|_| std::net::TcpStream::connect(address))
            .collect();
        for thread in threads {
            assert!(thread.join(), "a listener got no connection");
        }
        drop(clients);
    }

    #[test]
    fn no_connection_waits_for_a_listener_whose_executor_is_stuck() {
        block_on(async {
            let mut listeners = bind(ANY_PORT, 2).expect("two listeners");
            let (running, _stuck) = (listeners.remove(0).open(), listeners);
            for _ in 0..64 {
                let _client = TcpStream::connect(running.local_addr()).expect("a connection");
                let accepted = timeout(Duration::from_secs(30), running.accept()).await;
                assert!(accepted.is_ok_and(|accepted| accepted.is_ok()));
            }
        });
    }

    #[test]
    fn an_accepted_connection_sends_at_once_and_is_kept_alive() {
        block_on(async {
            let listener = bind(ANY_PORT, 1).expect("a listener").remove(0).open();
            let client = std::net::TcpStream::connect(listener.local_addr()).expect("a connection");
            let accepted = listener.accept().await.expect("the connection");
            assert_eq!(
                accepted.peer_addr(),
                client.local_addr().expect("an address")
            );
            #[cfg_attr(not(feature = "simulation"), expect(irrefutable_let_patterns))]
            let Arrived::Real { socket, .. } = accepted.0 else {
                panic!("a real connection");
            };
            assert!(socket.nodelay().expect("an option"));
            let socket = Socket::from(OwnedFd::from(socket));
            assert!(socket.keepalive().expect("an option"));
        });
    }
}
