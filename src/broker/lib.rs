//! Runs a node as a process: determines its resource limits, locks its directories, starts the HTTP listeners, and starts and stops
//! the node.
//!
//! Owns: the order in which components start and stop.
//! Must never know: the internals of any component.
//! Runs on: the thread that starts the broker.
//! After a crash: the next startup finds the data directory as `storage` and `controller` left it.

mod bootstrap_name;
mod clock_file;
mod controller_executor;
pub mod core_plan;
pub mod descriptor_budget;
mod directory_locks;
mod disk_probe;
mod initial_users;
pub mod io_backend;
mod journal_start;
mod leftovers;
mod log_start;
pub mod memory_budget;
mod memory_watch;
mod metadata_publisher;
pub mod node;
mod node_lifecycle;
mod private_data;
mod recovery;
mod shard_executor;
mod shard_limit;
mod shard_queues;
mod smt;
pub mod start_checks;
pub mod thread_budget;
mod tls_stores;
mod unknown_logs;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use corelog_admin::{AdminError, AdminServer, Phase, Readiness};
use corelog_base::config::{AuthorizerConfig, BrokerConfig, ConfigError, HostPort};
use corelog_base::metrics::MetricsRegistry;
use corelog_controller::ControllerError;
use corelog_io::answer::Answer;
use corelog_io::dir_lock::{DirLock, DirLockError};
use corelog_io::executor::ExecutorError;
use corelog_io::executor::thread_limit::DiskThreads;
use corelog_io::file_error::FileError;
use corelog_io::net::{self, NetError};
use corelog_io::page_toucher;
use corelog_io::periodic_thread::PeriodicThread;
use corelog_io::tls::TlsError;
use corelog_registry::{RegistryError, RegistryServer, SchemaBackup};
use corelog_server::connection_rules::RulesError;
use corelog_shard::log_dirs::LogDirsError;
use corelog_shard::shared_budgets::lendable_bytes;
use corelog_storage::cache::CacheBudget;
use corelog_storage::journal::stored::JournalError;
use corelog_tiering::{OpenError, Store, StoreResources};

