//! Surveys the brokers' disks and the addresses of their consoles.

use std::collections::BTreeMap;

use super::brokers::Peers;
use corelog_base::config::HostPort;
use corelog_base::model::{NodeId, SecurityProtocol};
use corelog_client::configs::Resource;
use corelog_client::directories::{Directory, mark_cordoned};

pub type Nodes = BTreeMap<NodeId, BrokerAnswer>;

pub struct BrokerAnswer {
    /// The broker's log directories, without their lists of replicas.
    pub directories: Vec<Directory>,
    pub console_url: Option<String>,
}

/// `inherits_tls`: whether this node's admin listener has TLS. Brokers that name no protocol are
/// taken to inherit the same.
pub(super) fn survey(peers: &Peers, inherits_tls: bool) -> Nodes {
    let has_several_nodes = peers.image().nodes().members().count() > 1;
    peers.ask(
        |_| has_several_nodes,
        |cluster, broker| {
            let mut directories = cluster.directory_spaces(broker)?;
            let configs = cluster.describe_configs(&Resource::Broker(broker.node))?;
            mark_cordoned(&mut directories, &configs);
            let value = |name| {
                configs
                    .iter()
                    .find(|entry| entry.name == name)?
                    .value
                    .as_deref()
            };
            let protocol = value("admin.security.protocol").and_then(SecurityProtocol::parse);
            let scheme = if protocol.map_or(inherits_tls, SecurityProtocol::uses_tls) {
                "https"
            } else {
                "http"
            };
            let console_url = value("admin.listener")
                .and_then(|admin| console_url(scheme, admin, &broker.address));
            Ok(BrokerAnswer {
                directories,
                console_url,
            })
        },
    )
}

/// The URL of a broker's console. `None` if its admin listener has no fixed port, or is on the loopback interface of another machine.
fn console_url(scheme: &str, admin_listener: &str, broker_address: &str) -> Option<String> {
    let mut admin = HostPort::parse(admin_listener).ok()?;
    let broker = HostPort::parse(broker_address).ok()?;
    if admin.port == 0 || (admin.is_loopback() && !broker.is_loopback()) {
        return None;
    }
    if admin.is_wildcard() {
        admin.host = broker.host;
    }
    Some(format!("{scheme}://{admin}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_console_is_linked_only_at_an_address_that_can_reach_it() {
        for (admin, broker, url) in [
            ("0.0.0.0:9644", "b2:9092", Some("http://b2:9644")),
            (":9644", "[::1]:9092", Some("http://[::1]:9644")),
            ("127.0.0.1:1", "localhost:9092", Some("http://127.0.0.1:1")),
            ("127.0.0.1:9644", "b2:9092", None),
            ("b2:0", "b2:9092", None),
        ] {
            assert_eq!(console_url("http", admin, broker).as_deref(), url);
        }
    }
}
