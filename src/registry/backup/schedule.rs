//! The broker thread that decides when to back up `_schemas` to the remote store. It runs even if the node has no schema registry.
//!
//! A "commit" here is tiered storage's commit of segments to a remote log, which first waits for the backup to be current.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::upload::{Upload, Uploader, check_standing};
use super::{BackupError, topic_reader};
use crate::log::topic::{Link, TOPIC, epoch_in, partition_in};
use crate::metrics::{BackupMetrics, Metrics};
use crate::rest::{RegistryError, RegistryServer};
use corelog_base::config::BrokerConfig;
use corelog_base::model::{LeaderEpoch, Offset, TopicId};
use corelog_controller::ClusterWatch;
use corelog_metadata::MetadataImage;
use corelog_tiering::{SchemaWaiter, Store, StoreError};

/// The most segment commits that can be queued to wait for the backup. A further one fails, and is retried.
const WAITERS_MAX: usize = 16_384;

/// How often the leader of `_schemas` checks for records to back up.
const LEADER_INTERVAL: Duration = Duration::from_millis(200);

/// How often the other brokers with a registry check too, in case the leader cannot upload. Also the pause after a failure.
const STANDBY_INTERVAL: Duration = Duration::from_secs(2);

/// How long segment commits wait while `_schemas` is unreadable, before they continue without the backup. This outlasts a failover. Waiting
/// forever would fill the disks.
const UNREADABLE_WAIT_MAX: Duration = Duration::from_secs(10);

/// While `_schemas` is unreadable and no segment commit waits, the pause between attempts doubles up to this. The backoff is needed because each
/// attempt may log an ACL denial or a failed login.
const UNREADABLE_PAUSE_MAX: Duration = Duration::from_secs(60);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A handle to the backup thread. The thread exits after the handle is dropped, and is not joined.
pub struct SchemaBackup {
    _alive: Arc<()>,
    metrics: BackupMetrics,
}

impl SchemaBackup {
    /// Starts the backup thread, which inherits the caller's CPU affinity. From now on, this node backs up the schemas before it commits segments
    /// to `store`.
    pub fn start(
        config: &BrokerConfig,
        cluster: &ClusterWatch,
        store: &Store,
        registry: Option<&RegistryServer>,
    ) -> Result<Self, RegistryError> {
        let metrics =
            registry.map_or_else(Arc::default, |server| server.registry().metrics.clone());
        let schedule = Schedule {
            link: Link::new(Arc::new(config.clone()), cluster.clone()),
            store: store.clone(),
            has_registry: registry.is_some(),
            metrics: metrics.clone(),
            stored: None,
            attempted_at: Instant::now(),
            repaired_at: None,
            may_delete: false,
            warned_at: None,
            unreadable_since: None,
        };
        let alive = Arc::new(());
        let (handle, (sender, queue)) = (Arc::downgrade(&alive), sync_channel(WAITERS_MAX));
        store
            .schema_barrier()
            .enable(move |waiter| drop(sender.try_send(waiter)));
        let builder = thread::Builder::new().name("schema-backup".to_owned());
        builder
            .spawn(move || schedule.run(&queue, &handle))
            .map_err(RegistryError::Thread)?;
        Ok(Self {
            _alive: alive,
            metrics: BackupMetrics(metrics),
        })
    }

    pub fn metrics(&self) -> BackupMetrics {
        self.metrics.clone()
    }
}

struct Schedule {
    link: Link,
    store: Store,
    has_registry: bool,
    metrics: Arc<Metrics>,
    /// The topic id, leader epoch and end offset of `_schemas` at the last backup. `None` after a failed attempt.
    stored: Option<((TopicId, LeaderEpoch), Offset)>,
    attempted_at: Instant,
    repaired_at: Option<Instant>,
    /// Whether this node was allowed to delete from the remote store at the last `repair_if_due`.
    may_delete: bool,
    warned_at: Option<Instant>,
    unreadable_since: Option<Instant>,
}

/// Whether `_schemas` exists and can belong to a registry, which it cannot if it is tiered or has several partitions.
fn has_schemas(image: &MetadataImage) -> bool {
    (image.topic(TOPIC)).is_some_and(|topic| topic.partition_count() == 1 && !topic.is_tiered())
}

impl Schedule {
    fn run(mut self, queue: &Receiver<SchemaWaiter>, handle: &Weak<()>) {
        // The waiting segment commits: at most one for each partition that this node leads.
        let mut waiters = Vec::new();
        while handle.strong_count() > 0 {
            waiters.extend(queue.recv_timeout(LEADER_INTERVAL));
            waiters.extend(queue.try_iter());
            let Ok(image) = self.link.image() else {
                continue;
            };
            let outcome = self.step(&image, !waiters.is_empty());
            let may_be_failover =
                (self.unreadable_since).is_some_and(|since| since.elapsed() < UNREADABLE_WAIT_MAX);
            if !may_be_failover {
                for waiter in waiters.drain(..) {
                    waiter.send(outcome.clone());
                }
            }
            self.repair_if_due(&image);
        }
    }

