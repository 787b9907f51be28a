//! Rejects a `controller.quorum.bootstrap.servers` whose only entry resolves to several controllers, such as a round-robin DNS name.
//!
//! A controller without metadata that reaches itself at its only bootstrap server forms a new cluster alone. With a shared name, every
//! controller could do that, and each would form its own cluster.

use std::net::{IpAddr, SocketAddr};

use corelog_base::config::{ClusterConfig, HostPort};
use corelog_io::net;

#[derive(Debug, thiserror::Error)]
#[error(
    "controller.quorum.bootstrap.servers={server}: the name resolves to this node ({own}) and to \
     another node ({other}), so each could form its own cluster; list every controller by its own \
     name, or set controller.quorum.voters"
)]
pub struct SharedBootstrapName {
    server: HostPort,
    own: IpAddr,
    other: IpAddr,
}

/// Fails if the only bootstrap server resolves both to this node and to another address. Call this on a node that has no metadata yet.
/// `bound` is the address of its peer listener. Blocks while the name is resolved.
pub(super) fn check(cluster: &ClusterConfig, bound: SocketAddr) -> Result<(), SharedBootstrapName> {
    let [server] = cluster.bootstrap_servers.as_slice() else {
        return Ok(());
    };
    if !cluster.roles.may_vote() {
        return Ok(());
    }
    // A name that does not resolve passes the check. It may begin to resolve later, and until then the node waits to join.
    let addresses = net::resolve(&server.host, server.port).unwrap_or_default();
    let is_own = |address: &SocketAddr| {
        if bound.ip().is_unspecified() {
            net::bind(SocketAddr::new(address.ip(), 0), 1).is_ok()
        } else {
            *address == bound
        }
    };
    match own_and_other(&addresses, is_own) {
        Some((own, other)) => Err(SharedBootstrapName {
            server: server.clone(),
            own,
            other,
        }),
        None => Ok(()),
    }
}

/// Finds one address of this node and one of another machine among `addresses`. An IPv4 and an IPv6 address usually belong to the same
/// machine, so both must be of one address family.
fn own_and_other(
    addresses: &[SocketAddr],
    is_own: impl Fn(&SocketAddr) -> bool,
) -> Option<(IpAddr, IpAddr)> {
    if addresses.len() < 2 {
        return None;
    }
    let (own, others): (Vec<SocketAddr>, Vec<SocketAddr>) =
        addresses.iter().copied().partition(is_own);
    own.iter().find_map(|own| {
        let other = others
            .iter()
            .find(|other| other.is_ipv4() == own.is_ipv4())?;
        Some((own.ip(), other.ip()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shared_only_if_it_stands_for_this_node_and_another() {
        let is_shared = |addresses: [&str; 2]| {
            let addresses = addresses.map(|address| address.parse().unwrap());
            own_and_other(&addresses, |address| address.to_string() == "127.0.0.2:1").is_some()
        };
        assert!(is_shared(["127.0.0.3:1", "127.0.0.2:1"]));
        assert!(!is_shared(["127.0.0.3:1", "127.0.0.4:1"]));
        assert!(!is_shared(["127.0.0.2:1", "127.0.0.2:1"]));
        assert!(!is_shared(["127.0.0.2:1", "[::1]:1"]));
    }
}