use bootstrap_name::SharedBootstrapName;
use core_plan::CorePlan;
use descriptor_budget::{DescriptorBudget, TooFewDescriptors};
use directory_locks::DirectoryLocks;
pub use initial_users::InitialUsersError;
use memory_budget::{MemoryBudget, TooLittleMemory};
use node::{JoiningNode, Node, NodeParts};
pub use recovery::{Progress, RecoverAllError};
use thread_budget::{RAISE_LIMIT, ThreadDemand, TooFewThreads};

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("data directory: cannot {} '{}': {}", .0.operation, .0.path.display(), .0.source)]
    DataDirectory(#[from] FileError),
    #[error(transparent)]
    Lock(#[from] DirLockError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Recovery(#[from] RecoverAllError),
    #[error("the journal: {0}")]
    Journal(#[from] JournalError),
    #[error("listener {listener}: {reason}")]
    Address { listener: HostPort, reason: String },
    #[error(transparent)]
    Listen(#[from] NetError),
    #[error("peer.listener (or the controller listener): {0}")]
    PeerListener(NetError),
    #[error("listener {listener}: {source}")]
    Tls { listener: String, source: TlsError },
    #[error("cannot start the thread that reloads certificates: {0}")]
    TlsReload(std::io::Error),
    #[error("remote.storage.url: {0}")]
    Store(#[from] OpenError),
    #[error(transparent)]
    BootstrapName(#[from] SharedBootstrapName),
    #[error(transparent)]
    ConnectionRules(#[from] RulesError),
    #[error(transparent)]
    InitialUsers(#[from] InitialUsersError),
    #[error(
        "process.roles does not include controller, but this node is a voter: remove it from the \
         voters first (corelog cluster voter remove)"
    )]
    StillVoter,
    #[error(transparent)]
    Config(ConfigError),
    #[error(
        "the cluster has ACLs, but this broker has no authorizer: set \
         authorizer.class.name={}, or the empty value authorizer.class.name= if \
         no broker is to enforce them",
        AuthorizerConfig::CLASS
    )]
    NoAuthorizer,
    #[error(transparent)]
    Executor(#[from] ExecutorError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error("cores={0}: this process is not allowed to use that core")]
    NoSuchCore(usize),
    #[error(transparent)]
    Descriptors(#[from] TooFewDescriptors),
    #[error(transparent)]
    Memory(#[from] TooLittleMemory),
    #[error(transparent)]
    LogDirs(#[from] LogDirsError),
    #[error("{0}: {RAISE_LIMIT}")]
    Threads(#[from] TooFewThreads),
}

/// A running broker.
pub struct Broker {
    readiness: Arc<Readiness>,
    node: Node,
    admin_address: SocketAddr,
    registry_address: Option<SocketAddr>,
    /// The parts of the running broker that the `wait` method needs. Its first call takes them and leaves `None`.
    running: Mutex<Option<Running>>,
    shard_count: usize,
    _memory_watch: Option<PeriodicThread>,
    _tls_reload: Option<PeriodicThread>,
}

struct Running {
    admin: AdminServer,
    registry: Option<RegistryServer>,
    schema_backup: Option<SchemaBackup>,
    locks: Vec<DirLock>,
    ended: Answer<Result<(), StopError>>,
}

impl Broker {
    /// Starts the broker, and returns once it serves clients. Blocks while the node joins the cluster and recovers its partitions.
    /// Reports the recovery to `progress`.
    pub fn start(mut config: BrokerConfig, progress: &dyn Progress) -> Result<Self, StartError> {
        let cluster = tls_stores::load(&config)?;
        let tls_reload = tls_stores::watch(&config, &cluster)?;
        let locks = DirectoryLocks::of_existing(&mut config)?;
        let (plan, shortage) = CorePlan::of_process(&config)?;
        if let Some(shortage) = shortage {
            tracing::info!("cores: {}; {shortage}", plan.describe());
        } else if plan.quota.is_some() {
            tracing::info!("cores: {}", plan.describe());
        }
        let shard_count = if config.cluster.roles.is_broker() {
            plan.shards.len()
        } else {
            0
        };
        let descriptors = DescriptorBudget::of_process(&config, plan.shards.len())?;
        let memory = MemoryBudget::of_process(&config, plan.shards.len(), descriptors.connections)?;
        match memory.is_plenty {
            true => tracing::debug!("memory: {}", memory.summary()),
            false => tracing::info!("memory: {}", memory.summary()),
        }
        if let Some(warning) = memory.too_large_setting(&config) {
            tracing::warn!("{warning}");
        }
        io_backend::apply(&mut config, shard_count)?;
        let demand = ThreadDemand::of(&config, shard_count);
        let threads = demand.probe()?;
        if let Some(shares) = &threads {
            tracing::warn!(fix = RAISE_LIMIT, "{}", demand.describe(shares));
        }
        DiskThreads::apply(threads.map(|shares| shares.disk));
        let cache = CacheBudget::growing_while(
            memory.tail_cache_bytes,
            shard_count,
            page_toucher::is_ahead,
        );
        let memory_watch = (shard_count > 0).then(|| {
            page_toucher::start();
            let targets = memory_watch::Targets {
                reserve_bytes: memory.margin_bytes as usize,
                ahead_bytes_max: memory.touched_ahead_bytes,
            };
            memory_watch::start(cache.clone(), targets)
        });
        // Lower `socket.request.max.bytes` if necessary, so that a single request fits into the memory that a shard may borrow.
        config.limit_request_bytes(lendable_bytes(memory.share.request_bytes, shard_count));
        let address = config.remote_store().filter(|_| shard_count > 0);
        let mut resources = StoreResources::of_broker(shard_count, memory.limit.bytes);
        if let Some(shares) = threads {
            resources.blocking_count_max = shares.store_blocking_count;
        }
        let store = address.map(|address| {
            tracing::info!("tiered storage uses the remote store {address}");
            private_data::close_store(&config, &address);
            Store::open(&address, resources)
        });
        let store = store.transpose()?;
        let readiness = Arc::new(Readiness::default());
        let metrics = MetricsRegistry::new(u16::try_from(shard_count).expect("cores are bounded"));
        metrics.set_memory_budget(memory.parts());
        metrics.set_descriptor_budget(descriptors.parts());
        let static_config = config.clone();
        let connections_max = descriptor_budget::registry_connections(descriptors.limit);
        let registry =
            RegistryServer::start(&config, &cluster, connections_max, memory.limit.bytes)?;
        if let Some(registry) = &registry {
            config.note_in_force("schema.registry.listener", registry.address());
        }
        let schema_backup = (store.as_ref())
            .map(|store| SchemaBackup::start(&config, &cluster, store, registry.as_ref()))
            .transpose()?;
        let admin = start_admin(&mut config, |listener| {
            AdminServer::start(
                listener,
                metrics.clone(),
                readiness.clone(),
                cluster.clone(),
                static_config.clone(),
                descriptors.admin,
                registry.as_ref().map(RegistryServer::registry),
            )
        })?;
        if let Some(backup) = &schema_backup {
            admin.export_schema_backup(backup.metrics());
        }
        config.note_in_force("log.tail.cache.bytes", memory.tail_cache_bytes);
        let listeners = config
            .listeners
            .iter()
            .map(|it| resolve(&it.bind))
            .collect::<Result<_, _>>()?;
        let parts = NodeParts {
            connection_limit_name: memory.connection_limit_name(&config, descriptors.connections),
            peer_listener: resolve(&config.cluster.peer_listener)?,
            cluster: cluster.clone(),
            config,
            shard_cores: plan.shards,
            controller_core: plan.controller,
            listeners,
            memory: memory.share,
            cache,
            connections_max: memory.connections,
            open_segments_per_shard: descriptors.segments_per_shard,
            metrics,
            readiness: readiness.clone(),
        };
        let node = JoiningNode::start(parts)?
            .with_store(store)
            .open(progress)?;
        // Reload the TLS key and trust stores, because dynamic configs in the metadata may name other files than the properties file does.
        tls_stores::reload(&static_config, &cluster);
        let locks = locks.complete(&node.log_dirs())?;
        let (node, events) = node.serve();
        events.serving.wait().expect("the controller answers")?;
        if let Some(registry) = &registry {
            registry.open();
        }

        let admin_address = admin.address();
        Ok(Self {
            _memory_watch: memory_watch.flatten(),
            _tls_reload: tls_reload,
            readiness,
            node,
            admin_address,
            registry_address: registry.as_ref().map(RegistryServer::address),
            running: Mutex::new(Some(Running {
                admin,
                registry,
                schema_backup,
                locks,
                ended: events.ended,
            })),
            shard_count,
        })
    }

    /// Makes `/readyz` report that the broker is ready. Call this only once the caller handles stop signals, such as SIGTERM.
    pub fn show_ready(&self) {
        self.readiness.advance(Phase::Ready);
    }

    /// The addresses of the client listeners. A configured port 0 is replaced by the bound port.
    pub fn addresses(&self) -> &[SocketAddr] {
        self.node.addresses()
    }

    /// The address of the metrics and health listener. A configured port 0 is replaced by the bound port.
    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    pub fn registry_address(&self) -> Option<SocketAddr> {
        self.registry_address
    }

    pub fn shard_count(&self) -> usize {
        self.shard_count
    }

    /// Starts a clean shutdown: the broker transfers its leaderships and syncs its logs. Returns at once. Further calls have no effect.
    pub fn stop(&self) {
        self.readiness.advance(Phase::Draining);
        self.node.stop();
    }

    /// Blocks until the broker has stopped, either on request or because it cannot continue in its cluster. `Ok` means that all data is on disk.
    pub fn wait(&self) -> Result<(), StopError> {
        let running = self
            .running
            .lock()
            .expect("no thread panics while holding the lock")
            .take();
        let Some(Running {
            admin,
            registry,
            schema_backup,
            locks,
            ended,
        }) = running
        else {
            return Ok(());
        };
        let stopped = ended.wait().expect("the controller answers");
        drop((admin, registry, schema_backup));
        stopped?;
        drop(locks);
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StopError {
    #[error("the shutdown could not flush everything; the next start will run recovery: {0}")]
    Unwritten(String),
    #[error(transparent)]
    Controller(ControllerError),
}

/// Returns the number of shards of a broker with this config. Returns 1 if the config names a missing core, which would fail the startup.
pub fn shard_count(config: &BrokerConfig) -> usize {
    CorePlan::of_process(config).map_or(1, |(plan, _)| plan.shards.len())
}

/// Starts the admin (metrics and health) listener. If its default port is in use, it takes a free port, so that several nodes can share a
/// machine with unchanged Kafka properties files, which set no `admin.listener`.
fn start_admin(
    config: &mut BrokerConfig,
    start: impl Fn(&HostPort) -> Result<AdminServer, AdminError>,
) -> Result<AdminServer, AdminError> {
    match start(&config.admin_listener) {
        Err(AdminError::Listen { listener, source })
            if source.kind() == std::io::ErrorKind::AddrInUse
                && !config.is_set_at_start("admin.listener") =>
        {
            let admin = start(&HostPort {
                port: 0,
                ..listener
            })?;
            tracing::warn!(
                "{} is in use, so metrics and health are served on {}; set admin.listener for a fixed port",
                config.admin_listener,
                admin.address()
            );
            config.note_in_force("admin.listener", admin.address());
            Ok(admin)
        }
        started => started,
    }
}

/// Resolves a listener's host and port to a socket address.
fn resolve(listener: &HostPort) -> Result<SocketAddr, StartError> {
    let host = match listener.host.as_str() {
        "" => "0.0.0.0",
        host => host,
    };
    let failed = |error: std::io::Error| StartError::Address {
        listener: listener.clone(),
        reason: error.to_string(),
    };
    Ok(net::resolve(host, listener.port).map_err(failed)?[0])
}
