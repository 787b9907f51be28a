//! Chooses the bootstrap servers and the connection flags of the commands that the console and `/can-stop` print.

use corelog_base::config::BrokerConfig;
use corelog_base::model::{ClientAuth, SecurityProtocol};
use corelog_controller::ClusterView;
use corelog_metadata::health::ConnectionFlags;

const BOOTSTRAP_SERVERS_MAX: usize = 3;

/// The credentials flag of a printed command. It uses an environment variable, because a broker does not know where the user keeps that file.
/// If the variable is unset, the command fails with an error that names the flag.
const LOGIN_FLAG: &str = "--command-config \"$CORELOG_COMMAND_CONFIG\"";

/// The connection flags for printed commands. Without a `view`, the address is a placeholder, so a pasted command cannot reach the default cluster.
pub(super) fn connection_flags(
    view: Option<&ClusterView>,
    config: &BrokerConfig,
) -> ConnectionFlags {
    let known = view.and_then(|view| of_cluster(view, config));
    known.unwrap_or_else(|| ConnectionFlags::new(&["HOST:PORT".to_owned()]))
}

fn of_cluster(view: &ClusterView, config: &BrokerConfig) -> Option<ConnectionFlags> {
    let mut brokers: Vec<_> = view.image.nodes().brokers().collect();
    if brokers.iter().any(|broker| !broker.is_fenced) {
        brokers.retain(|broker| !broker.is_fenced);
    }
    brokers.sort_by_key(|broker| broker.node != view.node);
    let names = brokers
        .first()?
        .listeners
        .iter()
        .map(|(name, _)| name.as_str());
    let listener = choose_listener(names, config)?;
    let addresses = brokers.iter().filter_map(|broker| {
        let named = broker.listeners.iter().find(|(name, _)| name == listener);
        named.map(|(_, address)| address.to_string())
    });
    let addresses: Vec<_> = addresses.take(BOOTSTRAP_SERVERS_MAX).collect();
    let mut flags = ConnectionFlags::new(&addresses);
    if protocol(listener, config).is_some_and(SecurityProtocol::uses_tls) {
        flags = flags.with_words("--tls");
    }
    if needs_login(listener, config) {
        flags = flags.with_words(LOGIN_FLAG);
    }
    Some(flags)
}

/// Picks the client listener for printed commands. It prefers the listener whose users log in to the console, then one without a login, then
/// one that is not the inter-broker listener.
fn choose_listener<'a>(
    names: impl Iterator<Item = &'a str>,
    config: &BrokerConfig,
) -> Option<&'a str> {
    let of_console = config
        .admin_security()
        .map(|admin| admin.listener_name)
        .unwrap_or_default();
    names.min_by_key(|name| {
        (
            !name.eq_ignore_ascii_case(&of_console),
            needs_login(name, config),
            name.eq_ignore_ascii_case(&config.inter_broker_listener),
        )
    })
}

/// The security protocol of `listener`. A controller-only node may lack the listener in its config, so the name is then parsed as a protocol.
fn protocol(listener: &str, config: &BrokerConfig) -> Option<SecurityProtocol> {
    let own = config
        .listeners
        .iter()
        .find(|own| own.name.eq_ignore_ascii_case(listener));
    own.map(|own| own.protocol)
        .or_else(|| SecurityProtocol::parse(listener))
}

fn needs_login(listener: &str, config: &BrokerConfig) -> bool {
    match protocol(listener, config) {
        Some(SecurityProtocol::Plaintext) => false,
        Some(SecurityProtocol::Ssl) => {
            (config.tls_settings(listener)).is_ok_and(|tls| tls.client_auth == ClientAuth::Required)
        }
        Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) | None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listener_for_commands_is_the_one_that_a_viewer_can_most_likely_use() {
        let mut config = BrokerConfig::default();
        let mut host = config.listeners[0].clone();
        host.name = "HOST".into();
        config.listeners.push(host);
        let chosen = |names: &[&'static str]| choose_listener(names.iter().copied(), &config);
        assert_eq!(chosen(&["PLAINTEXT", "HOST"]), Some("HOST"));
        assert_eq!(chosen(&["SASL_SSL", "PLAINTEXT"]), Some("PLAINTEXT"));
        assert_eq!(chosen(&["PLAINTEXT", "ADMIN"]), Some("ADMIN"));
    }
}
