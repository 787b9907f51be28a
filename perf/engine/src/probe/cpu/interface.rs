//! The network interface that a connection uses, and the bytes that went through it.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use procfs::net::{self, RouteEntry};
use serde::{Deserialize, Serialize};

/// All packets between addresses of the same machine use this interface.
const LOOPBACK: &str = "lo";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface(String);

/// A network interface's byte counters. They include headers, retransmissions and other programs' traffic. On loopback, every byte counts
/// as both sent and received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InterfaceBytes {
    pub name: String,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// The link speed. None for loopback and for most virtual interfaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub speed_mbit_per_s: Option<u64>,
}

impl Interface {
    /// Finds the interface of a connection between these addresses. None if the routing table does not show it, as with IPv6.
    pub fn between(local: IpAddr, remote: IpAddr) -> Option<Self> {
        if local.to_canonical() == remote.to_canonical() || remote.to_canonical().is_loopback() {
            return Some(Self(LOOPBACK.to_owned()));
        }
        let IpAddr::V4(remote) = remote.to_canonical() else {
            return None;
        };
        route_to(remote, net::route().ok()?).map(Self)
    }

    /// Reads the interface's current counters.
    pub fn bytes(&self) -> Option<InterfaceBytes> {
        let speed = fs::read_to_string(format!("/sys/class/net/{}/speed", self.0));
        let status = net::dev_status().ok()?.remove(&self.0)?;
        Some(InterfaceBytes {
            name: status.name,
            received_bytes: status.recv_bytes,
            sent_bytes: status.sent_bytes,
            speed_mbit_per_s: speed.ok().and_then(|speed| speed.trim().parse().ok()),
        })
    }
}

impl InterfaceBytes {
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            name: self.name.clone(),
            received_bytes: self.received_bytes.saturating_sub(earlier.received_bytes),
            sent_bytes: self.sent_bytes.saturating_sub(earlier.sent_bytes),
            speed_mbit_per_s: self.speed_mbit_per_s,
        }
    }
}

/// The interface of the route with the longest prefix that matches `remote`.
fn route_to(remote: Ipv4Addr, routes: Vec<RouteEntry>) -> Option<String> {
    (routes.into_iter())
        .filter(|route| remote & route.mask == route.destination)
        .max_by_key(|route| route.mask)
        .map(|route| route.iface)
}

#[cfg(test)]
mod tests {
    use super::*;
    use procfs::FromRead;
    use procfs::net::RouteEntries;

    #[test]
    fn the_narrowest_route_names_the_interface() {
        let hex = |address: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(address));
        let line = |name: &str, destination, mask| {
            format!(
                "{name}\t{}\t0\t3\t0\t0\t0\t{}\t0\t0\t0",
                hex(destination),
                hex(mask)
            )
        };
        let table = [
            "Iface\tDestination\tGateway".to_owned(),
            line("eth0", [0, 0, 0, 0], [0, 0, 0, 0]),
            line("eth1", [10, 1, 0, 0], [255, 255, 0, 0]),
        ]
        .join("\n");
        let route = |address| {
            route_to(
                address,
                RouteEntries::from_read(table.as_bytes()).unwrap().0,
            )
        };
        assert_eq!(route(Ipv4Addr::new(10, 1, 2, 3)).as_deref(), Some("eth1"));
        assert_eq!(route(Ipv4Addr::new(10, 2, 2, 3)).as_deref(), Some("eth0"));
        assert_eq!(route_to(Ipv4Addr::new(10, 1, 2, 3), Vec::new()), None);
    }

    #[test]
    fn addresses_of_one_machine_meet_on_loopback_and_its_bytes_are_read() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let here = Interface::between(ip("10.0.0.1"), ip("10.0.0.1")).unwrap();
        assert_eq!(
            here,
            Interface::between(ip("127.0.0.1"), ip("127.0.0.2")).unwrap()
        );
        assert_eq!(here.bytes().unwrap().name, "lo");
    }
}
