//! The steps of a start that preflight can try without changing a file. All do blocking I/O.

use corelog_admin::AdminError;
use corelog_base::config::{AdminSecurityConfig, BrokerConfig, HostPort};
use corelog_io::net;
use corelog_registry::RegistryError;
use corelog_sasl::Authenticator;
use corelog_server::connection_rules::ConnectionRules;

use super::{StartError, bootstrap_name, initial_users, resolve, tls_stores};

/// Loads the TLS stores, the SASL configs and the connection limits of all listeners.
pub fn security(config: &BrokerConfig) -> Result<(), StartError> {
    tls_stores::load(config)?;
    ConnectionRules::new(config, 1)?;
    let admin = config.admin_security().map_err(|error| error.to_string());
    (admin.and_then(|admin| http_login(config, &admin))).map_err(AdminError::Security)?;
    if let Some(registry) = config.schema_registry().map_err(RegistryError::from)? {
        corelog_registry::check_own_client(config)?;
        http_login(config, &registry.security).map_err(RegistryError::Security)?;
    }
    Ok(())
}

fn http_login(config: &BrokerConfig, security: &AdminSecurityConfig) -> Result<(), String> {
    if security.uses_sasl {
        Authenticator::for_listener(config, &security.listener_name)
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Checks the configs that only a node without metadata needs.
pub fn first_start(config: &BrokerConfig) -> Result<(), StartError> {
    if let Some(path) = config.initial_users_file() {
        initial_users::read_passwords(path)?;
    }
    // `listeners` reports a name that does not resolve.
    if let Ok(peer) = resolve(&config.cluster.peer_listener) {
        bootstrap_name::check(&config.cluster, peer)?;
    }
    Ok(())
}

/// Binds all listeners that a start insists on, and closes them. Returns the failures, each with
/// the name of its config.
pub fn listeners(config: &BrokerConfig) -> Vec<(&'static str, StartError)> {
    let cluster = &config.cluster;
    let registry = config.schema_registry().ok().flatten();
    // The sockets stay open to the end, so that two listeners with the same port collide.
    let (mut sockets, mut failures) = (Vec::new(), Vec::new());
    let mut check = |name, listener: &HostPort, is_required: bool| match resolve(listener) {
        Ok(address) if is_required => match net::bind(address, 1) {
            Ok(bound) => sockets.push(bound),
            Err(error) => failures.push((name, error.into())),
        },
        Ok(_) => {}
        Err(error) => failures.push((name, error)),
    };
    if let Some(registry) = &registry {
        check("schema.registry.listener", &registry.listener, true);
    }
    let has_fixed_port = config.is_set_at_start("admin.listener");
    check("admin.listener", &config.admin_listener, has_fixed_port);
    for listener in &config.listeners {
        check("listeners", &listener.bind, cluster.roles.is_broker());
    }
    let mut peer = cluster.peer_listener.clone();
    if cluster.is_peer_port_derived {
        peer.port = 0;
    }
    if config.opens_peer_listener(false) == Ok(true) {
        check("peer.listener", &peer, !cluster.is_single);
    }
    failures
}
