//! Runs a shard's thread: sets up its executor and listeners, and handles the messages that reach the shard from outside.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::disk_probe::DiskProbe;
use corelog_api::context::ApiContext;
use corelog_api::fetch_session_cache::{SessionCache, SessionSlots};
use corelog_api::gate::GateState;
use corelog_api::throttle::Throttle;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{Gauge, MetricsRegistry};
use corelog_base::model::Principal;
use corelog_base::model::ShardId;
use corelog_base::model::limits::DRAIN_MS;
use corelog_controller::ControllerClient;
use corelog_controller::{ClusterWatch, ControllerCommand};
use corelog_io::answer::AnswerSender;
use corelog_io::clock::Clock;
use corelog_io::descriptors::DescriptorShare;
use corelog_io::disk::{LogFile, OpenMode};
use corelog_io::fs;
use corelog_io::mesh::{ForeignReceiver, ForeignSender, PendingMeshEnd};
use corelog_io::net::BoundListener;
use corelog_io::{blocking, executor};
use corelog_metadata::MetadataImage;
use corelog_metadata::quota::Budgets;
use corelog_peer::ShardStream;
use corelog_server::accept::Server;
use corelog_server::connection_rules::ConnectionRules;
use corelog_shard::command::Message;
use corelog_shard::context::{ShardLogDirs, ShardSetup};
use corelog_shard::log_dir::LogDir;
use corelog_shard::log_dirs::LogDirs;
use corelog_shard::memory_share::MemoryShare;
use corelog_shard::open_ring::OpenRing;
use corelog_shard::router::Router;
use corelog_shard::runtime::{PartitionsAtStart, Shard};
use corelog_shard::shared_budgets::SharedBudgets;
use corelog_storage::cache::CacheBudget;
use corelog_storage::journal::ack_buffers::PreparedAckBuffer;
use corelog_storage::journal::prepared_ring::PreparedRing;

/// A shard starts one task for each other shard, and yields after this many.
const SPAWNS_WITHOUT_YIELD_MAX: usize = 32;

/// The inputs for starting a shard's executor.
pub struct ShardInputs {
    pub shard: ShardId,
    pub shard_count: u16,
    pub mesh: PendingMeshEnd<Message>,
    pub from_outside: ForeignReceiver<Message>,
    pub commands: ForeignSender<ControllerCommand>,
    pub peer_streams: ForeignReceiver<ShardStream>,
    pub cluster: ClusterWatch,
    pub config: Arc<BrokerConfig>,
    pub image: Arc<MetadataImage>,
    pub partitions: PartitionsAtStart,
    /// This shard's journal (write-ahead log) file and ack buffer (a page-cache file for unwritten log bytes) in each log directory, in the order
    /// of `log_dirs`. `None` if the shard has no journal in that directory.
    pub journals: Vec<Option<(PreparedRing, Option<PreparedAckBuffer>)>>,
    /// One socket per listener, in the order of the config.
    pub listeners: Vec<BoundListener>,
    pub clock: Clock,
    pub metrics: MetricsRegistry,
    pub log_dirs: LogDirs,
    pub cache_budget: CacheBudget,
    pub memory: MemoryShare,
    pub budgets: SharedBudgets,
    pub open_files_max: usize,
    pub connection_descriptors: DescriptorShare,
    pub connection_rules: ConnectionRules,
    pub fetch_session_slots: SessionSlots,
    pub quota_budgets: Budgets,
    /// Notified when the shard has stopped and has sent its last responses.
    pub ended: AnswerSender<()>,
}

