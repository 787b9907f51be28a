//! Decides where the peer listener (the port for Raft and replication between nodes) is bound and advertised.
//!
//! Kafka's config files have no `peer.listener`, so it is derived from the listeners that they do have.

use std::collections::BTreeMap;

use super::cluster::ProcessRoles;
use super::listener::{
    ControllerListener, HostPort, Listener, ListenerConfigs, inter_broker_listener,
};
use crate::model::NodeId;

/// A broker-only node's peer port is its inter-broker port plus this offset. The peer port must stay the same after a disk is replaced,
/// and must differ between brokers on one machine, whose ports are usually 1, 10, 100, 1,000 or 10,000 apart.
const PEER_PORT_OFFSET: u16 = 1111;

pub(super) struct PeerConfigs<'a> {
    pub node: NodeId,
    pub roles: ProcessRoles,
    /// `peer.listener`, if it is set.
    pub bind: Option<HostPort>,
    pub default_bind: HostPort,
    /// `advertised.peer.listener`
    pub advertised: Option<HostPort>,
    pub controller: Option<ControllerListener>,
    pub listener_configs: &'a ListenerConfigs,
    pub client_listeners: &'a [Listener],
    pub voters: &'a BTreeMap<NodeId, HostPort>,
    pub bootstrap_servers: &'a [HostPort],
}

pub(super) struct PeerListener {
    pub bind: HostPort,
    pub advertised: HostPort,
    pub is_port_derived: bool,
}

impl PeerListener {
    fn new(bind: HostPort, advertised: HostPort) -> Self {
        Self {
            bind,
            advertised,
            is_port_derived: false,
        }
    }

    /// Whether `address` refers to this listener, judged without connecting to it.
    fn is_at(&self, address: &HostPort) -> bool {
        let is_localhost = |at: &HostPort| matches!(at.host.as_str(), "localhost" | "127.0.0.1");
        let is_bound_host = address.host.eq_ignore_ascii_case(&self.bind.host)
            || is_localhost(address) && is_localhost(&self.bind)
            || address.is_loopback() && self.bind.is_wildcard();
        *address == self.advertised || address.port == self.bind.port && is_bound_host
    }
}

