//! Protects an HTTP listener that requires no login against DNS rebinding.
//!
//! A web page can point its own host name at the listener's address, and the browser then lets it
//! read the listener. Such a request still carries the page's name in its Host header.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::header;

use corelog_base::config::{BrokerConfig, HostPort};

/// No public DNS serves the names with these endings, so no web page has such a name.
const PRIVATE_SUFFIXES: [&str; 5] = [".home.arpa", ".internal", ".local", ".localhost", ".svc"];

/// The refusal of a request that the check does not admit.
pub const FOREIGN_HOST: &str = "This listener has no login, so the Host header must name this node. \
    To accept another name, set admin.allowed.hosts=NAME.";

pub struct HostCheck {
    /// The host names that are configured for this node. `*` stands for all names.
    own_names: Vec<String>,
    /// Whether IP addresses and the names of a private network pass too.
    admits_private_names: bool,
}

impl HostCheck {
    pub fn new(config: &BrokerConfig, listener: &HostPort, is_on_loopback: bool) -> Self {
        let advertised = config.listeners.iter().map(|listener| &listener.advertised);
        let own = advertised
            .chain([listener])
            .filter(|address| !address.is_wildcard());
        let names = own.map(|address| address.host.clone());
        let check = Self {
            own_names: names.chain(config.admin_allowed_hosts()).collect(),
            admits_private_names: false,
        };
        if is_on_loopback {
            check
        } else {
            check.on_network(config)
        }
    }

    /// The check of a listener on loopback that belongs to no node.
    pub fn of_loopback() -> Self {
        Self {
            own_names: Vec::new(),
            admits_private_names: false,
        }
    }

    /// Widens the check for a listener that other machines reach. Prometheus and the kubelet send a
    /// pod's address, and other clients the name of a service or of the machine.
    fn on_network(mut self, config: &BrokerConfig) -> Self {
        let peer = config.cluster.advertised_peer_listener.host.clone();
        self.own_names.extend([peer, corelog_io::net::host_name()]);
        let short: Vec<_> = self
            .own_names
            .iter()
            .flat_map(|name| kubernetes_forms(name))
            .collect();
        self.own_names.extend(short);
        self.admits_private_names = true;
        self
    }

    /// Whether the request is addressed to this node. A request without a Host header is accepted, because a browser always sends one.
    pub fn admits(&self, request: &Request) -> bool {
        let mut hosts = request.headers().get_all(header::HOST).iter();
        hosts.all(|host| host.to_str().is_ok_and(|host| self.is_own(host)))
            && (request.uri().authority()).is_none_or(|authority| self.is_own(authority.as_str()))
    }

    /// Whether `host`, from a Host header, names this node. The port is ignored, because a tunnel may change it.
    fn is_own(&self, host: &str) -> bool {
        let parsed = HostPort::parse(host).or_else(|_| HostPort::parse(&format!("{host}:80")));
        parsed.is_ok_and(|mut address| {
            if address.host.ends_with('.') {
                address.host.pop();
            }
            let mut own = self.own_names.iter();
            address.is_loopback()
                || own.any(|name| name == "*" || name.eq_ignore_ascii_case(&address.host))
                || (self.admits_private_names && is_private(&address.host.to_ascii_lowercase()))
        })
    }
}

fn is_private(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
        || !host.contains('.')
        || PRIVATE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix))
}

/// The other names that lead to the pod `POD.SERVICE.NAMESPACE.svc.DOMAIN`. Empty for other hosts.
fn kubernetes_forms(host: &str) -> Vec<String> {
    let labels: Vec<_> = host.split('.').collect();
    if labels.get(3) != Some(&"svc") {
        return Vec::new();
    }
    let forms = [&labels[..2], &labels[..3], &labels[1..3], &labels[1..]];
    forms.map(|labels| labels.join(".")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_the_names_of_this_node_pass() {
        let mut config = BrokerConfig::default();
        config.listeners[0].advertised.host = "one.example".into();
        let check = HostCheck::new(&config, &config.admin_listener, true);
        for host in [
            "localhost",
            "LocalHost.:1",
            "127.0.0.1:9644",
            "127.0.0.2",
            "[::1]",
            "[::1]:1",
            "One.example:1",
        ] {
            assert!(check.is_own(host), "{host}");
        }
        for host in [
            "",
            "x",
            "two.example:9644",
            "localhost.example",
            "127.0.0.1.example",
            "localhost:1@example",
            "192.0.2.1",
        ] {
            assert!(!check.is_own(host), "{host}");
        }
    }

    #[test]
    fn on_a_network_addresses_and_private_names_pass_but_no_public_name() {
        let mut config = BrokerConfig::default();
        config.listeners[0].advertised.host = "b-0.brokers.shop.svc.k8s.example".into();
        let check = HostCheck::new(&config, &config.admin_listener, false);
        for host in [
            "192.0.2.1:9644",
            "[2001:db8::1]",
            "corelog",
            "c.shop.svc.cluster.local.",
            "b-0.brokers",
            "brokers.shop",
            "brokers.shop.svc.k8s.example",
        ] {
            assert!(check.is_own(host), "{host}");
        }
        for host in ["other.shop", "192.0.2.1.example", "a.svc.example"] {
            assert!(!check.is_own(host), "{host}");
        }
    }
}
