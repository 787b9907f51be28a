//! Protects against DNS rebinding, for an HTTP listener that is bound to loopback and requires no login.
//!
//! A web page can point its own host name at 127.0.0.1, and the browser then lets it read this listener. Such a request still carries the
//! page's name in its Host header.

use axum::extract::Request;
use axum::http::header;

use corelog_base::config::{BrokerConfig, HostPort};

pub struct HostCheck {
    /// The host names that are configured for this node.
    own_names: Vec<String>,
}

impl HostCheck {
    pub fn new(config: &BrokerConfig, listener: &HostPort) -> Self {
        let advertised = config.listeners.iter().map(|listener| &listener.advertised);
        let own = advertised
            .chain([listener])
            .filter(|address| !address.is_wildcard());
        Self {
            own_names: own.map(|address| address.host.clone()).collect(),
        }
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
            address.is_loopback() || own.any(|name| name.eq_ignore_ascii_case(&address.host))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_the_names_of_this_node_pass() {
        let mut config = BrokerConfig::default();
        config.listeners[0].advertised.host = "one.example".into();
        let check = HostCheck::new(&config, &config.admin_listener);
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
}