impl PeerConfigs<'_> {
    pub fn peer_listener(&self) -> PeerListener {
        let mut listener = match (&self.bind, &self.controller) {
            (Some(bind), _) => {
                let own_entry = self.voters.get(&self.node).filter(|_| bind.is_wildcard());
                PeerListener::new(bind.clone(), own_entry.unwrap_or(bind).clone())
            }
            (None, Some(controller)) if !self.is_voter_at_default(controller) => {
                self.of_controller(controller)
            }
            (None, None)
                if !self.roles.may_vote() && !self.listener_configs.controller_names.is_empty() =>
            {
                self.of_broker()
            }
            (None, _) => PeerListener::new(self.default_bind.clone(), self.default_bind.clone()),
        };
        if let Some(advertised) = &self.advertised {
            listener.advertised = advertised.clone();
        }
        listener
    }

    /// The bootstrap servers without this node's own addresses: its peer listener, its entry among the voters, and its controller listener
    /// (even if `peer.listener` replaces the controller listener).
    pub fn other_bootstrap_servers(&self, peer: &PeerListener) -> Vec<HostPort> {
        let controller = self
            .controller
            .as_ref()
            .map(|controller| self.of_controller(controller));
        let is_own = |server: &HostPort| {
            peer.is_at(server)
                || self.voters.get(&self.node) == Some(server)
                || controller
                    .as_ref()
                    .is_some_and(|controller| controller.is_at(server))
        };
        let others = self
            .bootstrap_servers
            .iter()
            .filter(|server| !is_own(server));
        others.cloned().collect()
    }

    /// Whether this node's entry in `controller.quorum.voters` is a loopback address with the default peer port, not the controller listener's
    /// port. Such a node keeps the default port, which earlier releases bound regardless of the controller listener.
    fn is_voter_at_default(&self, controller: &ControllerListener) -> bool {
        let port = self.default_bind.port;
        let own_entry = self.voters.get(&self.node);
        controller.bind.port != port
            && own_entry.is_some_and(|entry| entry.is_loopback() && entry.port == port)
    }

    fn of_controller(&self, controller: &ControllerListener) -> PeerListener {
        let ControllerListener { bind, advertised } = controller;
        // Advertise this node's entry in `controller.quorum.voters` if it has the bound port. An entry with another port implies port mapping. Use
        // such an entry only if the listener has no advertised address, and never if it is a loopback address, because loopback ports are not mapped.
        let own_entry = self.voters.get(&self.node).filter(|entry| {
            entry.port == bind.port || advertised.is_none() && !entry.is_loopback()
        });
        let advertised = match own_entry {
            Some(entry) => entry.clone(),
            None => self.reachable(advertised.as_ref().unwrap_or(bind), bind),
        };
        PeerListener::new(bind.clone(), advertised)
    }

    /// Derives a broker-only node's peer listener from its inter-broker listener, the only one that other nodes connect to in Kafka's config
    /// files. The port is shifted by `PEER_PORT_OFFSET`, because the inter-broker listener keeps serving clients on its own port.
    fn of_broker(&self) -> PeerListener {
        let inter_broker = inter_broker_listener(
            self.client_listeners,
            &self.listener_configs.inter_broker_name,
        )
        .expect("a broker has a listener for clients");
        let port = match (&self.advertised, inter_broker.bind.port) {
            (Some(advertised), _) => advertised.port,
            (None, 0) => 0,
            (None, port) => port
                .checked_add(PEER_PORT_OFFSET)
                .unwrap_or_else(|| port - PEER_PORT_OFFSET),
        };
        let with_port = |address: &HostPort| HostPort {
            host: address.host.clone(),
            port,
        };
        let bind = with_port(&inter_broker.bind);
        let advertised = if bind.is_wildcard() && self.is_quorum_local() {
            bind.on_host("localhost")
        } else {
            self.reachable(&with_port(&inter_broker.advertised), &bind)
        };
        PeerListener {
            bind,
            advertised,
            is_port_derived: self.advertised.is_none(),
        }
    }

    /// The address to advertise: `stated`, unless the controllers could not connect to its host (a wildcard, or loopback with remote
    /// controllers). The host is then replaced with the bound host, `localhost` or the machine's host name.
    fn reachable(&self, stated: &HostPort, bind: &HostPort) -> HostPort {
        let is_quorum_remote = self.controllers().any(|address| !address.is_loopback());
        let is_unreachable = stated.is_wildcard() || stated.is_loopback() && is_quorum_remote;
        if !is_unreachable {
            stated.clone()
        } else if !bind.is_wildcard() {
            stated.on_host(&bind.host)
        } else if self.is_quorum_local() {
            stated.on_host("localhost")
        } else {
            stated.on_host(&self.listener_configs.host_name.0())
        }
    }

    fn is_quorum_local(&self) -> bool {
        self.controllers().next().is_some() && self.controllers().all(HostPort::is_loopback)
    }

    fn controllers(&self) -> impl Iterator<Item = &HostPort> {
        self.voters.values().chain(self.bootstrap_servers)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, ClusterConfig, HostName};

    /// Builds a `ClusterConfig` from `name=value` pairs that are separated by spaces.
    fn cluster(configs: &str) -> ClusterConfig {
        let configs = format!("controller.listener.names=CONTROLLER {configs}")
            .replace("voters=", "controller.quorum.voters=")
            .replace("servers=", "controller.quorum.bootstrap.servers=");
        let file = configs
            .split_whitespace()
            .filter_map(|config| config.split_once('='));
        let config = BrokerConfig::on_host(file.collect(), HostName(|| "me".into()));
        config
            .unwrap_or_else(|error| panic!("{configs}: {error}"))
            .cluster
    }

    fn assert_peer_listeners(cases: &[(&str, &str, &str)]) {
        for (configs, bind, advertised) in cases {
            let cluster = cluster(configs);
            assert_eq!(cluster.peer_listener.to_string(), *bind, "{configs}");
            assert_eq!(
                cluster.advertised_peer_listener.to_string(),
                *advertised,
                "{configs}"
            );
            assert!(!cluster.is_single, "{configs}");
        }
    }

    #[test]
    fn the_controller_listener_is_the_peer_listener() {
        assert_peer_listeners(&[
            (
                "listeners=PLAINTEXT://:1,CONTROLLER://:7 voters=1@a:7,2@b:7",
                ":7",
                "a:7",
            ),
            (
                "listeners=PLAINTEXT://:1,controller://0.0.0.0:7 voters=1@a:70,2@b:70",
                "0.0.0.0:7",
                "a:70",
            ),
            (
                "listeners=PLAINTEXT://:1,CONTROLLER://:7 voters=1@0.0.0.0:7",
                ":7",
                "localhost:7",
            ),
            (
                "process.roles=controller listeners=CONTROLLER://a:7 servers=a:7,b:7",
                "a:7",
                "a:7",
            ),
            (
                "process.roles=controller listeners=CONTROLLER://:7 servers=a:7,b:7",
                ":7",
                "me:7",
            ),
            (
                "process.roles=controller listeners=CONTROLLER://:7 servers=localhost:8",
                ":7",
                "localhost:7",
            ),
            (
                "listeners=PLAINTEXT://:1,CONTROLLER://:7 advertised.listeners=CONTROLLER://a:8 servers=b:8",
                ":7",
                "a:8",
            ),
            (
                "listeners=PLAINTEXT://:1,CONTROLLER://:7 advertised.listeners=CONTROLLER://localhost:7 servers=b:7",
                ":7",
                "me:7",
            ),
        ]);
    }

    #[test]
    fn a_file_of_an_earlier_release_keeps_the_peer_port_that_its_voters_name() {
        assert_peer_listeners(&[
            (
                "listeners=PLAINTEXT://a:1,CONTROLLER://a:7 peer.listener=a:8 voters=1@a:8,2@b:8",
                "a:8",
                "a:8",
            ),
            (
                "listeners=PLAINTEXT://a:1,CONTROLLER://:7 voters=1@127.0.0.1:9093,2@127.0.0.1:8",
                "127.0.0.1:9093",
                "127.0.0.1:9093",
            ),
        ]);
    }

    #[test]
    fn a_broker_only_node_has_its_peer_listener_beside_the_inter_broker_listener() {
        let two = "process.roles=broker listeners=OUT://:1,IN://:9092 advertised.listeners=OUT://out:1,IN://in:2 \
            listener.security.protocol.map=OUT:PLAINTEXT,IN:PLAINTEXT inter.broker.listener.name=in";
        assert_peer_listeners(&[
            (&format!("{two} voters=9@c:7"), ":10203", "in:10203"),
            (
                &format!("{two} servers=localhost:7"),
                ":10203",
                "localhost:10203",
            ),
            (
                &format!("{two} servers=c:7 advertised.peer.listener=x:5"),
                ":5",
                "x:5",
            ),
            (
                "process.roles=broker listeners=PLAINTEXT://a:65000 servers=c:7",
                "a:63889",
                "a:63889",
            ),
        ]);
    }

    #[test]
    fn a_single_node_that_names_its_controller_listener_stays_single_with_another_peer_listener() {
        let cluster = cluster(
            "listeners=PLAINTEXT://:1,CONTROLLER://:7 servers=localhost:7 peer.listener=127.0.0.1:8",
        );
        assert_eq!(cluster.bootstrap_servers, []);
    }

    #[test]
    fn only_bootstrap_servers_that_are_surely_this_node_are_left_out() {
        for (bind, others) in [
            ("", vec!["localhost:8"]),
            ("127.0.0.1", vec!["127.0.0.2:7", "localhost:8"]),
            ("127.0.0.2", vec!["localhost:7", "localhost:8"]),
        ] {
            let configs = format!(
                "listeners=PLAINTEXT://:1,CONTROLLER://{bind}:7 servers=localhost:7,127.0.0.2:7,localhost:8"
            );
            let servers = cluster(&configs).bootstrap_servers;
            assert_eq!(
                servers.iter().map(ToString::to_string).collect::<Vec<_>>(),
                others,
                "{bind}"
            );
        }
    }
}
