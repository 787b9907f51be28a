//! The periodic check of a shard's tiered partitions, and their metrics.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::tiering::deletions::TopicDeletions;
use crate::tiering::identity;
use crate::tiering::led_log::LedLog;
use crate::tiering::local_retention::LocalRetention;
use crate::tiering::manifests::run_repairs;
use crate::tiering::store_access::StoreAccess;
use crate::tiering::sweep::sweep;
use crate::tiering::uploader::Uploader;
use crate::upkeep::eviction::Evictor;
use crate::upkeep::retention::Retention;
use corelog_base::metrics::{Gauge, TieredSample};
use corelog_base::model::TopicPartition;
use corelog_io::executor;

pub struct Tiering {
    access: Rc<StoreAccess>,
    table: Rc<PartitionTable>,
    retention: Rc<Retention>,
    local_retention: Rc<LocalRetention>,
    /// The uploaders of the tiered partitions that this shard leads.
    uploaders: RefCell<BTreeMap<TopicPartition, Rc<Uploader>>>,
}

impl Tiering {
    /// `None` if the broker has no store.
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        retention: &Rc<Retention>,
        evictor: &Rc<Evictor>,
    ) -> Option<Rc<Self>> {
        let access = StoreAccess::new(context, context.store()?.clone());
        Some(Rc::new(Self {
            table: table.clone(),
            retention: retention.clone(),
            local_retention: LocalRetention::new(&access, evictor),
            access,
            uploaders: RefCell::default(),
        }))
    }

    /// Runs the periodic tiering work until the shard stops. Stopping never waits for the remote store.
    pub async fn run(self: Rc<Self>) {
        let context = &self.access.context;
        let _sweeps = executor::spawn_background(self.clone().run_sweeps());
        let _repairs = executor::spawn_background(run_repairs(self.access.clone()));
        let deletions = context
            .is_first()
            .then(|| TopicDeletions::new(&self.access));
        let _identity = context
            .is_first()
            .then(|| executor::spawn_local(identity::run(self.access.clone())));
        loop {
            executor::sleep(self.access.config().task_interval).await;
            if context.is_stopping() {
                return;
            }
            self.access.observe_appends();
            self.check_partitions().await;
            deletions.iter().for_each(TopicDeletions::follow_metadata);
        }
    }

    async fn check_partitions(&self) {
        let mut uploaders = BTreeMap::new();
        let (mut remote_bytes, mut lag_bytes, mut stall_max) = (0, 0, Duration::ZERO);
        let mut tiered = self.table.all();
        tiered.retain(|partition| partition.config().tiering.is_enabled);
        for partition in tiered {
            executor::yield_if_needed().await;
            self.retention.expire(&partition);
            self.local_retention.start_due_work(&partition);
            if let Some(uploader) = self.uploader_of(&partition) {
                let (lag, stall) = uploader.start_due_work();
                partition.uploads().set_wait(stall);
                remote_bytes += uploader
                    .log()
                    .pointer()
                    .map_or(0, |pointer| pointer.size_bytes);
                (lag_bytes, stall_max) = (lag_bytes + lag, stall_max.max(stall));
                uploaders.insert(partition.id(), uploader);
            } else {
                partition.uploads().set_wait(Duration::ZERO);
            }
        }
        self.uploaders.replace(uploaders);
        let metrics = self.access.context.metrics();
        metrics.set_gauge(Gauge::RemoteBytes, remote_bytes);
        metrics.set_gauge(Gauge::RemoteUploadLagBytes, lag_bytes);
        metrics.set_gauge(Gauge::RemoteUploadStallSeconds, stall_max.as_secs());
    }

    fn uploader_of(&self, partition: &Rc<HostedPartition>) -> Option<Rc<Uploader>> {
        let epoch = LedLog::epoch_of(partition)?;
        let current = self.uploaders.borrow().get(&partition.id()).cloned();
        Some(
            current
                .filter(|uploader| uploader.log().is_led())
                .unwrap_or_else(|| {
                    let log = LedLog::new(&self.access.context, partition.clone(), epoch);
                    Uploader::new(&self.access, &self.retention, log)
                }),
        )
    }

    /// Runs the due sweeps for unreferenced remote objects, one partition at a time.
    async fn run_sweeps(self: Rc<Self>) {
        loop {
            executor::sleep(self.access.config().task_interval).await;
            let now = self.access.context.clock().monotonic();
            for log in self.led_logs() {
                if log.is_sweep_due(now)
                    && log.is_led()
                    && self.access.store.standing().may_delete()
                {
                    sweep(&self.access, &log).await;
                }
            }
        }
    }

    fn led_logs(&self) -> Vec<Rc<LedLog>> {
        let uploaders = self.uploaders.borrow();
        uploaders
            .values()
            .map(|uploader| uploader.log().clone())
            .collect()
    }

    pub async fn sample(&self) -> Vec<TieredSample> {
        let mut samples = Vec::new();
        for log in self.led_logs() {
            if log.is_led() {
                let pointer = log.pointer();
                samples.push(TieredSample {
                    topic: log.partition.id().topic,
                    remote_bytes: pointer.map_or(0, |pointer| pointer.size_bytes),
                    remote_segment_count: pointer.map_or(0, |pointer| pointer.segment_count),
                    upload_lag_bytes: log.backlog(0).size_bytes,
                });
            }
            executor::yield_if_needed().await;
        }
        samples
    }
}
