//! Refuses one name for several controllers in `controller.quorum.bootstrap.servers`, such as a round-robin DNS name.
//!
//! An empty controller that reaches itself at its only bootstrap server forms a cluster alone. With such a name every controller could.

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

/// Checks the bootstrap server of an empty node whose peer listener is bound at `bound`. Blocks while the name is resolved.
pub(super) fn check(cluster: &ClusterConfig, bound: SocketAddr) -> Result<(), SharedBootstrapName> {
    let [server] = cluster.bootstrap_servers.as_slice() else {
        return Ok(());
    };
    if !cluster.roles.may_vote() {
        return Ok(());
    }
    // The name may begin to resolve later; until then the node waits.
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

/// An IPv4 and an IPv6 address usually belong to one machine, so only addresses of one family are compared.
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
