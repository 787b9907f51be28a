//! Generates load from other machines. The `corelog-perf run` process is the coordinator, and it tells each worker which load to generate.
//!
//! This module has the protocol, the worker's listener and sessions, the coordinator's links and the clock offsets. It knows nothing about
//! topics, rates or reports. A worker has a thread per connection and one for the running load. The coordinator has a reader thread per link.
//!
//! A worker trusts its network: any client that reaches its port can start a load. `scope` limits where that load goes.

mod clock_offset;
mod error;
mod link;
mod message;
mod occupancy;
mod own_cpu;
mod scope;
mod session;
#[cfg(test)]
mod tests;
mod wire;

pub use clock_offset::ClockOffset;
pub use error::{ServeError, WorkerError};
pub use link::{Link, LinkControl};
pub use message::Ended;
pub use scope::{REPRODUCE_PREFIX, Scope, WorkerArgs};

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::input::interrupt::Interrupt;
use message::ToolVersion;
use occupancy::Occupancy;
use session::{Session, say};

/// The interval between checks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Worker {
    address: SocketAddr,
}

impl Worker {
    /// Starts the worker. Port 0 picks a free port.
    pub fn start(address: SocketAddr, scope: Scope) -> Result<Self, ServeError> {
        let failed = |source| ServeError::Listen { address, source };
        let listener = TcpListener::bind(address).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let accepting = move || {
            let (occupancy, scope) = (Occupancy::default(), Arc::new(scope));
            for stream in listener.incoming().flatten() {
                let (occupancy, scope) = (occupancy.clone(), scope.clone());
                let serving = thread::Builder::new().name("session".to_owned());
                // If the thread cannot start, the stream is dropped and the coordinator sees a closed connection.
                let _refused = serving.spawn(move || serve(stream, &occupancy, scope));
            }
        };
        thread::Builder::new()
            .name("accept".to_owned())
            .spawn(accepting)
            .map_err(failed)?;
        Ok(Self { address })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn version(&self) -> impl std::fmt::Display {
        ToolVersion::this()
    }

    /// Blocks until Ctrl-C.
    pub fn run(&self, interrupt: &Interrupt) {
        while !interrupt.is_asked() {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn serve(stream: TcpStream, occupancy: &Occupancy, scope: Arc<Scope>) {
    let name = match stream.peer_addr() {
        Ok(address) => address.to_string(),
        // The peer has already disconnected.
        Err(_) => return,
    };
    match Session::serve(stream, &name, occupancy, scope) {
        Ok(()) => say(&name, "run finished"),
        Err(end) => say(&name, &end.to_string()),
    }
}

/// Connects to the first reachable address that the name resolves to.
fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    use std::net::ToSocketAddrs;
    let mut last_error = None;
    for candidate in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&candidate, timeout) {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = Some(error),
        }
    }
    Err(last_error.unwrap_or_else(|| io::Error::other("the host name does not resolve")))
}
