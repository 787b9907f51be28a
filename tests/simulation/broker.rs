//! The node under test: started, stopped and killed again and again.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use corelog::admin::Readiness;
use corelog::broker::node::{Node, NodeListener, NodeParts};
use corelog::broker::{Progress, StartError};
use corelog::config::{BrokerConfig, HostPort};
use corelog::controller::ControllerCommand;
use corelog::io::dir;
use corelog::io::executor::Core;
use corelog::io::simulation::{NodeId, Outcome, World};
use corelog::metrics::{Counter, Gauge, MetricsRegistry};
use corelog::model::{PartitionIndex, TopicId, TopicPartition};
use corelog::shard::memory_share::MemoryShare;
use corelog::storage::recovery::recover::Recovered;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::ledger::Place;

pub const PORT: u16 = 9092;
const DATA: &str = "/data";

/// Of each shard.
const MEMORY: MemoryShare = MemoryShare {
    read_blocks_bytes: 4 << 20,
    free_chunks_bytes: 1 << 20,
    free_buffers_bytes: 1 << 20,
    request_bytes: 8 << 20,
    reply_bytes: 8 << 20,
    group_bytes: 4 << 20,
    inflate_window_bytes: 2 << 20,
    cleaner_key_bytes: 1 << 20,
};

const TAIL_CACHE_BYTES: usize = 2 << 20;

/// How a broker is set up, in one of its lives.
#[derive(Clone, Debug)]
pub struct Setup {
    pub settings: Vec<(String, String)>,
    pub shard_count: usize,
}

/// The broker of a node.
pub struct Broker {
    node: NodeId,
    running: Option<Node>,
    metrics: MetricsRegistry,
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
    /// Killed before it served.
    Died,
    Refused(StartError),
}

impl Broker {
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            running: None,
            metrics: MetricsRegistry::new(0),
        }
    }

    /// Which part of the memory is taken beyond its budget.
    pub fn memory_excess(&self) -> Option<String> {
        let shards = self.metrics.shards();
        let each = [
            (Gauge::RequestBytesInFlight, MEMORY.request_bytes),
            (Gauge::ReplyBytesInFlight, MEMORY.reply_bytes),
            (Gauge::TailCacheBytes, TAIL_CACHE_BYTES),
            (Gauge::GroupBytes, MEMORY.group_bytes),
        ];
        for (gauge, budget_bytes) in each {
            let most = shards.iter().map(|it| it.gauge(gauge)).max().unwrap_or(0);
            if most > budget_bytes as u64 {
                return Some(format!("{gauge:?} is {most} of {budget_bytes}"));
            }
        }
        None
    }

    /// In its last life.
    pub fn truncation_count(&self) -> u64 {
        self.metrics
            .shards()
            .iter()
            .map(|it| it.counter(Counter::LogTruncations))
            .sum()
    }

    /// Asks its controller for a new leader epoch; whether there is one does not matter to any client.
    pub fn elect_leader(&self, place: Place) {
        let partition = TopicPartition {
            topic: TopicId(place.topic),
            partition: PartitionIndex(place.partition),
        };
        if let Some(node) = &self.running {
            drop(node.controller().try_send(ControllerCommand::ElectLeader {
                partition,
                reply: Box::new(drop),
            }));
        }
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.node.address(), PORT)
    }

    /// Begins a process. Whatever was left of an earlier one is gone.
    pub fn start(&mut self, world: &World, setup: &Setup) -> Started {
        self.running = None;
        world.begin_life(self.node);
        let address = self.address();
        let parts = parts(setup, address);
        self.metrics = parts.metrics.clone();
        let started = world.run_on(self.node, || {
            dir::create_dir_all(Path::new(DATA))?;
            Node::start(parts, &NoProgress)
        });
        match started {
            None => Started::Died,
            Some(Err(refused)) => {
                world.kill(self.node);
                Started::Refused(refused)
            }
            Some(Ok(node)) => {
                if world.run_on(self.node, || node.serve()).is_none() {
                    return Started::Died;
                }
                self.running = Some(node);
                Started::Serves
            }
        }
    }

    /// Stops it as a signal does, and ends its process. False if it died meanwhile, or could not write everything.
    pub fn stop(&mut self, world: &World) -> bool {
        let Some(node) = self.running.take() else {
            return false;
        };
        let Some(stopped) = world.run_on(self.node, || node.stop()) else {
            return false;
        };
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
    let settings = [("log.dirs", DATA), ("node.id", "1")];
    let own = setup
        .settings
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let config = BrokerConfig::from_file_settings(settings.into_iter().chain(own).collect());
    let config = config.expect("settings that are right");
    let shard_count = u16::try_from(setup.shard_count).expect("a few");
    NodeParts {
        config,
        shard_cores: vec![Core::Unpinned; setup.shard_count],
        controller_core: Core::Unpinned,
        listeners: vec![NodeListener {
            address,
            advertised: HostPort {
                host: address.ip().to_string(),
                port: address.port(),
            },
        }],
        memory: MEMORY,
        tail_cache_bytes: TAIL_CACHE_BYTES,
        connections_max: 100,
        open_segments_per_shard: 24,
        metrics: MetricsRegistry::new(shard_count),
        readiness: Arc::new(Readiness::default()),
    }
}

/// Small ones, so that things happen.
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
    // For the offsets topic; the others have their own.
    if rng.random_bool(0.5) {
        settings.push(("log.roll.ms", "3000".to_owned()));
    }
    // Else the broker refuses batches before the disk does.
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
