//! The admin listener's thread and its HTTP routes.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Instant, SystemTime};

use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Extension, Router, middleware};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::MissedTickBehavior;

use super::access::{self, Access};
use super::can_stop;
use super::cluster_metrics::ClusterCollector;
use super::console::{self, Console, Node};
use super::disk_growth::DiskGrowth;
use super::in_sync::{self, InSync};
use super::liveness::{Liveness, SAMPLE_INTERVAL};
use super::log_dirs::Devices;
use super::metrics_page::ShardCollector;
use super::node_metrics::NodeMetrics;
use super::process::ProcessMetrics;
use super::readiness::{Phase, Readiness};
use super::registry_metrics::{BackupSlot, RegistryCollector};
use super::series::Series;
use super::shard_series::ShardView;
use super::tls_metrics::TlsCollector;
use super::viewer::Viewer;
use corelog_base::config::RecordViewers;
use corelog_base::config::{ADMIN_TLS_NAME, BrokerConfig, HostPort};
use corelog_base::metrics::MetricsRegistry;
use corelog_controller::ClusterWatch;
use corelog_http::connection_limit::{LimitedListener, Limits, Peer, bind};
use corelog_http::login::Logins;
use corelog_registry::{BackupMetrics, Registry as SchemaRegistry};

#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("admin.security.protocol: {0}")]
    Security(String),
    #[error("admin.listener={listener}: cannot listen on this address: {source}")]
    Listen {
        listener: HostPort,
        source: io::Error,
    },
    #[error("admin.listener: cannot start its thread: {0}")]
    Thread(#[source] io::Error),
}

/// The running admin listener. It stops when it is dropped.
#[derive(Debug)]
pub struct AdminServer {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    schema_backup: BackupSlot,
}

/// The state that the HTTP handlers share.
struct Pages {
    metrics: MetricsRegistry,
    readiness: Arc<Readiness>,
    in_sync: InSync,
    cluster: ClusterWatch,
    /// The static config of this node.
    config: BrokerConfig,
    registry: Registry,
    /// The same metrics without the `shard` label.
    totals_registry: Registry,
    series: Series,
    schemas: Option<Arc<SchemaRegistry>>,
    liveness: Mutex<Liveness>,
    growth: Arc<Mutex<DiskGrowth>>,
    started: Instant,
}

impl AdminServer {
    /// Listens on `listener` and serves from a new thread. That thread inherits the caller's CPU affinity, so call this from a thread
    /// that is not pinned to a core. `schemas` adds the schema registry's metrics and pages.
    pub fn start(
        listener: &HostPort,
        metrics: MetricsRegistry,
        readiness: Arc<Readiness>,
        cluster: ClusterWatch,
        config: BrokerConfig,
        connections_max: usize,
        schemas: Option<Arc<SchemaRegistry>>,
    ) -> Result<Self, AdminError> {
        let limits = Limits {
            connections_max,
            ..Limits::default()
        };
        Self::start_limited(
            listener, metrics, readiness, cluster, config, limits, schemas,
        )
    }