    fn leads(&self, image: &MetadataImage) -> bool {
        partition_in(image).and_then(|partition| partition.leader) == Some(self.link.config.node_id)
    }

    fn is_due(&self, image: &MetadataImage, is_awaited: bool) -> bool {
        let has_paused = self.attempted_at.elapsed() >= STANDBY_INTERVAL;
        if let Some(since) = self.unreadable_since {
            let pause = (self.attempted_at - since).min(UNREADABLE_PAUSE_MAX);
            return has_paused && (is_awaited || self.attempted_at.elapsed() >= pause);
        }
        let is_healthy = self.warned_at.is_none();
        let leads = self.leads(image);
        // After a failure, even a broker without a registry tries again, so that its `backup_failing` metric returns to 0.
        let is_standby = self.has_registry || !is_healthy;
        is_awaited || (leads && is_healthy) || (has_paused && is_standby)
    }

    /// Updates the backup if that is due. Only errors of the remote store are returned. If `_schemas` is unreadable, this sets `unreadable_since`.
    fn step(&mut self, image: &MetadataImage, is_awaited: bool) -> Result<(), StoreError> {
        let standing = check_standing(&self.store, image.cluster_id());
        if !has_schemas(image) || standing.is_err() {
            (self.stored, self.unreadable_since) = (None, None);
            self.report(None);
            return if has_schemas(image) { standing } else { Ok(()) };
        }
        if !self.is_due(image, is_awaited) {
            return Ok(());
        }
        let outcome = self.catch_up(image);
        self.attempted_at = Instant::now();
        self.report(outcome.as_ref().err());
        let since = self.unreadable_since.take();
        match outcome {
            Ok(()) => {}
            Err(BackupError::Store(error)) => return Err(error),
            Err(_) => self.unreadable_since = since.or(Some(self.attempted_at)),
        }
        Ok(())
    }

    fn catch_up(&mut self, image: &MetadataImage) -> Result<(), BackupError> {
        let log = epoch_in(image).expect("the topic exists");
        let stored = self.stored.take();
        let end = self.with_upload(image, |upload| {
            let end = topic_reader::end(upload.client)?;
            if stored == Some((log, end)) {
                return Ok(end);
            }
            upload.catch_up()
        })?;
        self.stored = Some((log, end));
        Ok(())
    }

    fn repair_if_due(&mut self, image: &MetadataImage) {
        // Repair at once when the node gains the right to delete, because superseded pages may have accumulated until then.
        let may_delete = self.store.standing().may_delete();
        if may_delete && !self.may_delete {
            self.repaired_at = None;
        }
        self.may_delete = may_delete;
        let interval = self.link.config.remote_log.sweep_interval;
        let is_due = self.repaired_at.is_none_or(|at| at.elapsed() >= interval);
        if is_due && self.stored.is_some() && self.leads(image) {
            let repair = |upload: &mut Upload<'_>| upload.catch_up().and_then(|_| upload.repair());
            if let Err(error) = self.with_upload(image, repair) {
                tracing::warn!(%error, "cannot check the backup of {TOPIC}");
            }
            self.repaired_at = Some(Instant::now());
        }
    }

    fn with_upload<T>(
        &mut self,
        image: &MetadataImage,
        work: impl FnOnce(&mut Upload<'_>) -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        let (topic, _) = epoch_in(image).expect("the topic exists");
        if partition_in(image).is_some_and(|partition| partition.leader.is_none()) {
            return Err(BackupError::Topic("it has no leader".into()));
        }
        let answer = self.link.ask(|client| {
            let mut upload = Upload {
                store: &self.store,
                client,
                cluster: image.cluster_id(),
                topic,
                uploader: Uploader::Broker,
            };
            match work(&mut upload) {
                // Pass Kafka client errors to `Link::ask`, so that it reconnects.
                Err(BackupError::Client(error)) => Err(error),
                outcome => Ok(outcome),
            }
        });
        answer.map_err(|error| BackupError::Topic(error.message))?
    }

    fn report(&mut self, error: Option<&BackupError>) {
        self.metrics
            .is_backup_failing
            .store(error.is_some(), Relaxed);
        match error {
            None => self.warned_at = None,
            Some(_) if (self.warned_at).is_some_and(|at| at.elapsed() < WARNING_INTERVAL) => {}
            Some(error) => {
                self.warned_at = Some(Instant::now());
                tracing::warn!(%error, "cannot back up the schemas to the remote store; retrying");
            }
        }
    }
}
