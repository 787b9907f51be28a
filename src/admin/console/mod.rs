//! The console: read-only HTML pages about the cluster, each with the same data as JSON under `/api`.
//!
//! Owns: the console's routes, the last hour of this node's metrics, and the cached answers of other brokers.
//! Must never know: partition state inside the shards. It reads metrics and the metadata image, and asks brokers as any Kafka client does.
//! Runs on: the admin thread only to route and to wait. Pages are built on one low-priority thread (`../worker.rs`), and brokers are asked on
//! short-lived low-priority threads (`cached.rs`, `records/`).
//! After a crash: nothing survives. The charts start empty.

mod cached;
mod history;
mod html;
mod pages;
mod query;
mod records;
mod routes;
mod shard_cpu;
mod survey;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Semaphore;
use tokio::time::MissedTickBehavior;

use super::disk_growth::DiskGrowth;
use super::readiness::Readiness;
use super::worker::Worker;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::MetricsRegistry;
use corelog_controller::ClusterWatch;
use history::History;
pub(super) use html::STYLE_PATH;
use records::Records;
pub(super) use routes::{refusal_page, routes};
use survey::Surveys;

/// The state of the local node that the console reads.
pub(super) struct Node {
    pub(super) metrics: MetricsRegistry,
    pub(super) readiness: Arc<Readiness>,
    pub(super) cluster: ClusterWatch,
    /// The static config.
    pub(super) config: BrokerConfig,
    pub(super) growth: Arc<Mutex<DiskGrowth>>,
    /// `None` if this node does not serve the schema registry.
    pub(super) registry: Option<Arc<corelog_registry::Registry>>,
    pub(super) started: Instant,
}

pub(super) struct Console {
    node: Node,
    history: Mutex<History>,
    surveys: Surveys,
    records: Records,
    worker: Worker,
    /// Limits concurrent console requests, each of which holds its connection while it waits for other brokers or for the worker thread.
    /// Half of the listener's connections stay free for `/healthz`, `/readyz` and `/metrics`.
    requests: Semaphore,
}

impl Console {
    pub(super) fn start(node: Node, connections_max: usize) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            history: Mutex::default(),
            surveys: Surveys::new(&node.config),
            records: Records::new(&node.config, node.registry.clone()),
            worker: Worker::start("console")?,
            requests: Semaphore::new(connections_max.div_ceil(2)),
            node,
        }))
    }

    /// Samples the metrics for the console's charts every `history::INTERVAL`. Never returns.
    pub(super) async fn record_history(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(history::INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let cpu_seconds = shard_cpu::seconds(self.node.metrics.shards().len());
            let uptime = self.node.started.elapsed();
            lock(&self.history).sample(uptime, &self.node.metrics, &cpu_seconds);
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