    fn start_limited(
        listener: &HostPort,
        metrics: MetricsRegistry,
        readiness: Arc<Readiness>,
        cluster: ClusterWatch,
        config: BrokerConfig,
        limits: Limits,
        schemas: Option<Arc<SchemaRegistry>>,
    ) -> Result<Self, AdminError> {
        let listen = |source| AdminError::Listen {
            listener: listener.clone(),
            source,
        };
        let listener = bind(listener).map_err(listen)?;
        let bound = listener.local_addr().map_err(listen)?;
        let security = config.admin_security();
        let security = security.map_err(|error| AdminError::Security(error.to_string()))?;
        let logins = Logins::start("the admin listener", "admin-login", &config, &security)
            .map_err(AdminError::Security)?;
        let tls = cluster.listener_tls(ADMIN_TLS_NAME).cloned();
        let exposure = access::exposure(tls.is_some(), logins.are_needed());
        let is_on_loopback = bound.ip().to_canonical().is_loopback();
        if let Some(exposure) = exposure.filter(|_| !is_on_loopback) {
            tracing::warn!(
                "SECURITY: the admin listener on {bound} is exposed {exposure}; set admin.security.protocol=SASL_SSL, \
                 or bind admin.listener to 127.0.0.1"
            );
            if config.record_viewers() == RecordViewers::All {
                tracing::warn!(
                    "SECURITY: with admin.records.visible=true, that listener also exposes the contents of records"
                );
            }
        }
        let access = Access::new(
            logins,
            is_on_loopback,
            &config,
            cluster.clone(),
            readiness.clone(),
        );
        let access = Arc::new(access);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()
            .map_err(AdminError::Thread)?;
        // Open the `/proc` handles for the process metrics while file descriptors are still available.
        let _first = ProcessMetrics::read();
        let schema_backup = BackupSlot::default();
        let pages = Arc::new(Pages::new(
            metrics,
            readiness,
            cluster,
            config,
            &access,
            schemas,
            &schema_backup,
        ));
        let console =
            Console::start(pages.node(), limits.connections_max).map_err(AdminError::Thread)?;
        let (stop, stopped) = oneshot::channel();
        let serve = async move {
            let listener = LimitedListener::new(TcpListener::from_std(listener)?, tls, limits)
                .with_plain_http();
            tokio::spawn(sample_metrics(pages.clone()));
            tokio::spawn(console.clone().record_history());
            let stopped = async {
                // An error means that the `AdminServer` was dropped, which is the signal to stop.
                let _ = stopped.await;
                Ok(())
            };
            let service =
                routes(pages, console, access).into_make_service_with_connect_info::<Peer>();
            futures_lite::future::or(axum::serve(listener, service).into_future(), stopped).await
        };
        let thread = thread::Builder::new()
            .name("admin".to_owned())
            .spawn(move || {
                if let Err(error) = runtime.block_on(serve) {
                    tracing::error!(%error, "the admin listener stopped");
                }
            })
            .map_err(AdminError::Thread)?;
        Ok(Self {
            address: bound,
            stop: Some(stop),
            thread: Some(thread),
            schema_backup,
        })
    }

    /// Adds the metric of the schema registry's backup to `/metrics`. A broker with a remote store exports it even if it runs no schema registry.
    pub fn export_schema_backup(&self, metrics: BackupMetrics) {
        self.schema_backup.get_or_init(|| metrics);
    }

    /// The bound address, with the real port if port 0 was configured.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for AdminServer {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the admin thread panicked");
        }
    }
}

impl Pages {
    fn new(
        metrics: MetricsRegistry,
        readiness: Arc<Readiness>,
        cluster: ClusterWatch,
        config: BrokerConfig,
        access: &Access,
        schemas: Option<Arc<SchemaRegistry>>,
        schema_backup: &BackupSlot,
    ) -> Self {
        let (growth, started) = (Arc::default(), SystemTime::now());
        let series = Series::new(&metrics, &cluster, &config);
        let node = NodeMetrics::new(&config, metrics.shards().len());
        let [registry, totals_registry] = [ShardView::Each, ShardView::Total].map(|view| {
            let mut registry = Registry::default();
            registry.register(
                "corelog_admin_refusals",
                "Requests to the admin listener that were refused for a failed login or a missing ACL",
                access.refusals.clone(),
            );
            registry.register_collector(Box::new(ShardCollector {
                metrics: metrics.clone(),
                view,
                started,
                growth: Arc::clone(&growth),
                devices: Devices::read(&config),
            }));
            registry.register_collector(Box::new(node.clone()));
            registry.register_collector(Box::new(ClusterCollector(cluster.clone())));
            registry.register_collector(Box::new(TlsCollector(cluster.clone())));
registry.register_collector(Box::new(RegistryCollector { registry: schemas.clone(), backup: schema_backup.clone() }));
            registry
        });
        Self {
            metrics,
            readiness,
            in_sync: InSync::default(),
            cluster,
            config,
            registry,
            totals_registry,
            series,
            schemas,
            liveness: Mutex::default(),
            growth,
            started: Instant::now(),
        }
    }

    fn node(&self) -> Node {
        Node {
            metrics: self.metrics.clone(),
            readiness: self.readiness.clone(),
            cluster: self.cluster.clone(),
            config: self.config.clone(),
            growth: self.growth.clone(),
            registry: self.schemas.clone(),
            started: self.started,
        }
    }
}

fn routes(pages: Arc<Pages>, console: Arc<Console>, access: Arc<Access>) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/can-stop", get(can_stop))
        .with_state(pages)
        .merge(console::routes(console))
        .layer(middleware::from_fn_with_state(access, access::guard))
}

