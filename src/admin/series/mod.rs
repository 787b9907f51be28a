//! The per-topic and per-consumer-group Prometheus series on `/metrics`.
//!
//! Owns: which topics and groups are exported, the computation of lag, and the cache between scrapes.
//! Must never know: how a shard stores its partitions and groups. It reads only samples and the metadata image.
//! Runs on: the admin thread, and only during a scrape. Requests to other brokers run on short-lived threads.
//! After a crash: nothing survives. The counters restart at 0.

mod families;
mod group_activity;
mod groups;
mod leaders;
mod log_bounds;
#[cfg(test)]
mod tests;
mod timestamps;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::viewer::Viewer;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{MetricsRegistry, ShardSample};
use corelog_controller::ClusterWatch;
use families::{Families, VisibleFamilies};
use group_activity::GroupActivity;
use groups::GroupSelection;
use leaders::Leaders;
use timestamps::Timestamps;
use topics::TopicSeries;

/// Scrapes within this time share one collection, which bounds the work that scrapers can cause on shards and other brokers.
const CACHE_TIME: Duration = Duration::from_secs(2);

/// How long a collection waits for the shards' samples. A shard that misses this contributes its previous topic values, and no groups.
const SHARDS_TIMEOUT: Duration = Duration::from_millis(300);

/// A group's lag is omitted if a leader has not reported its offsets this long after a collection
/// has started.
const OFFSETS_TIMEOUT: Duration = Duration::from_millis(900);

/// How long a collection then waits for the timestamps of unread batches. Later ones serve the next.
const TIMESTAMPS_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Series {
    collection: Arc<Mutex<Collection>>,
    families: Families,
}

struct Collection {
    metrics: MetricsRegistry,
    cluster: ClusterWatch,
    static_config: BrokerConfig,
    leaders: Leaders,
    timestamps: Timestamps,
    activity: GroupActivity,
    /// The latest sample of each shard, so that a late shard does not make a counter go backwards.
    samples: Vec<Arc<ShardSample>>,
    finished_at: Option<Instant>,
}

impl Series {
    pub(super) fn new(
        metrics: &MetricsRegistry,
        cluster: &ClusterWatch,
        static_config: &BrokerConfig,
    ) -> Self {
        let collection = Collection {
            metrics: metrics.clone(),
            cluster: cluster.clone(),
            static_config: static_config.clone(),
            leaders: Leaders::new(static_config),
            timestamps: Timestamps::new(static_config),
            activity: GroupActivity::default(),
            samples: metrics.shards().iter().map(|_| Arc::default()).collect(),
            finished_at: None,
        };
        Self {
            collection: Arc::new(Mutex::new(collection)),
            families: Families::default(),
        }
    }

    /// The series of the latest `refresh` whose topics and groups `viewer` may describe.
    pub(super) fn visible_to(&self, viewer: &Viewer) -> Box<VisibleFamilies> {
        Box::new(self.families.visible_to(viewer))
    }

    /// Completes when the series are at most `CACHE_TIME` old. Concurrent callers wait for the same collection.
    pub(super) async fn refresh(&self) {
        let mut collection = self.collection.clone().lock_owned().await;
        if collection
            .finished_at
            .is_some_and(|at| at.elapsed() < CACHE_TIME)
        {
            return;
        }
        let families = self.families.clone();
        // Collect in a separate task, so that it finishes and fills the cache even if the scraper disconnects.
        let task = tokio::spawn(async move { collection.collect(&families).await });
        if let Err(error) = task.await {
            tracing::error!(%error, "cannot collect the metrics by topic and group");
        }
    }
}

impl Collection {
    async fn collect(&mut self, families: &Families) {
        let started = Instant::now();
        let Some(view) = self.cluster.view() else {
            return;
        };
        let image = &view.image;
        let series_max = image
            .config_of(&self.static_config)
            .map_or(self.static_config.metrics_series_max, |config| {
                config.metrics_series_max
            });
        let current = self.sample_shards(started + SHARDS_TIMEOUT).await;
        let is_controller = view.leader == Some(view.node);
        let topics = TopicSeries::new(image, &self.samples, is_controller, series_max);
        self.activity.observe(&self.samples);
        let groups = GroupSelection::new(image, &current, &self.activity, series_max);
        let mut logs = log_bounds::local(&current);
        let wanted = groups.partitions().filter(|id| !logs.contains_key(id));
        let (wanted, deadline) = (wanted.collect(), started + OFFSETS_TIMEOUT);
        let remote = log_bounds::remote(&mut self.leaders, image, view.node, wanted, deadline);
        logs.extend(remote.await);
        let wanted = self.timestamps.keep_only(groups.positions(&logs));
        let deadline = Instant::now() + TIMESTAMPS_TIMEOUT;
        self.timestamps.fetch(image, wanted, deadline).await;
        families.set(topics, groups.into_series(&logs, &self.timestamps));
        self.finished_at = Some(Instant::now());
    }

    /// Asks each shard for a sample of its topic and group metrics. Returns the samples that arrive before the deadline.
    async fn sample_shards(&mut self, deadline: Instant) -> Vec<Arc<ShardSample>> {
        let mut pending = Vec::new();
        for shard in self.metrics.shards() {
            let (sender, receiver) = oneshot::channel();
            // Ignore a failed send: it means that the deadline has passed and the receiver is gone.
            shard.request_sample(move |sample| drop(sender.send(sample)));
            pending.push(receiver);
        }
        let mut current = Vec::new();
        for (latest, receiver) in self.samples.iter_mut().zip(pending) {
            if let Ok(Ok(sample)) = timeout_at(deadline, receiver).await {
                latest.clone_from(&sample);
                current.push(sample);
            }
        }
        current
    }
}
