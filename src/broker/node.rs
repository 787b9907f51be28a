//! Builds and runs a node from a data directory, a configuration and resource limits. A node is separate from its process, so one process
//! can create a node repeatedly.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use corelog_admin::{Phase, Readiness};
use corelog_api::fetch_session_cache::SessionSlots;
use corelog_base::config::{BrokerConfig, HostPort, SHARD_COUNT};
use corelog_base::metrics::MetricsRegistry;
use corelog_base::model::limits::{MEMBERS_MAX, METADATA_UPDATES_IN_FLIGHT_MAX};
use corelog_base::model::{BrokerEpoch, ShardId};
use corelog_controller::{
    ClusterWatch, Controller, ControllerCommand, ControllerError, DataDirectoryError, MetadataLog,
    ScramChange, write_meta_properties,
};
use corelog_io::answer::{Answer, AnswerSender, answer};
use corelog_io::clock::Clock;
use corelog_io::descriptors::DescriptorShare;
use corelog_io::executor::{self, Core, ExecutorThread};
use corelog_io::mesh::{self, ForeignReceiver, ForeignSender, foreign_queue};
use corelog_io::net::{self, BoundListener, NetError};
use corelog_io::{boot, page_cache};
use corelog_metadata::quota::Budgets;
use corelog_metadata::shards::ShardOwners;
use corelog_metadata::{AclPolicy, DirectoryId, Loss, MetadataImage, Registration};
use corelog_server::connection_rules::ConnectionRules;
use corelog_shard::shared_budgets::SharedBudgets;
use corelog_storage::cache::CacheBudget;

use corelog_shard::lifecycle::opening;
use corelog_shard::log_dirs::{self, LogDirs};
use corelog_shard::memory_share::MemoryShare;
use corelog_shard::runtime::PartitionsAtStart;
use corelog_tiering::Store;

use super::clock_file::ClockFile;
use super::controller_executor::{ControllerExecutor, ControllerInputs};
use super::leftovers::StoredTopics;
use super::log_start::LogStart;
use super::node_lifecycle::{NodeLifecycle, Service, StartedShards};
use super::recovery::{Progress, RecoveredAll};
use super::shard_executor::{self, ShardInputs};
use super::shard_queues::ShardQueues;
use super::{StartError, StopError, disk_probe, initial_users};

/// The capacity of a shard's command queue, sized for everything that can be queued at once: the metadata updates in flight, one
/// `PreviewMetadata`, and one command each for start, leadership transfer, stop and exit.
const FOREIGN_MESSAGES_MAX: usize = METADATA_UPDATES_IN_FLIGHT_MAX + 5;

/// The capacity of the controller's command queue. At the limit, senders wait.
const CONTROLLER_COMMANDS_MAX: usize = 1024;

/// The inputs for starting a node.
pub struct NodeParts {
    /// The static config from the properties file.
    pub config: BrokerConfig,
    /// The node runs one shard for each entry.
    pub shard_cores: Vec<Core>,
    pub controller_core: Core,
    /// The bind addresses of the configured listeners, in the order of the config.
    pub listeners: Vec<SocketAddr>,
    pub peer_listener: SocketAddr,
    /// The memory limits of each shard.
    pub memory: MemoryShare,
    /// The cache budget that all shards share.
    pub cache: CacheBudget,
    pub connections_max: usize,
    /// What `connections_max` comes from, for the log line of a refusal.
    pub connection_limit_name: &'static str,
    pub open_segments_per_shard: usize,
    pub metrics: MetricsRegistry,
    pub readiness: Arc<Readiness>,
    pub cluster: ClusterWatch,
}

/// A node whose controller is running and joining the cluster. Dropping a node at any stage leaves its executors running until the process exits.
pub struct JoiningNode {
    joined: Answer<Result<Arc<MetadataImage>, ControllerError>>,
    directory: DirectoryId,
    /// Whether the node has, or has had, several directories, and so keeps a table of which log directory holds each replica.
    has_table: bool,
    /// The topics in the node's own metadata log before it joined.
    stored_topics: StoredTopics,
    /// The controller and the shards must share one monotonic clock, because they exchange times on it: the expiry of the broker's lease (the
    /// period in which the broker cannot be fenced).
    clock: Clock,
    parts: NodeParts,
    /// The client listeners' sockets, kept from startup only if a listener has port 0, so that the chosen port is not lost. Otherwise they are
    /// bound after recovery, so that clients are refused instead of kept waiting.
    bound: Option<SocketsByShard>,
    connection_rules: ConnectionRules,
    store: Option<Store>,
    service: AnswerSender<Service>,
    commands: ForeignSender<ControllerCommand>,
    executors: Vec<ExecutorThread<()>>,
}