async fn metrics(
    State(pages): State<Arc<Pages>>,
    Extension(viewer): Extension<Viewer>,
    uri: Uri,
) -> impl IntoResponse {
    let registry = match ShardView::of_query(uri.query().unwrap_or_default()) {
        Some(ShardView::Each) => &pages.registry,
        Some(ShardView::Total) => &pages.totals_registry,
        None => {
            let message = "the parameter shards must be each or total\n".to_owned();
            return (
                StatusCode::BAD_REQUEST,
                [(header::CONTENT_TYPE, "text/plain")],
                message,
            );
        }
    };
    pages.series.refresh().await;
    let mut page = String::new();
    let mut named = Registry::default();
    named.register_collector(pages.series.visible_to(&viewer));
    let encoded = [registry, &named]
        .into_iter()
        .try_for_each(|part| prometheus_text::encode(&mut page, part));
    match encoded {
        Ok(()) => (
            StatusCode::OK,
            [(header::CONTENT_TYPE, prometheus_text::CONTENT_TYPE)],
            page,
        ),
        // The encoder rejects invalid names and label sets. Fail the scrape, so that a partial page does not hide the bug.
        Err(error) => {
            let message = format!("cannot encode the metrics: {error}\n");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                [(header::CONTENT_TYPE, "text/plain")],
                message,
            )
        }
    }
}

/// Handles the liveness probe. A panic in any shard exits the process, so this only has to check for a stuck shard.
async fn healthz(State(pages): State<Arc<Pages>>) -> (StatusCode, String) {
    match lock(&pages.liveness).stuck_shard() {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(shard) => {
            let message = format!("shard {shard} is stuck\n");
            (StatusCode::SERVICE_UNAVAILABLE, message)
        }
    }
}

async fn readyz(State(pages): State<Arc<Pages>>, uri: Uri) -> (StatusCode, String) {
    let phase = pages.readiness.phase();
    if phase == Phase::Ready && pages.cluster.disk_health().is_offline() {
        // The metadata log's directory has failed, or all log directories have. A broker that has lost only some log directories stays ready.
        let message = "log directory offline\n".to_owned();
        return (StatusCode::SERVICE_UNAVAILABLE, message);
    }
    if phase == Phase::Ready
        && uri.query().is_some_and(in_sync::is_requested)
        && let Err(lag) = pages.in_sync.check(pages.cluster.view().as_deref())
    {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{lag}\n"));
    }
    let status = if phase == Phase::Ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, format!("{phase}\n"))
}

async fn can_stop(
    State(pages): State<Arc<Pages>>,
    Extension(viewer): Extension<Viewer>,
    uri: Uri,
) -> impl IntoResponse {
    let view = pages.cluster.view();
    let faults = pages.cluster.disk_health().faults();
    let (status, body) = can_stop::respond(
        view.as_deref(),
        &faults,
        &pages.config,
        &viewer,
        uri.query(),
    );
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (status, headers, body)
}

async fn sample_metrics(pages: Arc<Pages>) {
    let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        lock(&pages.liveness).sample(&pages.metrics);
        lock(&pages.growth).sample(pages.started.elapsed(), &pages.metrics);
    }
}

