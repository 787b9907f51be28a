//! The node under test: started, stopped and killed again and again.

use std::error::Error;
use std::mem;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use corelog_admin::Readiness;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{Counter, Gauge, MetricsRegistry};
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};
use corelog_broker::node::{JoiningNode, Node, NodeEvents, NodeParts};
use corelog_broker::{Progress, StopError};
use corelog_controller::{ClusterView, ClusterWatch, ControllerCommand, Election};
use corelog_io::answer::Answer;
use corelog_io::dir;
use corelog_io::executor::Core;
use corelog_io::reached::Reached;
use corelog_io::simulation::{NodeId, Outcome, World};
use corelog_metadata::health::NodeFault;
use corelog_shard::memory_share::MemoryShare;
use corelog_storage::cache::CacheBudget;
use corelog_storage::recovery::recover::Recovered;
use corelog_tiering::SimulatedStore;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::counts::Counts;
use crate::ledger::Place;
use crate::memory_pressure::MemoryPressure;
use crate::shard_counts::ShardCounts;
use crate::topic_traffic::TrafficWatch;

pub const PORT: u16 = 9092;
pub const PEER_PORT: u16 = 9093;
pub const DATA: &str = "/data";

/// The chunks of the last append below the limit: a replicated run of 1 MiB, and a partly filled chunk at each end.
const APPEND_BYTES_MAX: usize = 2 << 20;

/// The memory budget of each shard.
const MEMORY: MemoryShare = MemoryShare {
    write_back_bytes: 1 << 20,
    read_blocks_bytes: 4 << 20,
    free_chunks_bytes: 1 << 20,
    free_buffers_bytes: 1 << 20,
    request_bytes: 8 << 20,
    copy_bytes: 1 << 20,
    reply_bytes: 8 << 20,
    fetch_session_bytes: 1 << 20,
    group_bytes: 4 << 20,
    decompression_window_bytes: 2 << 20,
    cleaner_key_bytes: 1 << 20,
};

/// The release that a node plays. It always runs the current code, but with that release's levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// 0.4.0, whose metadata needs the migration.
    Early,
    /// 0.5.0, which can share a cluster with the current release.
    Previous,
    Current,
}

/// The configuration of one incarnation of a broker.
#[derive(Clone, Debug)]
pub struct Setup {
    settings: Vec<(String, String)>,
    shard_count: usize,
    write_back_bytes: usize,
    /// With a small cache, reads combine bytes from the segment with bytes that are not written yet.
    tail_cache_bytes: usize,
    pub release: Release,
}

impl Setup {
    /// With the least write-back memory, appends wait for memory and reads copy their records.
    fn request_bytes(&self) -> usize {
        if self.write_back_bytes <= 64 << 10 {
            128 << 10
        } else {
            MEMORY.request_bytes
        }
    }

    /// Draws the number of shards and the limits of the journal and the cache. Small rings wrap and fill; 0 bytes is a broker without a journal.
    pub fn draw(settings: &[(String, String)], shard_count_max: usize, rng: &mut StdRng) -> Self {
        let mut one_of = |values: &[usize]| values[rng.random_range(0..values.len())];
        let ring_bytes = one_of(&[
            0,
            256 << 10,
            256 << 10,
            256 << 10,
            300 << 10,
            1 << 20,
            1 << 20,
        ]);
        let bypass_bytes = one_of(&[8 << 10, 8 << 10, 32 << 10, 1 << 20]);
        let ack_buffer_bytes = one_of(&[0, 0, 256 << 10, 256 << 10, 300 << 10, 1 << 20]);
        let write_back_bytes = one_of(&[64 << 10, 256 << 10, MEMORY.write_back_bytes]);
        let tail_cache_bytes = one_of(&[32 << 10, 256 << 10, 2 << 20, 2 << 20]);
        let background_rate = if bypass_bytes == 8 << 10 {
            1 << 20
        } else {
            1 << 30
        };
        let syncfs_partition_count = if tail_cache_bytes == 256 << 10 {
            1
        } else {
            256
        };
        let journal = [
            ("log.ack.buffer.bytes", ack_buffer_bytes),
            ("log.journal.bytes", ring_bytes),
            ("log.journal.bypass.bytes", bypass_bytes),
            ("log.journal.syncfs.partitions", syncfs_partition_count),
            ("log.cleaner.io.busy.bytes.per.second", background_rate),
            ("log.delete.bytes.per.second", background_rate),
            (
                "replica.catchup.busy.bytes.per.second",
                background_rate.max(10_000_000),
            ),
        ];
        let journal = journal.map(|(name, bytes)| (name.to_owned(), bytes.to_string()));
        Self {
            settings: [&journal, settings].concat(),
            shard_count: rng.random_range(1..=shard_count_max),
            write_back_bytes,
            tail_cache_bytes,
            release: Release::Current,
        }
    }

