//! Loads the TLS stores of a node's listeners at start, and reloads them when their files or their dynamic configs change.

use std::time::Duration;

use super::StartError;
use corelog_admin::AdminError;
use corelog_base::config::{ADMIN_TLS_NAME, BrokerConfig, REGISTRY_TLS_NAME};
use corelog_controller::ClusterWatch;
use corelog_io::periodic_thread::PeriodicThread;
use corelog_io::tls::{ServerTls, handshake_threads};
use corelog_peer::PeerTransport;
use corelog_registry::RegistryError;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Loads the key stores and trust stores of all TLS listeners. Returns the shared `ClusterWatch`, from which the executors get them.
pub(super) fn load(config: &BrokerConfig) -> Result<ClusterWatch, StartError> {
    let failed = |listener: &str, source| StartError::Tls {
        listener: listener.into(),
        source,
    };
    let mut listeners = Vec::new();
    for listener in config
        .listeners
        .iter()
        .filter(|listener| listener.protocol.uses_tls())
    {
        let settings = config
            .tls_settings(&listener.name)
            .expect("the config was checked when it was loaded");
        listeners.push(
            ServerTls::load(&listener.name, settings)
                .map_err(|error| failed(&listener.name, error))?,
        );
    }
    let peers = config
        .peer_tls
        .clone()
        .map(PeerTransport::with_tls)
        .transpose();
    let peers = peers.map_err(|error| failed("peer", error))?;
    // A node that is a whole cluster can serve clients even if others would reject its certificate.
    if let Some(tls) = peers.as_ref().and_then(PeerTransport::tls)
        && config.needs_other_nodes()
    {
        tls.check_node_certificate()
            .map_err(|error| failed("peer", error))?;
    }
    if peers.is_some() || !listeners.is_empty() {
        handshake_threads::start();
    }
    let admin = config.admin_security();
    if let Some(settings) = admin
        .map_err(|error| AdminError::Security(error.to_string()))?
        .tls
    {
        let loaded = ServerTls::load(ADMIN_TLS_NAME, settings);
        listeners.push(loaded.map_err(|error| failed(ADMIN_TLS_NAME, error))?);
    }
    let registry = config.schema_registry().map_err(RegistryError::from)?;
    if let Some(settings) = registry.and_then(|registry| registry.security.tls) {
        let loaded = ServerTls::load(REGISTRY_TLS_NAME, settings);
        listeners.push(loaded.map_err(|error| failed(REGISTRY_TLS_NAME, error))?);
    }
    Ok(ClusterWatch::with_tls(listeners, peers.unwrap_or_default()))
}

/// Starts the thread that reloads the TLS key and trust stores when they change. Returns `None` on a node without TLS.
pub(super) fn watch(
    config: &BrokerConfig,
    cluster: &ClusterWatch,
) -> Result<Option<PeriodicThread>, StartError> {
    if cluster.all_tls().next().is_none() {
        return Ok(None);
    }
    let (config, cluster) = (config.clone(), cluster.clone());
    let step = move || {
        reload(&config, &cluster);
        RELOAD_INTERVAL
    };
    PeriodicThread::start("tls-reload", step)
        .map(Some)
        .map_err(StartError::TlsReload)
}

/// Reloads the TLS stores with the current dynamic configs. The peer listener uses only static configs, because a node receives the dynamic
/// ones through that listener.
pub(super) fn reload(static_config: &BrokerConfig, cluster: &ClusterWatch) {
    let config = cluster
        .view()
        .and_then(|view| view.image.config_of(static_config).ok());
    let config = config.as_ref().unwrap_or(static_config);
    for tls in cluster.all_tls() {
        let is_for_clients = cluster
            .listener_tls(tls.name())
            .is_some_and(|other| std::sync::Arc::ptr_eq(other, tls));
        let settings = if tls.name() == ADMIN_TLS_NAME {
            config.admin_security().ok().and_then(|admin| admin.tls)
        } else if tls.name() == REGISTRY_TLS_NAME {
            let registry = config.schema_registry().ok().flatten();
            registry.and_then(|registry| registry.security.tls)
        } else {
            config.tls_settings(tls.name()).ok()
        };
        match settings {
            Some(settings) if is_for_clients => tls.follow(settings),
            _ => tls.reload_if_changed(),
        }
    }
}
