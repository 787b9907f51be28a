//! The configs that define a node's role in the cluster and how it reaches the other nodes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::check::parse_list;
use super::error::ConfigError;
use super::listener::HostPort;
use crate::model::NodeId;
use crate::model::limits::MEMBERS_MAX;

/// The number of the oldest cluster level at which this release runs.
pub const OLDEST_CLUSTER_LEVEL: u16 = 9;

/// The peer connection limit of a node that has no quorum or peer listener configured. It is enough for the first few nodes to join it.
const PEER_CONNECTIONS_OF_SINGLE_NODE: usize = 8;

/// `process.roles`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRoles {
    Broker,
    Controller,
    Both,
}

impl ProcessRoles {
    pub(super) fn parse(raw: &str) -> Result<Self, String> {
        match parse_list(raw).collect::<Vec<_>>()[..] {
            ["broker"] => Ok(Self::Broker),
            ["controller"] => Ok(Self::Controller),
            ["broker", "controller"] | ["controller", "broker"] => Ok(Self::Both),
            _ => Err("expected broker, controller or broker,controller".into()),
        }
    }

    /// Whether the node hosts partitions and serves clients.
    pub fn is_broker(self) -> bool {
        self != Self::Controller
    }

    pub fn may_vote(self) -> bool {
        self != Self::Broker
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    pub roles: ProcessRoles,
    pub peer_listener: HostPort,
    pub advertised_peer_listener: HostPort,
    /// No config sets the peer listener's port, so the node may use any free port if the derived port is taken.
    pub is_peer_port_derived: bool,
    /// Neither a quorum nor a peer listener is configured. Such a node runs without a peer listener if the default peer port is in use.
    pub is_single: bool,
    /// The initial voters of a new cluster, with the addresses at which a node looks for the cluster. Once the cluster has formed, the metadata
    /// log defines the voters.
    pub voters: BTreeMap<NodeId, HostPort>,
    /// `controller.quorum.bootstrap.servers` without the addresses that are known to be this node's. Empty if there are several `voters`.
    pub bootstrap_servers: Vec<HostPort>,
    pub session_timeout_ms: u64,
    pub election_timeout_ms: u64,
    pub level_pin: Option<u16>,
    /// The cluster levels of an earlier release that the node imitates. Only the simulation sets it.
    pub imitated_levels: Option<RangeInclusive<u16>>,
}

pub(super) fn check_level_pin(raw: &str) -> Result<(), String> {
    let pin = raw.parse::<i16>().ok();
    if pin.is_some_and(|pin| pin >= OLDEST_CLUSTER_LEVEL as i16) {
        return Ok(());
    }
    Err(format!(
        "this release runs only at cluster levels from {OLDEST_CLUSTER_LEVEL} on. Remove the pin, \
         or set it to {OLDEST_CLUSTER_LEVEL}. A cluster at a lower level upgrades by a full stop, \
         or one node at a time to 0.5.0 first"
    ))
}

impl ClusterConfig {
    /// The limit on accepted peer connections, and separately on outgoing ones. It allows for two addresses per node.
    pub fn peer_connections_max(&self) -> usize {
        if self.is_single {
            PEER_CONNECTIONS_OF_SINGLE_NODE
        } else {
            2 * MEMBERS_MAX
        }
    }

