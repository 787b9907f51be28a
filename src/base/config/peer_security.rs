//! Decides whether nodes use mutual TLS between them, and with which configs.

use super::broker::BrokerConfig;
use super::check::parse_list;
use super::error::ConfigError;
use super::listener::ListenerConfigs;
use super::tls_settings;
use super::values::Values;
use crate::model::{ClientAuth, SecurityProtocol, TlsSettings};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsConfig {
    pub settings: TlsSettings,
    /// Whether the peer listener also accepts plaintext connections. True only while `peer.tls.migration` is set.
    pub accepts_plaintext: bool,
    pub connects_in_plaintext: bool,
    /// `peer.principals`, without `User:`.
    pub principals: Vec<String>,
    /// `super.users`, without `User:`. They are accepted as nodes only if `principals` is empty, so this list is empty otherwise.
    pub super_users: Vec<String>,
}

impl BrokerConfig {
    /// Whether the node may bind its peer listener. It may not if that would bypass the logins of
    /// its clients. Such a node can only run alone, so this fails if it has peers: in its configs,
    /// or by `has_other_members` in its metadata.
    pub fn opens_peer_listener(&self, has_other_members: bool) -> Result<bool, ConfigError> {
        let chosen = Values::new(self.layers()).text("peer.security.protocol");
        let is_chosen = chosen.is_some_and(|name| SecurityProtocol::parse(&name).is_some());
        if self.peer_tls.is_some() || is_chosen || !self.asks_for_login() {
            return Ok(true);
        }
        if !has_other_members && !self.needs_other_nodes() {
            return Ok(false);
        }
        let reason = "clients must log in, but anyone could join the cluster on the peer listener: \
            set peer.security.protocol=SSL on every node for mutual TLS, or \
            peer.security.protocol=PLAINTEXT if only nodes can reach that listener";
        Err(ConfigError::invalid(
            "peer.security.protocol",
            "auto",
            reason.into(),
        ))
    }

    /// Whether the configs make this node part of a cluster that it cannot form alone.
    pub fn needs_other_nodes(&self) -> bool {
        let cluster = &self.cluster;
        !(cluster.roles.is_broker() && cluster.roles.may_vote())
            || cluster.voters.keys().any(|voter| *voter != self.node_id)
            || !cluster.bootstrap_servers.is_empty()
    }
}

/// One of Kafka's two listeners between nodes: controller or inter-broker. Corelog uses one peer listener for both.
struct Route {
    config: &'static str,
    listener: String,
    protocol: SecurityProtocol,
}

/// The TLS configs for connections between nodes. Returns `None` if nodes use plaintext.
pub(super) fn peer_tls(
    values: &Values<'_>,
    listeners: &ListenerConfigs,
) -> Result<Option<PeerTlsConfig>, ConfigError> {
    let text = |name| values.text(name).unwrap_or_default();
    let routes = routes(values, listeners)?;
    let with_tls = routes.iter().find(|route| route.protocol.uses_tls());
    let chosen = SecurityProtocol::parse(&text("peer.security.protocol"));
    if chosen.is_none()
        && let Some(route) = routes.iter().find(|route| route.protocol.uses_sasl())
    {
        let reason = format!(
            "{} has the protocol {}, but nodes do not use SASL between them: set peer.security.protocol=SSL for mutual TLS, or \
             peer.security.protocol=PLAINTEXT if only nodes can reach the peer listener",
            route.listener, route.protocol
        );
        return Err(ConfigError::invalid(
            route.config,
            &text(route.config),
            reason,
        ));
    }
    let migration = text("peer.tls.migration");
    if !chosen.map_or(with_tls.is_some(), SecurityProtocol::uses_tls) {
        if migration != "none" {
            let reason = "needs TLS between nodes: set peer.security.protocol=SSL".into();
            return Err(ConfigError::invalid(
                "peer.tls.migration",
                &migration,
                reason,
            ));
        }
        return Ok(None);
    }
    let listener = with_tls.map_or("peer", |route| &route.listener);
    let settings = tls_settings::read(&values.for_listener(listener))?;
    if settings.trust_store.is_none() {
        return Err(ConfigError::Listener {
            listener: listener.into(),
            reason:
                "TLS between nodes needs the CA of their certificates: set ssl.truststore.location"
                    .into(),
        });
    }
    let principals = user_names(&text("peer.principals"));
    let super_users = values
        .layers
        .file
        .get("super.users")
        .filter(|_| principals.is_empty());
    Ok(Some(PeerTlsConfig {
        settings: TlsSettings {
            client_auth: ClientAuth::Required,
            ..settings
        },
        accepts_plaintext: migration != "none",
        connects_in_plaintext: migration == "accept",
        principals,
        super_users: user_names(super_users.unwrap_or_default()),
    }))
}

