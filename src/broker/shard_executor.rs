//! Runs a shard's thread: sets up its executor and listeners, and handles the messages that reach the shard from outside.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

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
use corelog_io::mesh::{ForeignReceiver, ForeignSender, MeshSeat};
use corelog_io::net::BoundListener;
use corelog_io::{blocking, executor};
use corelog_metadata::MetadataImage;
use corelog_metadata::quota::Budgets;
use corelog_peer::ShardStream;
use corelog_server::accept::Server;
use corelog_server::connection_rules::ConnectionRules;
use corelog_shard::command::Message;
use corelog_shard::context::ShardSetup;
use corelog_shard::log_dir::LogDir;
use corelog_shard::memory_share::MemoryShare;
use corelog_shard::open_ring::OpenRing;
use corelog_shard::router::Router;
use corelog_shard::runtime::{PartitionsAtStart, Shard};
use corelog_shard::shared_budgets::SharedBudgets;
use corelog_storage::cache::CacheBudget;
use corelog_storage::journal::ack_buffers::PreparedAckBuffer;
use corelog_storage::journal::rings::PreparedRing;

/// Everything that a shard's thread is given.
pub struct ShardSeat {
    pub shard: ShardId,
    pub shard_count: u16,
    pub seat: MeshSeat<Message>,
    pub from_outside: ForeignReceiver<Message>,
    pub commands: ForeignSender<ControllerCommand>,
    pub peer_streams: ForeignReceiver<ShardStream>,
    pub cluster: ClusterWatch,
    pub config: Arc<BrokerConfig>,
    pub image: Arc<MetadataImage>,
    pub partitions: PartitionsAtStart,
    pub ring: Option<PreparedRing>,
    pub ack_buffer: Option<PreparedAckBuffer>,
    /// In the order of the settings.
    pub listeners: Vec<BoundListener>,
    pub clock: Clock,
    pub metrics: MetricsRegistry,
    pub log_dir: LogDir,
    pub cache_budget: CacheBudget,
    pub memory: MemoryShare,
    pub budgets: SharedBudgets,
    pub open_files_max: usize,
    pub connection_descriptors: DescriptorShare,
    pub connection_rules: ConnectionRules,
    pub fetch_session_slots: SessionSlots,
    pub quota_budgets: Budgets,
    /// Told when the shard has stopped and its clients have their answers.
    pub ended: AnswerSender<()>,
}

/// The main task of a shard's executor; ends when the broker has stopped.
pub async fn run(seat: ShardSeat) {
    let mesh = seat.seat.join().await;
    let commands = seat.commands;
    let controller = ControllerClient::new(move |command| commands.try_send(command));
    let ring = match seat.ring {
        Some(prepared) => OpenRing::open(prepared).await,
        None => None,
    };
    let setup = ShardSetup {
        ring: ring.map(|ring| ring.with_ack_buffer(seat.ack_buffer)),
        controller: controller.clone(),
        cluster: seat.cluster.clone(),
        image: seat.image,
        router: Router::new(seat.shard, seat.shard_count, mesh.outbox),
        clock: seat.clock,
        metrics: seat.metrics.shard(seat.shard),
        log_dir: seat.log_dir,
        config: seat.config,
        cache_budget: seat.cache_budget,
        memory: seat.memory,
        open_files_max: seat.open_files_max,
    };
    let is_direct = is_direct(&setup.log_dir, seat.shard).await;
    setup.metrics.set_gauge(Gauge::DirectIo, is_direct.into());
    let shard = Shard::start_sharing(setup, seat.budgets, seat.partitions);
    for mut inbox in mesh.inboxes {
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
    executor::spawn_local(serve_peers(shard.clone(), seat.peer_streams)).detach();
    let mut from_outside = seat.from_outside;
    while let Some(message) = from_outside
        .recv()
        .await
        .filter(|it| !matches!(it, Message::Start))
    {
        shard.receive(message);
    }

    let server = Server::new(
        shard.clone(),
        seat.connection_descriptors,
        seat.connection_rules,
    );
    let fetch_sessions = SessionCache::new(
        seat.fetch_session_slots,
        shard.memory().fetch_session_bytes * usize::from(seat.shard_count),
        shard.metrics().clone(),
    );

    for (listener, configured) in seat.listeners.into_iter().zip(&shard.config().listeners) {
        let has_tls = seat.cluster.listener_tls(&configured.name).is_some();
        assert_eq!(
            has_tls,
            configured.protocol.uses_tls(),
            "a TLS listener has its stores"
        );
        let context = ApiContext {
            is_tailing: Rc::default(),
            fetch_session: fetch_sessions.connection(),
            gate: GateState::new(&shard.config().authorizer),
            throttle: Rc::new(Throttle::new(seat.quota_budgets.clone())),
            shard: shard.clone(),
            controller: controller.clone(),
            cluster: seat.cluster.clone(),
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
    // What was answered last still has to reach its clients.
    server.drain(Duration::from_millis(DRAIN_MS)).await;
    // Nobody waits for it if the broker's handle is gone.
    seat.ended.send(());
}

async fn serve_peers(shard: Rc<Shard>, mut streams: ForeignReceiver<ShardStream>) {
    while let Some(stream) = streams.recv().await {
        shard.serve_peer(stream);
    }
}

/// Whether O_DIRECT is really on where the segments will be: a file that is made and removed tells.
async fn is_direct(log_dir: &LogDir, shard: ShardId) -> bool {
    let path = log_dir.path().join(format!(".direct-{shard}.tmp"));
    let opened = LogFile::open(&path, OpenMode::Create).await;
    let is_direct = opened.is_ok_and(|file| file.is_direct());
    let removed = blocking::run(move || fs::remove_file(path)).await;
    is_direct && removed.is_ok()
}
