//! Finds the process that listens on an address: first the socket in /proc/net/tcp, then its owner in /proc/PID/fd.

use std::net::{IpAddr, SocketAddr};

use procfs::net::{self, TcpState};
use procfs::process::{FDTarget, Process, all_processes};

use super::Pid;

/// Returns None if no process listens there, or if it belongs to another user. Brokers may share a port on different addresses, so a
/// listener on the exact address takes precedence over a wildcard listener.
pub fn pid_listening_on(address: SocketAddr) -> Option<Pid> {
    let listening: Vec<_> = ([net::tcp(), net::tcp6()].into_iter().flatten().flatten())
        .filter(|socket| {
            socket.state == TcpState::Listen && socket.local_address.port() == address.port()
        })
        .collect();
    let on = |wanted: &dyn Fn(IpAddr) -> bool| {
        let inodes: Vec<_> = (listening.iter())
            .filter(|socket| wanted(socket.local_address.ip().to_canonical()))
            .map(|socket| socket.inode)
            .collect();
        (!inodes.is_empty()).then(|| owner_of_any(&inodes))?
    };
    on(&|ip| ip == address.ip().to_canonical()).or_else(|| on(&|ip| ip.is_unspecified()))
}

fn owner_of_any(inodes: &[u64]) -> Option<Pid> {
    let owns_one = |process: &Process| {
        let mut descriptors = process.fd().into_iter().flatten().flatten();
        descriptors.any(|descriptor| matches!(descriptor.target, FDTarget::Socket(inode) if inodes.contains(&inode)))
    };
    let owner = all_processes().ok()?.flatten().find(owns_one)?;
    Some(Pid(owner.pid.cast_unsigned()))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_owner_of_a_listening_port_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(pid_listening_on(address), Some(Pid::this()));
        drop(listener);
        assert_eq!(pid_listening_on(address), None);
    }

    #[test]
    fn a_listener_on_another_address_of_the_same_port_is_not_taken_for_the_broker() {
        let listener = TcpListener::bind("127.0.0.2:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(
            pid_listening_on(SocketAddr::from(([127, 0, 0, 3], port))),
            None
        );
        let everywhere = TcpListener::bind("0.0.0.0:0").unwrap();
        let port = everywhere.local_addr().unwrap().port();
        let address = SocketAddr::from(([127, 0, 0, 3], port));
        assert_eq!(pid_listening_on(address), Some(Pid::this()));
    }
}