/// The main task of a shard's executor; ends when the broker has stopped.
pub async fn run(inputs: ShardInputs) {
    let mesh = inputs.mesh.join().await;
    let commands = inputs.commands;
    let controller = ControllerClient::new(move |command| commands.try_send(command));
    let mut rings = Vec::with_capacity(inputs.journals.len());
    for journal in inputs.journals {
        rings.push(match journal {
            Some((ring, buffer)) => {
                (OpenRing::open(ring).await).map(|ring| ring.with_ack_buffer(buffer))
            }
            None => None,
        });
    }
    let log_dirs = ShardLogDirs {
        all: inputs.log_dirs,
        rings,
    };
    let setup = ShardSetup {
        controller: controller.clone(),
        cluster: inputs.cluster.clone(),
        image: inputs.image,
        router: Router::new(inputs.shard, inputs.shard_count, mesh.outbox),
        clock: inputs.clock,
        metrics: inputs.metrics.shard(inputs.shard),
        config: inputs.config,
        cache_budget: inputs.cache_budget,
        memory: inputs.memory,
        open_files_max: inputs.open_files_max,
    };
    let mut are_all_direct = true;
    for (_, log_dir) in log_dirs.all.in_use() {
        are_all_direct &= is_direct(log_dir, inputs.shard).await;
    }
    setup
        .metrics
        .set_gauge(Gauge::DirectIo, are_all_direct.into());
    let shard = Shard::start(setup, log_dirs, inputs.budgets, inputs.partitions);
    for (index, _) in shard.log_dirs().in_use() {
        // Spread the log directories' disk probes (periodic test writes) over the shards. On a hung disk, a probe occupies one of the few threads
        // that its shard has for blocking calls.
        if index.position() % usize::from(inputs.shard_count) == inputs.shard.index()
            && let Some(probe) = DiskProbe::of_log_dir(&shard, index, inputs.cluster.clone())
        {
            executor::spawn_local(probe.run()).detach();
        }
    }
    for (index, mut inbox) in mesh.inboxes.into_iter().enumerate() {
        if index > 0 && index.is_multiple_of(SPAWNS_WITHOUT_YIELD_MAX) {
            executor::yield_now().await;
        }
        let shard = shard.clone();
        executor::spawn_local(async move {
            while let Some(messages) = inbox.recv().await {
                for message in messages {
                    shard.receive(message);
                    executor::yield_if_needed().await;
                }
            }
        })
        .detach();
    }
    executor::spawn_local(serve_peers(shard.clone(), inputs.peer_streams)).detach();
    let mut from_outside = inputs.from_outside;
    while let Some(message) = from_outside
        .recv()
        .await
        .filter(|it| !matches!(it, Message::Start))
    {
        shard.receive(message);
    }

    let server = Server::new(
        shard.clone(),
        inputs.connection_descriptors,
        inputs.connection_rules,
    );
    let fetch_sessions = SessionCache::new(
        inputs.fetch_session_slots,
        shard.memory().fetch_session_bytes * usize::from(inputs.shard_count),
        shard.metrics().clone(),
    );

    for (listener, configured) in inputs.listeners.into_iter().zip(&shard.config().listeners) {
        let has_tls = inputs.cluster.listener_tls(&configured.name).is_some();
        assert_eq!(
            has_tls,
            configured.protocol.uses_tls(),
            "a TLS listener has its stores"
        );
        let context = ApiContext {
            is_tailing: Rc::default(),
            fetch_session: fetch_sessions.connection(),
            gate: GateState::new(&shard.config().authorizer),
            throttle: Rc::new(Throttle::new(inputs.quota_budgets.clone())),
            shard: shard.clone(),
            controller: controller.clone(),
            cluster: inputs.cluster.clone(),
            listener: Rc::from(configured.name.as_str()),
            client_host: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            principal: Principal::anonymous(),
        };
        server.listen(listener.open(), context);
    }
    while !shard.is_ended() {
        let Some(message) = from_outside.recv().await else {
            break;
        };
        shard.receive(message);
    }
    // Keep the connections open for up to `DRAIN_MS`, so that the last responses reach their clients.
    server.drain(Duration::from_millis(DRAIN_MS)).await;
    // This send has no effect if the `Broker` handle, and with it the receiver, was already dropped. That is harmless.
    inputs.ended.send(());
}

async fn serve_peers(shard: Rc<Shard>, mut streams: ForeignReceiver<ShardStream>) {
    while let Some(stream) = streams.recv().await {
        shard.serve_peer(stream);
    }
}

/// Checks whether O_DIRECT really works in a log directory, by creating and removing a file there.
async fn is_direct(log_dir: &LogDir, shard: ShardId) -> bool {
    let path = log_dir.path().join(format!(".direct-{shard}.tmp"));
    let opened = LogFile::open(&path, OpenMode::Create).await;
    let is_direct = opened.is_ok_and(|file| file.is_direct());
    let removed = blocking::run(move || fs::remove_file(path)).await;
    is_direct && removed.is_ok()
}