    /// Replaces the few shards of `draw` if this start has many.
    pub fn with_shards(mut self, counts: &mut ShardCounts) -> Self {
        self.shard_count = counts.draw().unwrap_or(self.shard_count);
        self
    }

    /// All batches go through one ack buffer, and no memory limit writes them early.
    pub fn with_one_small_ack_buffer(mut self) -> Self {
        for (name, value) in &mut self.settings {
            match name.as_str() {
                "log.ack.buffer.bytes" => *value = (256 << 10).to_string(),
                "log.journal.bytes" | "log.journal.bypass.bytes" => *value = (1 << 20).to_string(),
                _ => {}
            }
        }
        Self {
            shard_count: 1,
            write_back_bytes: MEMORY.write_back_bytes,
            tail_cache_bytes: 2 << 20,
            ..self
        }
    }
}

/// The broker of a node.
pub struct Broker {
    /// The remote store that later incarnations use.
    pub store: Option<SimulatedStore>,
    /// Whether a log directory was offline at its last start.
    pub lacks_directory: bool,
    node: NodeId,
    stage: Stage,
    metrics: MetricsRegistry,
    cluster: ClusterWatch,
    tail_cache_bytes: usize,
    unwritten_bytes_max: usize,
    pressure: Option<MemoryPressure>,
    traffic: TrafficWatch,
}

enum Stage {
    Off,
    Joining(Box<JoiningNode>),
    Opened(Node, NodeEvents),
    Serving(Node, Answer<Result<(), StopError>>),
    Stopping(Node, Answer<Result<(), StopError>>),
}

struct NoProgress;

impl Progress for NoProgress {
    fn partition_done(&self, _: usize, _: usize, _: Option<&Recovered>) {}

    fn all_done(&self, _: usize) {}
}

/// How an attempt to start ended.
#[derive(Debug)]
pub enum Started {
    Serves,
    /// The process was killed or has exited.
    Died,
    Refused(String),
}

impl Broker {
    pub fn new(node: NodeId) -> Self {
        Self {
            store: None,
            lacks_directory: false,
            node,
            stage: Stage::Off,
            cluster: ClusterWatch::default(),
            metrics: MetricsRegistry::new(0),
            tail_cache_bytes: 0,
            unwritten_bytes_max: 0,
            pressure: None,
            traffic: TrafficWatch::default(),
        }
    }

    /// Applies the scheduled memory pressure. Returns a violation if some part of the memory exceeds its budget.
    pub fn check_memory(&mut self, now: Duration) -> Option<String> {
        let pressure = self.pressure.as_mut()?;
        pressure
            .apply(now, &self.metrics)
            .or_else(|| self.memory_excess())
    }

    /// Returns a violation if a topic's traffic counters have decreased.
    pub fn check_traffic(&mut self, now: Duration) -> Option<String> {
        self.traffic.check(now, &self.metrics)
    }

    fn memory_excess(&self) -> Option<String> {
        let shards = self.metrics.shards();
        let each = [
            (Gauge::RequestBytesInFlight, MEMORY.request_bytes),
            (Gauge::ReplyBytesInFlight, MEMORY.reply_bytes),
            (Gauge::TailCacheBytes, self.tail_cache_bytes),
            (Gauge::CacheBlockBytes, self.tail_cache_bytes),
            (Gauge::WriteBackBytes, self.unwritten_bytes_max),
        ];
        for (gauge, budget_bytes) in each {
            let most = shards.iter().map(|it| it.gauge(gauge)).max().unwrap_or(0);
            if most > budget_bytes as u64 {
                return Some(format!("{gauge:?} is {most} of {budget_bytes}"));
            }
        }
        let pooled = [Gauge::GroupBytes, Gauge::TransactionBytes];
        let of_shards = shards
            .iter()
            .flat_map(|shard| pooled.map(|gauge| shard.gauge(gauge)));
        let (used_bytes, budget_bytes) =
            (of_shards.sum::<u64>(), shards.len() * MEMORY.group_bytes);
        (used_bytes > budget_bytes as u64)
            .then(|| format!("the coordinators use {used_bytes} of {budget_bytes}"))
    }

    pub fn has_offline_directory(&self) -> bool {
        let shards = self.metrics.shards();
        shards
            .iter()
            .any(|shard| shard.gauge(Gauge::LogDirectoriesOffline) > 0)
    }

