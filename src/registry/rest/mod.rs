//! The REST API, and the listener that serves it.

mod call;
mod changes;
mod exchange;
mod reads;
mod routes;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::registry::Registry;
use corelog_base::config::{BrokerConfig, ConfigError, HostPort, REGISTRY_TLS_NAME};
use corelog_controller::ClusterWatch;
use corelog_http::connection_limit::{LimitedListener, Limits, Peer, bind};
use corelog_http::host_check::HostCheck;
use corelog_http::login::Logins;
use corelog_http::own_client;
use exchange::Service;

pub(crate) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Without `schema.registry.memory.bytes`, the registry's state may use the process's memory divided by this number.
const MEMORY_PART: u64 = 8;

#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("schema registry: {0}")]
    Config(#[from] ConfigError),
    #[error("schema registry: {0}")]
    Security(String),
    #[error("schema.registry.listener={listener}: cannot listen on this address: {source}")]
    Listen {
        listener: HostPort,
        source: io::Error,
    },
    #[error("schema registry: cannot start a thread: {0}")]
    Thread(#[source] io::Error),
}

/// The running listener. It stops when it is dropped.
pub struct RegistryServer {
    registry: Arc<Registry>,
    address: SocketAddr,
    scheme: &'static str,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Checks that the registry has the credentials to connect to its own cluster.
pub fn check_own_client(config: &BrokerConfig) -> Result<(), RegistryError> {
    own_client::security(config).map_err(RegistryError::Security)?;
    Ok(())
}

impl RegistryServer {
    /// Starts the registry, or returns `None` if it is off. Requests get the status 503 until [`Self::open`] is called. The threads inherit the
    /// caller's CPU affinity, so call this from a thread that is not pinned to a core.
    pub fn start(
        config: &BrokerConfig,
        cluster: &ClusterWatch,
        connections_max: usize,
        process_memory_bytes: u64,
    ) -> Result<Option<Self>, RegistryError> {
        let Some(own) = config.schema_registry()? else {
            return Ok(None);
        };
        check_own_client(config)?;
        let logins = Logins::start(
            "the schema registry",
            "registry-login",
            config,
            &own.security,
        )
        .map_err(RegistryError::Security)?;
        let cannot_listen = |source| RegistryError::Listen {
            listener: own.listener.clone(),
            source,
        };
        let listener = bind(&own.listener).map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let tls = cluster.listener_tls(REGISTRY_TLS_NAME).cloned();
        assert_eq!(
            tls.is_some(),
            own.security.tls.is_some(),
            "the broker has loaded the registry's stores"
        );
        let is_on_loopback = address.ip().to_canonical().is_loopback();
        if !is_on_loopback && !logins.are_needed() {
            tracing::warn!(
                "SECURITY: the schema registry on {address} has no login: anyone who reaches it acts as User:ANONYMOUS; \
                 set schema.registry.security.protocol=SASL_SSL"
            );
        } else if !is_on_loopback && tls.is_none() {
            tracing::warn!(
                "SECURITY: the schema registry on {address} has no TLS: passwords cross the network unencrypted"
            );
        }
        let memory_bytes = own
            .memory_bytes
            .unwrap_or(process_memory_bytes / MEMORY_PART);
        let registry = Arc::new(
            Registry::start(config, cluster, memory_bytes as usize)
                .map_err(RegistryError::Thread)?,
        );
        let service = Arc::new(Service {
            registry: registry.clone(),
            host_check: (!logins.are_needed())
                .then(|| HostCheck::new(config, &own.listener, is_on_loopback)),
            is_security_undecided: own.is_security_undecided,
            logins,
            cluster: cluster.clone(),
            authorizer: Arc::new(config.authorizer.clone()),
            budget: exchange::new_budget(),
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build();
        let runtime = runtime.map_err(RegistryError::Thread)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let limits = Limits {
            connections_max,
            connection_lifetime: exchange::IDLE_TIME_MAX,
            is_renewable: true,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let serve = async move {
            let listener = LimitedListener::new(TcpListener::from_std(listener)?, tls, limits);
            tokio::spawn(service.registry.clone().maintain());
            let router = Router::new()
                .fallback(exchange::respond)
                .with_state(service);
            let served = axum::serve(
                listener,
                router.into_make_service_with_connect_info::<Peer>(),
            );
            let stopped = async {
                let _handle_is_gone = stopped.await;
                Ok(())
            };
            futures_lite::future::or(served.into_future(), stopped).await
        };
        let run = move || {
            if let Err(error) = runtime.block_on(serve) {
                tracing::error!(%error, "the schema registry's listener stopped");
            }
        };
        let thread = thread::Builder::new()
            .name("registry".to_owned())
            .spawn(run);
        let thread = Some(thread.map_err(RegistryError::Thread)?);
        Ok(Some(Self {
            registry,
            address,
            scheme,
            stop: Some(stop),
            thread,
        }))
    }

    /// Starts serving requests. Call this once the node has caught up with the metadata log.
    pub fn open(&self) {
        self.registry.open();
        tracing::info!("schema registry on {}://{}/", self.scheme, self.address);
    }

    pub fn registry(&self) -> Arc<Registry> {
        self.registry.clone()
    }

    /// The bound address. It has the actual port even if port 0 was configured.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for RegistryServer {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the schema registry's thread panicked");
        }
    }
}