/// A node whose logs are open. Clients can connect, but get no responses yet.
pub struct OpenedNode {
    node: Node,
    shards: Option<StartedShards>,
    initial_users: Vec<ScramChange>,
    stop: ForeignReceiver<()>,
    service: AnswerSender<Service>,
}

/// A node that runs until it is stopped or dropped.
pub struct Node {
    addresses: Vec<SocketAddr>,
    /// `None` on a controller-only node.
    log_dirs: Option<LogDirs>,
    commands: ForeignSender<ControllerCommand>,
    stop: ForeignSender<()>,
    executors: Vec<ExecutorThread<()>>,
}

/// Futures for the two events that follow a node's recovery: it starts to serve clients, and it stops.
pub struct NodeEvents {
    /// Completes when the node is unfenced and serves clients.
    pub serving: Answer<Result<(), ControllerError>>,
    /// Completes when the node has stopped, either on request or because it cannot continue in its cluster.
    pub ended: Answer<Result<(), StopError>>,
}

/// For each shard, one socket per listener.
type SocketsByShard = Vec<Vec<BoundListener>>;

impl JoiningNode {
    /// Opens the metadata log and starts the controller. This process must have exclusive use of the data directory.
    pub fn start(mut parts: NodeParts) -> Result<Self, StartError> {
        parts.config.log_dir = log_dirs::settle_home(&parts.config)?;
        let (mut log, image) = MetadataLog::open(&parts.config).map_err(ControllerError::from)?;
        if parts.config.has_several_directories() && parts.config.cluster.roles.is_broker() {
            log_dirs::check(&parts.config, image.as_ref().map(MetadataImage::cluster_id))?;
            let marked = log.mark_several_directories();
            marked.map_err(|error| ControllerError::from(DataDirectoryError::from(error)))?;
        }
        let has_table = log.has_several_directories();
        let stored_topics = image
            .as_ref()
            .map(|image| StoredTopics::of(image, log.saved().deleted_topics()))
            .unwrap_or_default();
        let (state, boot_id) = (log.saved().state, page_cache::id(&parts.config.log_dir));
        if image.is_none() {
            super::bootstrap_name::check(&parts.config.cluster, parts.peer_listener)?;
        }
        let connection_rules = ConnectionRules::new(&parts.config, parts.shard_cores.len())?
            .limited_by(parts.connection_limit_name);
        let bound = bind_all(&parts)?;
        let listener = bind_peer_listener(&mut parts, image.as_ref())?;
        let clock = Clock::system();
        let controller = Controller::new(
            parts.config.clone(),
            log.saved(),
            image,
            parts.cluster.clone(),
            clock.monotonic(),
        )?;
        let registration = bound.first().map(|sockets| Registration {
            node: state.node,
            directory: state.directory,
            epoch: state.epoch,
            incarnation: controller.identity().incarnation,
            served_epoch: BrokerEpoch(0),
            rack: parts.config.rack.clone(),
            listeners: parts
                .config
                .listeners
                .iter()
                .zip(sockets)
                .map(|(it, socket)| (it.name.clone(), with_port(&it.advertised, socket)))
                .collect(),
            shard_count: u16::try_from(bound.len()).expect("cores are bounded"),
            // Releases up to 0.3.0 stored the boot id alone.
            ending: (state.lifecycle.ending(boot_id)).min(state.lifecycle.ending(boot::id())),
            is_fenced: true,
        });
        let bound = parts
            .listeners
            .iter()
            .any(|it| it.port() == 0)
            .then_some(bound);
        let (commands, commanded) = foreign_queue(CONTROLLER_COMMANDS_MAX);
        let inputs = ControllerInputs {
            controller,
            log,
            clock: clock.clone(),
            listener,
            transport: parts.cluster.peer_transport().clone(),
            peer_connections_max: parts.config.cluster.peer_connections_max(),
            refusals: parts.cluster.refusals().clone(),
            commands: commanded,
        };
        let ((has_joined, joined), (service, awaited_service)) = (answer(), answer());
        let lifecycle = NodeLifecycle {
            config: parts.config.clone(),
            registration,
            boot_id,
            joined: has_joined,
            service: awaited_service,
        };
        let probe =
            disk_probe::DiskProbe::of_home(&parts.config, parts.cluster.clone(), clock.clone());
        let clock_file = ClockFile::open(&parts.config, parts.cluster.clock(), &clock);
        let executor =
            executor::spawn_small("controller", parts.controller_core, move || async move {
                let controller = ControllerExecutor::start(inputs);
                let upkeep = async {
                    // A node that exits instead of migrating leaves its directory as it was.
                    controller.until(|state, _| !state.awaits_migration()).await;
                    futures_lite::future::or(probe.run(), clock_file.run()).await;
                };
                futures_lite::future::or(lifecycle.run(&controller), upkeep).await;
                drop(controller);
                // The shards send commands to this executor, so it runs until the process exits.
                std::future::pending::<()>().await;
            })?;
        parts.readiness.advance(Phase::Joining);
        Ok(Self {
            joined,
            directory: state.directory,
            has_table,
            stored_topics,
            clock,
            parts,
            bound,
            connection_rules,
            store: None,
            service,
            commands,
            executors: vec![executor],
        })
    }