    /// The number of log truncations in the latest incarnation.
    pub fn truncation_count(&self) -> u64 {
        self.total(Counter::LogTruncations)
    }

    /// Adds the counters of the latest incarnation to `counts`.
    pub fn add_counts(&self, counts: &mut Counts) {
        counts.truncations += self.truncation_count();
        counts.tiering.uploads += self.total(Counter::RemoteSegmentsUploaded);
        counts.tiering.resets += self.total(Counter::RemoteResets);
        counts.tiering.fetched_bytes += self.total(Counter::RemoteFetchBytes);
        counts.tiering.deletions += self.total(Counter::RemoteObjectsDeleted);
    }

    fn total(&self, counter: Counter) -> u64 {
        let shards = self.metrics.shards().iter();
        shards.map(|shard| shard.counter(counter)).sum()
    }

    /// Asks the controller for a new leader epoch. The result is ignored, because no client depends on it.
    pub fn elect_leader(&self, place: Place) {
        let partition = TopicPartition {
            topic: TopicId(place.topic),
            partition: PartitionIndex(place.partition),
        };
        if let Stage::Serving(node, _) = &self.stage {
            drop(node.controller().try_send(ControllerCommand::ElectLeaders {
                election: Election::Next,
                partitions: vec![partition],
                reply: Box::new(drop),
            }));
        }
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.node.address(), PORT)
    }

    /// The cluster as the latest incarnation saw it.
    pub fn view(&self) -> Option<Arc<ClusterView>> {
        self.cluster.view()
    }

    /// The disk faults of all nodes, as far as the latest incarnation knew them.
    pub fn disk_faults(&self) -> Vec<NodeFault> {
        self.cluster.disk_health().faults()
    }

    pub fn serves(&self) -> bool {
        matches!(self.stage, Stage::Serving(..))
    }

    /// Starts a process, and runs the simulation until the broker serves or has exited.
    pub fn start(&mut self, world: &World, setup: &Setup) -> Started {
        let mut started = self.begin(world, setup);
        world.run_until(Duration::from_secs(120), || {
            started = started.take().or_else(|| self.poll(world));
            started.is_some()
        });
        started.unwrap_or_else(|| Started::Refused("it has not ended after two minutes".to_owned()))
    }

    /// Starts a process without waiting, and drops the state of the previous process. After `None`, `poll` reports the outcome.
    pub fn begin(&mut self, world: &World, setup: &Setup) -> Option<Started> {
        (self.stage, self.lacks_directory) = (Stage::Off, false);
        world.start_process(self.node);
        world.trace_line(format_args!("{setup:?}"));
        self.tail_cache_bytes = setup.tail_cache_bytes;
        self.unwritten_bytes_max =
            setup.write_back_bytes + setup.request_bytes() + APPEND_BYTES_MAX;
        let parts = parts(setup, self.address());
        self.pressure = Some(MemoryPressure::on(parts.cache.clone()));
        self.traffic = TrafficWatch::default();
        (self.metrics, self.cluster) = (parts.metrics.clone(), parts.cluster.clone());
        let store = self.store.clone();
        self.enter(world, || {
            dir::create_dir_all(Path::new(DATA))?;
            let node = JoiningNode::start(parts)?.with_store(store.map(|store| store.connect()));
            Ok(Stage::Joining(Box::new(node)))
        })
    }

    /// Does the pending work of the process's main thread. Returns `Some` once when the broker begins to serve, and once when it has exited.
    pub fn poll(&mut self, world: &World) -> Option<Started> {
        match mem::replace(&mut self.stage, Stage::Off) {
            Stage::Off => None,
            _ if !world.is_alive(self.node) => Some(Started::Died),
            Stage::Joining(node) if node.is_answered() => {
                let offline_before = world.reached_count(Reached::StartedWithOfflineDisk);
                let started = self.enter(world, || {
                    let (node, events) = node.open(&NoProgress)?.serve();
                    Ok(Stage::Opened(node, events))
                });
                self.lacks_directory =
                    world.reached_count(Reached::StartedWithOfflineDisk) > offline_before;
                started
            }
            Stage::Opened(node, events) if events.serving.is_ready() => self.enter(world, || {
                events.serving.wait()??;
                Ok(Stage::Serving(node, events.ended))
            }),
            Stage::Serving(_, ended) if ended.is_ready() => self.enter(world, || {
                ended.wait()??;
                Err("it has stopped unasked".into())
            }),
            Stage::Stopping(_node, ended) if ended.is_ready() => {
                world.kill(self.node);
                Some(Started::Died)
            }
            waiting => {
                self.stage = waiting;
                None
            }
        }
    }

    fn enter(
        &mut self,
        world: &World,
        step: impl FnOnce() -> Result<Stage, Box<dyn Error>>,
    ) -> Option<Started> {
        match world.run_on(self.node, step) {
            None => Some(Started::Died),
            Some(Err(why)) => {
                world.kill(self.node);
                Some(Started::Refused(why.to_string()))
            }
            Some(Ok(stage)) => {
                self.stage = stage;
                self.serves().then_some(Started::Serves)
            }
        }
    }

    /// Starts a clean shutdown as SIGTERM does, if the broker is serving. `poll` later ends the process.
    pub fn begin_stop(&mut self, world: &World) {
        self.stage = match mem::replace(&mut self.stage, Stage::Off) {
            Stage::Serving(node, ended) => {
                world.run_on(self.node, || node.stop());
                Stage::Stopping(node, ended)
            }
            other => other,
        };
    }

    /// Shuts the broker down as SIGTERM does, and waits for its exit. Returns false if it was killed meanwhile or could not write everything.
    pub fn stop(&mut self, world: &World) -> bool {
        let Stage::Serving(node, stopped) = mem::replace(&mut self.stage, Stage::Off) else {
            return false;
        };
        world.run_on(self.node, || node.stop());
        let waited = world.run_until(Duration::from_secs(120), || {
            stopped.is_ready() || !world.is_alive(self.node)
        });
        match waited {
            Outcome::TimedOut => world.fail("a stop has not ended after two minutes".to_owned()),
            Outcome::Done | Outcome::Failed => {}
        }
        if !world.is_alive(self.node) || !stopped.is_ready() {
            return false;
        }
        let outcome = stopped.wait();
        world.kill(self.node);
        matches!(outcome, Ok(Ok(())))
    }
}