    /// Checks that these configs are consistent with each other.
    pub(super) fn checked(self, node: NodeId) -> Result<Self, ConfigError> {
        let advertised = &self.advertised_peer_listener;
        let name = if *advertised == self.peer_listener {
            "peer.listener"
        } else {
            "advertised.peer.listener"
        };
        let refused = |reason| Err(ConfigError::invalid(name, &advertised.to_string(), reason));
        if advertised.is_wildcard() {
            return refused(
                "is a wildcard address: set advertised.peer.listener to an address that other \
                 nodes can connect to"
                    .into(),
            );
        }
        let voters = self.voters.iter().filter(|(id, _)| **id != node);
        let elsewhere = voters
            .map(|(_, at)| at)
            .chain(&self.bootstrap_servers)
            .find(|at| !at.is_loopback());
        for (name, own) in [("peer.listener", &self.peer_listener), (name, advertised)] {
            if let Some(at) = elsewhere
                && own.is_loopback()
            {
                let reason = format!(
                    "is a loopback address, which the controller at {at} cannot reach: set {name}, or the listener that it \
                     defaults to, to an address that other machines can reach"
                );
                return Err(ConfigError::invalid(name, &own.to_string(), reason));
            }
        }
        let has_quorum = !self.voters.is_empty() || !self.bootstrap_servers.is_empty();
        if !self.roles.may_vote() && (!has_quorum || self.voters.contains_key(&node)) {
            let reason = "a node without the controller role needs controller.quorum.voters or \
                 controller.quorum.bootstrap.servers, and must not be listed in them";
            return Err(ConfigError::invalid(
                "process.roles",
                "broker",
                reason.into(),
            ));
        }
        Ok(self)
    }
}

/// Parses `host:port,host:port`. As in Kafka's clients and its quorum, each address may have a listener name before it (`NAME://host:port`).
pub(super) fn parse_bootstrap_servers(raw: &str) -> Result<Vec<HostPort>, String> {
    let mut servers = Vec::new();
    for element in parse_list(raw) {
        if element.contains('@') {
            return Err(format!(
                "{element:?} is not host:port; node ids belong in controller.quorum.voters"
            ));
        }
        let address = parse_controller_address(element)?;
        if !servers.contains(&address) {
            servers.push(address);
        }
    }
    if servers.len() > MEMBERS_MAX {
        return Err(format!("a cluster has at most {MEMBERS_MAX} nodes"));
    }
    Ok(servers)
}

/// Parses one controller address. A wildcard host such as 0.0.0.0 becomes `localhost`: connecting to a wildcard address reaches the local
/// machine, and single-node properties files rely on that.
fn parse_controller_address(raw: &str) -> Result<HostPort, String> {
    let address = HostPort::parse(raw.split_once("://").map_or(raw, |(_, rest)| rest))?;
    if address.port == 0 {
        return Err(format!(
            "{address} is not an address that other nodes can connect to"
        ));
    }
    Ok(if address.is_wildcard() {
        address.on_host("localhost")
    } else {
        address
    })
}

/// Parses `controller.quorum.voters`: `1@host:port,2@host:port`.
pub(super) fn parse_voters(raw: &str) -> Result<BTreeMap<NodeId, HostPort>, String> {
    let mut voters = BTreeMap::new();
    for element in parse_list(raw) {
        let wrong = || format!("{element:?} is not ID@host:port");
        let (id, address) = element.split_once('@').ok_or_else(wrong)?;
        let id = id.parse().ok().filter(|it| *it >= 0).ok_or_else(wrong)?;
        let address = parse_controller_address(address)?;
        if voters.values().any(|it| *it == address) || voters.insert(NodeId(id), address).is_some()
        {
            return Err(format!(
                "{element:?} has the same id or address as another voter"
            ));
        }
    }
    if voters.len() > MEMBERS_MAX {
        return Err(format!("a cluster has at most {MEMBERS_MAX} nodes"));
    }
    Ok(voters)
}

#[cfg(test)]
mod tests {
    use crate::config::BrokerConfig;

    #[test]
    fn invalid_cluster_configs_are_rejected_by_name() {
        let voters = "controller.quorum.voters";
        for (setting, expected) in [
            ((voters, "1@a:1,1@b:1"), "as another voter"),
            ((voters, "1@a:1,2@a:1"), "as another voter"),
            ((voters, "a:1"), "is not ID@host:port"),
            (
                (voters, "1@a:9093,2@b:9093"),
                "peer.listener=127.0.0.1:9093: is a loopback",
            ),
            (
                ("peer.listener", "0.0.0.0:9093"),
                "advertised.peer.listener",
            ),
            (
                ("process.roles", "broker"),
                "needs controller.quorum.voters",
            ),
            (
                ("controller.quorum.bootstrap.servers", "1@a:1"),
                "node ids belong in",
            ),
            (
                ("controller.quorum.bootstrap.servers", "a:9093,b:9093"),
                "is a loopback",
            ),
            (("process.roles", "voter"), "expected broker"),
        ] {
            let error =
                BrokerConfig::from_file_settings([setting].into_iter().collect()).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