/// A warning for a node that uses TLS between nodes but has a plaintext controller listener. Kafka's controller-only config files have no
/// inter-broker listener, so those controllers would use plaintext while this node expects TLS.
pub(super) fn plaintext_controller_warning(values: &Values<'_>) -> Option<String> {
    let listeners = ListenerConfigs {
        protocol_map: values
            .text("listener.security.protocol.map")
            .unwrap_or_default(),
        ..ListenerConfigs::default()
    };
    let names = values.text("controller.listener.names")?;
    let name = parse_list(&names).next()?;
    let has_tls = listeners
        .protocol_of(name)
        .ok()?
        .is_some_and(SecurityProtocol::uses_tls);
    let is_chosen = SecurityProtocol::parse(&values.text("peer.security.protocol")?).is_some();
    (!has_tls && !is_chosen).then(|| {
        format!(
            "the controller listener {name} is PLAINTEXT, but this node uses TLS with all other nodes because its inter-broker \
             listener does; set peer.security.protocol=SSL on every node, and give controller-only nodes certificates too"
        )
    })
}

/// The listeners that Kafka would use between nodes, with their security protocols: first the controller's, then the inter-broker listener.
fn routes(values: &Values<'_>, listeners: &ListenerConfigs) -> Result<Vec<Route>, ConfigError> {
    let mut routes = Vec::new();
    for config in ["controller.listener.names", "inter.broker.listener.name"] {
        let names = &values.text(config).unwrap_or_default();
        for name in parse_list(names) {
            let protocol = listeners.protocol_of(name);
            let protocol =
                protocol.map_err(|reason| ConfigError::invalid(config, names, reason))?;
            routes.extend(protocol.map(|protocol| Route {
                config,
                listener: name.into(),
                protocol,
            }));
        }
    }
    let stated = values
        .text("security.inter.broker.protocol")
        .unwrap_or_default();
    routes.extend(SecurityProtocol::parse(&stated).map(|protocol| Route {
        config: "security.inter.broker.protocol",
        listener: protocol.name().into(),
        protocol,
    }));
    Ok(routes)
}

fn entries(raw: &str) -> impl Iterator<Item = &str> {
    raw.split(';')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}

fn user_names(raw: &str) -> Vec<String> {
    let names = entries(raw).filter_map(|entry| entry.strip_prefix("User:"));
    names.map(str::to_owned).collect()
}

pub(super) fn check_principals(raw: &str) -> Result<(), String> {
    match entries(raw).find(|entry| entry.strip_prefix("User:").is_none_or(str::is_empty)) {
        Some(entry) => Err(format!("{entry:?} is not User:NAME")),
        None => Ok(()),
    }
}

pub(super) fn check_protocol(raw: &str) -> Result<(), String> {
    match SecurityProtocol::parse(raw) {
        Some(_) => Ok(()),
        None => Err("expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer_tls_of(configs: &str) -> Result<Option<PeerTlsConfig>, String> {
        let configs = format!("ssl.keystore.location=k ssl.truststore.location=t {configs}");
        let file = configs
            .split_whitespace()
            .filter_map(|config| config.split_once('='));
        let config = BrokerConfig::from_file_settings(file.collect());
        config
            .map(|config| config.peer_tls)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn ssl_on_the_controller_or_inter_broker_listener_requires_certificates_between_nodes() {
        assert_eq!(peer_tls_of("listeners=SSL://h:1"), Ok(None));
        for configs in [
            "security.inter.broker.protocol=ssl",
            "controller.listener.names=C listener.security.protocol.map=C:SSL",
            "inter.broker.listener.name=IN listener.security.protocol.map=IN:SSL",
            "security.inter.broker.protocol=SASL_SSL peer.security.protocol=SSL",
        ] {
            let tls = peer_tls_of(configs).unwrap().expect(configs);
            assert_eq!(tls.settings.client_auth, ClientAuth::Required);
            assert!(!tls.accepts_plaintext && !tls.connects_in_plaintext);
        }
    }

    #[test]
    fn configs_that_cannot_secure_the_peer_listener_are_rejected_with_a_remedy() {
        for (configs, remedy) in [
            (
                "security.inter.broker.protocol=SASL_SSL",
                "peer.security.protocol=SSL",
            ),
            (
                "controller.listener.names=SASL_PLAINTEXT",
                "peer.security.protocol=SSL",
            ),
            ("peer.tls.migration=accept", "peer.security.protocol=SSL"),
            (
                "peer.security.protocol=SSL ssl.truststore.location=",
                "set ssl.truststore.location",
            ),
            ("peer.principals=CN=a", "User:NAME"),
        ] {
            let refused = peer_tls_of(configs).unwrap_err();
            assert!(refused.contains(remedy), "{refused}");
        }
    }
}