    /// Gives the shards the object store of tiered storage.
    pub fn with_store(self, store: Option<Store>) -> Self {
        Self { store, ..self }
    }

    /// Whether the attempt to join the cluster has succeeded or failed, so that `open` would not have to wait for it.
    pub fn is_answered(&self) -> bool {
        self.joined.is_ready()
    }

    /// Blocks until the node is registered, and then recovers the partitions and reports to `progress`. Registration comes first so that recovery
    /// compares the log directories with cluster metadata that is at least as new as the registration.
    pub fn open(self, progress: &dyn Progress) -> Result<OpenedNode, StartError> {
        let image = self.joined.wait().expect("the controller answers")?;
        let config = &self.parts.config;
        write_meta_properties(
            &config.log_dir,
            image.cluster_id(),
            config.node_id,
            self.directory,
        )
        .map_err(ControllerError::from)?;
        let (roles, nodes) = (config.cluster.roles, image.nodes());
        if !roles.may_vote() && nodes.voters().any(|it| it.node == config.node_id) {
            return Err(StartError::StillVoter);
        }
        if !roles.is_broker() && nodes.broker(config.node_id).is_some() {
            tracing::warn!(
                "this node was a broker, but process.roles no longer includes broker: its \
                 partitions have no leader"
            );
        }
        if roles.is_broker() && !config.authorizer.is_enabled && image.acls().bind_all_nodes() {
            // Without a declaration no super user is known, so no client could repair the ACLs.
            if *image.acls().policy() == AclPolicy::Undeclared {
                return Err(StartError::NoAuthorizer);
            }
            tracing::warn!(
                "this broker has no authorizer.class.name, but enforces ACLs until every broker \
                 has started with the empty value authorizer.class.name="
            );
        }
        let initial_users = initial_users::read(config, &image)?;
        initial_users::admit(&initial_users, &self.connection_rules, &image);
        let (asks_to_stop, stop) = foreign_queue(1);
        let mut node = Node {
            addresses: Vec::new(),
            log_dirs: None,
            commands: self.commands,
            stop: asks_to_stop,
            executors: self.executors,
        };
        let shards = config
            .cluster
            .roles
            .is_broker()
            .then(|| {
                node.start_shards(
                    &self.parts,
                    image,
                    self.bound,
                    &self.connection_rules,
                    (
                        self.clock,
                        SharedBudgets::with_store(self.store),
                        self.has_table,
                        &self.stored_topics,
                    ),
                    progress,
                )
            })
            .transpose()?;
        Ok(OpenedNode {
            node,
            shards,
            initial_users,
            stop,
            service: self.service,
        })
    }
}

impl OpenedNode {
    /// The log directories that are online.
    pub(crate) fn log_dirs(&self) -> Vec<PathBuf> {
        let all = self.node.log_dirs.iter().flat_map(LogDirs::in_use);
        all.map(|(_, log_dir)| log_dir.path().to_owned()).collect()
    }

    pub fn serve(self) -> (Node, NodeEvents) {
        let ((serves, serving), (ends, ended)) = (answer(), answer());
        self.service.send(Service {
            shards: self.shards,
            initial_users: self.initial_users,
            serving: serves,
            stop: self.stop,
            ended: ends,
        });
        (self.node, NodeEvents { serving, ended })
    }
}

impl Node {
    /// The addresses of the client listeners. A configured port 0 is replaced by the bound port.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The command queue of this node's controller, for commands that do not come from a client request.
    pub fn controller(&self) -> &ForeignSender<ControllerCommand> {
        &self.commands
    }

