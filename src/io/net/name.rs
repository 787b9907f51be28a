//! Names of hosts.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// The addresses of a host, at least one. Blocks unless `host` is an address itself, which is all that a simulated world has.
pub fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    if addresses.is_empty() {
        return Err(io::Error::other("it resolves to no address"));
    }
    Ok(addresses)
}