fn lock<T>(samples: &Mutex<T>) -> MutexGuard<'_, T> {
    samples.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Duration;

    fn loopback(port: u16) -> HostPort {
        HostPort {
            host: "localhost".to_owned(),
            port,
        }
    }

    fn start() -> (AdminServer, Arc<Readiness>) {
        start_with(Limits::default())
    }

    fn start_with(limits: Limits) -> (AdminServer, Arc<Readiness>) {
        let readiness = Arc::new(Readiness::default());
        let any_port = loopback(0);
        let server = AdminServer::start_limited(
            &any_port,
            MetricsRegistry::new(1),
            readiness.clone(),
            ClusterWatch::default(),
            BrokerConfig::default(),
            limits,
            None,
        )
        .unwrap();
        (server, readiness)
    }

    fn request(server: &AdminServer, line: &str) -> String {
        request_to("localhost", server, line)
    }

    fn request_to(host: &str, server: &AdminServer, line: &str) -> String {
        let mut stream = TcpStream::connect(server.address()).unwrap();
        write!(
            stream,
            "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).unwrap();
        reply
    }

    #[test]
    fn readyz_says_no_until_ready_and_again_while_draining() {
        let (server, readiness) = start();
        assert!(request(&server, "GET /readyz").starts_with("HTTP/1.1 503 "));
        assert!(request(&server, "GET /healthz").starts_with("HTTP/1.1 200 "));
        readiness.advance(Phase::Ready);
        assert!(request(&server, "GET /readyz").starts_with("HTTP/1.1 200 "));
        assert!(request(&server, "GET /readyz?in-sync").starts_with("HTTP/1.1 503 "));
        assert!(request(&server, "GET /readyz?in-sync=1").starts_with("HTTP/1.1 503 "));
        readiness.advance(Phase::Draining);
        let reply = request(&server, "GET /readyz");
        assert!(
            reply.starts_with("HTTP/1.1 503 ") && reply.ends_with("draining\n"),
            "{reply}"
        );
    }

    #[test]
    fn a_foreign_host_header_reaches_only_the_probes() {
        let (server, _) = start();
        for path in ["/", "/api/node", "/metrics", "/can-stop", "/console.css"] {
            let reply = request_to("other.example:9644", &server, &format!("GET {path}"));
            assert!(reply.starts_with("HTTP/1.1 403 "), "{path}: {reply}");
        }
        assert!(request(&server, "GET http://other.example/metrics").starts_with("HTTP/1.1 403 "));
        assert!(request_to("other.example", &server, "GET /healthz").ends_with("ok\n"));
    }

    #[test]
    fn pages_are_served_and_nothing_else_is() {
        let (server, _) = start();
        let metrics = request(&server, "GET /metrics");
        assert!(metrics.contains("text/plain; version=0.0.4"), "{metrics}");
        assert!(
            metrics.contains("corelog_build_info{version=\""),
            "{metrics}"
        );
        assert!(metrics.contains("\ncorelog_partitions{shard=\"0\"} 0\n"));
        assert!(request(&server, "GET /metrics?shards=total").contains("\ncorelog_partitions 0\n"));
        assert!(request(&server, "GET /metrics?shards=sum").starts_with("HTTP/1.1 400 "));
        assert!(request(&server, "GET /").contains("<!DOCTYPE html>"));
        assert!(request(&server, "GET /nowhere").starts_with("HTTP/1.1 404 "));
        assert!(request(&server, "POST /metrics").starts_with("HTTP/1.1 405 "));
    }

    #[test]
    fn the_console_of_a_node_without_a_cluster_shows_what_it_can() {
        let (server, _) = start();
        for (path, status, part) in [
            ("/", 200, "content-security-policy: default-src 'none'"),
            ("/", 200, "has not joined"),
            ("/api/node", 200, r#""disk_used_ratio":null"#),
            ("/api/overview", 200, r#""verdict":"unavailable""#),
            ("/node?shard=0", 200, "time until full"),
            ("/api/node?shard=1", 404, "no such shard"),
            ("/topics", 503, "has not joined"),
            ("/topics", 503, r#"http-equiv="refresh""#),
            ("/console.css", 200, "text/css"),
        ] {
            let reply = request(&server, &format!("GET {path}"));
            assert!(
                reply.starts_with(&format!("HTTP/1.1 {status} ")) && reply.contains(part),
                "{path}: {reply}"
            );
        }
        assert!(request(&server, "POST /topics").starts_with("HTTP/1.1 405 "));
    }

    #[test]
    fn an_address_in_use_is_an_error_that_names_it() {
        let (server, readiness) = start();
        let taken = loopback(server.address().port());
        let error = AdminServer::start(
            &taken,
            MetricsRegistry::new(1),
            readiness,
            ClusterWatch::default(),
            BrokerConfig::default(),
            1,
            None,
        )
        .unwrap_err();
        assert!(error.to_string().contains(&taken.to_string()), "{error}");
    }

    #[test]
    fn a_dropped_server_frees_its_port() {
        let (server, _) = start();
        let address = server.address();
        drop(server);
        assert!(TcpStream::connect(address).is_err());
    }

    #[test]
    fn a_client_that_sends_half_a_request_is_closed_and_others_go_on() {
        let limits = Limits {
            connections_max: 1,
            connection_lifetime: Duration::from_millis(50),
            is_renewable: false,
        };
        let (server, _) = start_with(limits);
        let mut slow = TcpStream::connect(server.address()).unwrap();
        slow.write_all(b"GET /healthz HT").unwrap();
        assert!(request(&server, "GET /healthz").ends_with("ok\n"));
        let mut rest = Vec::new();
        // The read ends with EOF or with a reset, depending on the kernel. Both mean that the server closed the connection.
        let _ = slow.read_to_end(&mut rest);
        assert!(!rest.ends_with(b"ok\n"));
    }
}