    /// Starts a clean shutdown: the node transfers its leaderships and syncs its logs. Returns at once. Further calls have no effect.
    pub fn stop(&self) {
        let _second = self.stop.try_send(());
    }

    fn start_shards(
        &mut self,
        parts: &NodeParts,
        image: Arc<MetadataImage>,
        bound: Option<SocketsByShard>,
        connection_rules: &ConnectionRules,
        (clock, budgets, has_table, stored_topics): (Clock, SharedBudgets, bool, &StoredTopics),
        progress: &dyn Progress,
    ) -> Result<StartedShards, StartError> {
        let threads = parts.shard_cores.len();
        let shard_count = u16::try_from(threads).expect("cores are bounded");
        let mut config = image
            .config_of(&parts.config)
            .map_err(ControllerError::from)?;
        let logs = LogStart {
            parts,
            config: &config,
            image: &image,
            stored_topics,
            has_table,
            clock: &clock,
            progress,
        };
        let logs = logs.open()?;
        let rings = logs.journals.iter().flat_map(|journal| &journal.rings);
        let ring_bytes = rings.map(|prepared| prepared.ring.size_bytes()).max();
        config.note_in_force("log.journal.bytes", ring_bytes.unwrap_or(0));
        let buffers = (logs.journals.iter()).flat_map(|journal| &journal.ack_buffers);
        let buffer_bytes = buffers.map(|prepared| prepared.ring.size_bytes()).max();
        config.note_in_force("log.ack.buffer.bytes", buffer_bytes.unwrap_or(0));
        config.note_in_force(SHARD_COUNT, shard_count);
        let config = Arc::new(config);
        let mut journals: Vec<_> = (logs.journals.into_iter())
            .map(|journal| (journal.rings.into_iter(), journal.ack_buffers.into_iter()))
            .collect();
        // Keep one entry per replica that may have lost records. If a replica is listed twice, `Loss::Everything` wins.
        let mut doubtful = logs.doubtful;
        doubtful.sort_by_key(|(_, loss)| *loss == Loss::Everything);
        let doubtful = BTreeMap::from_iter(doubtful).into_iter().collect();
        let owners = ShardOwners::of(&image, config.node_id, shard_count);
        let partitions = by_owner(logs.recovered, &owners, shard_count, logs.strays);
        self.log_dirs = Some(logs.log_dirs.clone());

        let mut listeners = bound.map_or_else(|| bind_all(parts), Ok)?;
        self.addresses = listeners[0].iter().map(BoundListener::local_addr).collect();
        let quota_budgets = Budgets::default();
        let fetch_session_slots = SessionSlots::new(config.fetch_sessions_max);
        let connection_descriptors = DescriptorShare::new(parts.connections_max);
        let cache_budget = parts.cache.clone();
        let mut queues = Vec::with_capacity(threads);
        let mut all_ended = Vec::with_capacity(threads);
        let mut streams = Vec::with_capacity(threads);
        let per_shard = mesh::pending_ends(threads)
            .into_iter()
            .zip(partitions)
            .zip(&parts.shard_cores);
        for (index, ((mesh_end, partitions), core)) in per_shard.enumerate() {
            let (ended, has_ended) = answer();
            all_ended.push(has_ended);
            let (queue, from_outside) = foreign_queue(FOREIGN_MESSAGES_MAX);
            queues.push(queue);
            let (passed_on, peer_streams) = foreign_queue(MEMBERS_MAX);
            streams.push(passed_on);
            let inputs = ShardInputs {
                shard: ShardId(index as u16),
                shard_count,
                mesh: mesh_end,
                from_outside,
                peer_streams,
                commands: self.commands.clone(),
                cluster: parts.cluster.clone(),
                config: config.clone(),
                image: image.clone(),
                partitions,
                journals: (journals.iter_mut())
                    .map(|(rings, ack_buffers)| Some((rings.next()?, ack_buffers.next())))
                    .collect(),
                listeners: std::mem::take(&mut listeners[index]),
                clock: clock.clone(),
                metrics: parts.metrics.clone(),
                log_dirs: logs.log_dirs.clone(),
                cache_budget: cache_budget.clone(),
                memory: parts.memory,
                budgets: budgets.clone(),
                open_files_max: parts.open_segments_per_shard,
                connection_descriptors: connection_descriptors.clone(),
                connection_rules: connection_rules.clone(),
                quota_budgets: quota_budgets.clone(),
                fetch_session_slots: fetch_session_slots.clone(),
                ended,
            };
            let name = format!("shard-{index}");
            self.executors.push(executor::spawn(&name, *core, move || {
                shard_executor::run(inputs)
            })?);
        }
        Ok(StartedShards {
            image,
            doubtful,
            log_dirs: logs.log_dirs,
            queues: ShardQueues::new(queues),
            streams,
            ended: all_ended,
            metrics: parts.metrics.clone(),
        })
    }
}