fn parts(setup: &Setup, address: SocketAddr) -> NodeParts {
    let peer_listener = SocketAddr::new(address.ip(), PEER_PORT);
    let clients = format!("PLAINTEXT://{address}");
    let settings = [("log.dirs", DATA), ("listeners", &clients)];
    let own = setup
        .settings
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let config = BrokerConfig::from_file_settings(settings.into_iter().chain(own).collect());
    let mut config = config.expect("settings that are right");
    config.cluster.imitated_levels = match setup.release {
        Release::Early => Some(1..=8),
        Release::Previous => Some(1..=9),
        Release::Current => None,
    };
    let shard_count = u16::try_from(setup.shard_count).expect("a few");
    NodeParts {
        config,
        shard_cores: vec![Core::Unpinned; setup.shard_count],
        controller_core: Core::Unpinned,
        listeners: vec![address],
        peer_listener,
        cluster: ClusterWatch::default(),
        memory: MemoryShare {
            write_back_bytes: setup.write_back_bytes,
            request_bytes: setup.request_bytes(),
            ..MEMORY
        },
        cache: CacheBudget::new(setup.tail_cache_bytes, setup.shard_count),
        connections_max: 100,
        connection_limit_name: "the simulation",
        open_segments_per_shard: 24,
        metrics: MetricsRegistry::new(shard_count),
        readiness: Arc::new(Readiness::default()),
    }
}

/// Broker configs with short intervals and small limits, so that background work runs within one seed.
pub fn settings(rng: &mut StdRng) -> Vec<(String, String)> {
    let mut settings = vec![
        ("log.retention.check.interval.ms", "1500".to_owned()),
        ("log.cleaner.backoff.ms", "800".to_owned()),
        ("log.flush.offset.checkpoint.interval.ms", "1200".to_owned()),
        ("offsets.topic.num.partitions", "2".to_owned()),
        ("log.retention.clock.jump.hold.ms", "0".to_owned()),
        ("log.segment.delete.delay.ms", "500".to_owned()),
        ("group.initial.rebalance.delay.ms", "100".to_owned()),
    ];
    // This affects only `__consumer_offsets`, because the other topics set their own config.
    if rng.random_bool(0.5) {
        settings.push(("log.roll.ms", "3000".to_owned()));
    }
    // Disable the disk guard, which would otherwise refuse batches before the disk is full.
    if rng.random_bool(0.5) {
        settings.push(("log.dirs.high.watermark", "1.0".to_owned()));
        settings.push(("log.dirs.reserve.watermark", "1.0".to_owned()));
    }
    if rng.random_bool(0.5) {
        settings.push((
            "metadata.log.max.record.bytes.between.snapshots",
            rng.random_range(100..4_000).to_string(),
        ));
    }
    settings
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}