/// Groups the partitions by the shard that owns them.
fn by_owner(
    recovered: RecoveredAll,
    owners: &ShardOwners,
    shard_count: u16,
    strays: Vec<PathBuf>,
) -> Vec<PartitionsAtStart> {
    let mut partitions: Vec<PartitionsAtStart> =
        (0..shard_count).map(|_| Default::default()).collect();
    for partition in recovered.partitions {
        let owner = owners.owner_of(partition.partition());
        partitions[owner.index()].recovered.push(partition);
    }
    if let Some(first) = recovered.unopened.first() {
        tracing::error!(
            partitions = recovered.unopened.len(),
            reason = %first.why,
            "cannot open partitions; retrying, and returning KAFKA_STORAGE_ERROR for them meanwhile"
        );
    }
    for partition in recovered.unopened {
        let owner = owners.owner_of(partition.partition);
        partitions[owner.index()].unopened.push(partition);
    }
    opening::log_lost_replicas(recovered.lost.iter().map(|(_, why)| why));
    for (partition, _) in recovered.lost {
        let owner = owners.owner_of(partition);
        partitions[owner.index()].lost.push(partition);
    }
    partitions[0].strays = strays;
    partitions
}

/// Binds the client listeners for every shard. Returns an empty list if the node is not a broker.
fn bind_all(parts: &NodeParts) -> Result<SocketsByShard, NetError> {
    if !parts.config.cluster.roles.is_broker() {
        return Ok(Vec::new());
    }
    let mut by_shard: SocketsByShard = parts.shard_cores.iter().map(|_| Vec::new()).collect();
    for address in &parts.listeners {
        let bound = net::bind(*address, by_shard.len())?;
        by_shard
            .iter_mut()
            .zip(bound)
            .for_each(|(shard, socket)| shard.push(socket));
    }
    Ok(by_shard)
}

/// Binds the peer listener. If its port is in use and was not configured, the node takes a free port or, if it is a single node, runs without
/// a peer listener. So several single-node clusters can share a machine without setting `peer.listener`.
fn bind_peer_listener(
    parts: &mut NodeParts,
    image: Option<&MetadataImage>,
) -> Result<Option<BoundListener>, StartError> {
    let has_other_members = image.is_some_and(|image| image.nodes().members().count() > 1);
    if !(parts.config.opens_peer_listener(has_other_members)).map_err(StartError::Config)? {
        tracing::info!(
            "no peer listener, because it would bypass the logins: before other nodes can join, \
             set peer.security.protocol=SSL"
        );
        return Ok(None);
    }
    let cluster = &mut parts.config.cluster;
    let mut bound = net::bind(parts.peer_listener, 1);
    if let Err(error) = &bound
        && cluster.is_peer_port_derived
    {
        tracing::warn!(
            "the peer listener is using a free port; set peer.listener to choose a fixed one: \
             {error}"
        );
        cluster.advertised_peer_listener.port = 0;
        bound = net::bind(SocketAddr::new(parts.peer_listener.ip(), 0), 1);
    }
    match bound {
        Ok(mut bound) => {
            let advertised = with_port(&cluster.advertised_peer_listener, &bound[0]);
            if cluster.is_peer_port_derived {
                tracing::info!(
                    "other nodes must be able to reach this broker's peer listener at {advertised}"
                );
            }
            cluster.advertised_peer_listener = advertised.clone();
            let listener = HostPort {
                host: cluster.peer_listener.host.clone(),
                port: bound[0].local_addr().port(),
            };
            parts.config.note_in_force("peer.listener", listener);
            parts
                .config
                .note_in_force("advertised.peer.listener", advertised);
            Ok(bound.pop())
        }
        Err(error) if cluster.is_single && !has_other_members => {
            tracing::info!("no other node can join this one: peer.listener: {error}");
            Ok(None)
        }
        Err(error) => Err(StartError::PeerListener(error)),
    }
}

/// Returns the advertised address, with port 0 replaced by the socket's bound port.
fn with_port(advertised: &HostPort, socket: &BoundListener) -> HostPort {
    let port = if advertised.port == 0 {
        socket.local_addr().port()
    } else {
        advertised.port
    };
    HostPort {
        host: advertised.host.clone(),
        port,
    }
}
