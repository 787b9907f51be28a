//! Applies cluster metadata updates to a shard: creates and deletes partitions, changes their roles and reconfigures them.
//!
//! A change is already in the metadata log when a shard receives it, so a shard never rejects a change. The shard always adopts the new
//! metadata image. A partition that cannot be opened becomes pending: the shard retries it. After a crash, startup reconciles the directories
//! with the image.
//!
//! Roles, and the image that clients see, change as soon as an update arrives. Only the work on directories and configs is queued.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::call::ReplyTo;
use crate::command::MetadataApplied;
use crate::context::ShardContext;
use crate::continuing_producers::ContinuingProducers;
use crate::groups::host::GroupHost;
use crate::hosted::table::{OpenReason, PartitionTable};
use crate::lifecycle::deleter::ReplicaDeleter;
use crate::lifecycle::hosting::Hosting;
use crate::lifecycle::opening::PartitionToOpen;
use crate::lifecycle::queue::MetadataQueue;
use crate::lifecycle::roles::Roles;
use corelog_base::metrics::{Counter, Gauge};
use corelog_io::executor;
use corelog_metadata::{
    MetadataDelta, MetadataImage, MetadataUpdate, MetadataVersion, PartitionChange, Topic,
    TopicChange,
};

/// The longest pause before the next attempt to open the pending partitions (those that could not be opened). Slow attempts lengthen the pause.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The interval between attempts to open the pending partitions.
const PENDING_PARTITIONS_RETRY_MS: u64 = 1_000;

pub struct MetadataApplier {
    context: Rc<ShardContext>,
    continuing: Rc<ContinuingProducers>,
    table: Rc<PartitionTable>,
    groups: Rc<GroupHost>,
    roles: Rc<Roles>,
    hosting: Rc<Hosting>,
    deleter: Rc<ReplicaDeleter>,
    queue: MetadataQueue<(MetadataUpdate, ReplyTo<MetadataApplied>)>,
    applied: Cell<MetadataVersion>,
    /// Whether the newest metadata image came from `preview`. If so, the next update's delta is not relative to that image, and must be recomputed.
    has_preview: Cell<bool>,
}

impl MetadataApplier {
    pub fn new(
        context: &Rc<ShardContext>,
        continuing: &Rc<ContinuingProducers>,
        table: &Rc<PartitionTable>,
        groups: &Rc<GroupHost>,
        roles: &Rc<Roles>,
        hosting: &Rc<Hosting>,
        deleter: &Rc<ReplicaDeleter>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            continuing: continuing.clone(),
            table: table.clone(),
            groups: groups.clone(),
            roles: roles.clone(),
            hosting: hosting.clone(),
            deleter: deleter.clone(),
            queue: MetadataQueue::default(),
            applied: Cell::default(),
            has_preview: Cell::new(false),
        })
    }

    /// Changes the roles at once, and queues the rest of the update. `report` is answered when this update and all earlier ones are applied.
    pub fn push(&self, update: MetadataUpdate, report: ReplyTo<MetadataApplied>) {
        if self.has_preview.replace(false) {
            let delta = update.image.delta_since(&self.context.newest_image());
            self.change_roles(&update.image, &delta);
        } else {
            self.change_roles(&update.image, &update.delta);
        }
        self.queue.push((update, report));
    }

    /// Applies only the leader and follower roles of a metadata image whose full update has to wait because the update queue is full.
    pub fn preview(&self, image: &Arc<MetadataImage>) {
        self.has_preview.set(true);
        self.change_roles(image, &image.delta_since(&self.context.newest_image()));
    }

    fn change_roles(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        self.context.set_newest_image(image.clone());
        for change in delta
            .topics
            .iter()
            .flat_map(TopicChange::changed_partitions)
        {
            if let Some(partition) = self.table.get(change.id) {
                self.roles.assume(&partition, change.after);
                self.count_isr_changes(change);
            }
        }
    }

    fn count_isr_changes(&self, PartitionChange { before, after, .. }: PartitionChange<'_>) {
        if after.leader == Some(self.context.me()) {
            for (counter, has, lacks) in [
                (Counter::IsrShrinks, before, after),
                (Counter::IsrExpands, after, before),
            ] {
                self.context.metrics().count(
                    counter,
                    has.isr.iter().filter(|it| !lacks.isr.contains(it)).count() as u64,
                );
            }
        }
    }

    /// Applies the queued updates, and retries the pending partitions between them. Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        let (clock, retry_after) = (
            self.context.clock(),
            Duration::from_millis(PENDING_PARTITIONS_RETRY_MS),
        );
        let mut retry_at = clock.monotonic() + retry_after;
        loop {
            let next =
                executor::timeout(retry_at.since(clock.monotonic()), self.queue.next()).await;
            if let Ok((update, report)) = next {
                let applied = self.apply(update).await;
                self.context.router().answer(report, applied);
            }
            if clock.monotonic() >= retry_at {
                let started = clock.monotonic();
                self.hosting.open_pending().await;
                // Pause longer after a slow attempt: an attempt may read a whole log, and metadata updates wait meanwhile.
                let now = clock.monotonic();
                retry_at = now + (4 * now.since(started)).clamp(retry_after, RETRY_PAUSE_MAX);
            }
        }
    }

    /// Applies one metadata update. Completes when each of this shard's partitions is either open as leader or follower, or marked as pending
    /// (to be retried), and the deleted partitions are gone.
    async fn apply(&self, update: MetadataUpdate) -> MetadataApplied {
        let MetadataUpdate {
            version,
            image,
            delta,
        } = update;
        assert_eq!(
            version,
            self.applied.get().next(),
            "metadata updates are applied in order"
        );
        self.deleter.delete_replicas(&delta).await;
        for topic in delta.deleted_topics() {
            self.table.traffic().remove(topic.id);
            self.continuing
                .on_topic_deleted(&topic.name, image.next_producer_id());
        }
        self.take_configs(&image, &delta).await;
        let unopened = self.hosting.open(self.created_by(&image, &delta)).await;
        if let Some(first) = unopened.first() {
            tracing::error!(
                partitions = unopened.len(),
                reason = %first.why,
                "cannot open new partitions; retrying, and returning KAFKA_STORAGE_ERROR for them \
                 meanwhile"
            );
        }
        self.groups.follow(&delta).await;
        self.hosting.open_lost_replicas().await;
        self.applied.set(version);
        self.context
            .metrics()
            .set_gauge(Gauge::MetadataVersion, version.0);
        MetadataApplied { version, unopened }
    }

    async fn take_configs(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        // Wait for log truncations in flight, because a truncation would reopen its partition with the old config.
        let _no_truncation = self.hosting.lock().await;
        if delta.broker_settings_changed {
            self.take_broker_settings(image);
        }
        self.context.set_image(image.clone());
        let reconfigured: Vec<_> = if delta.broker_settings_changed {
            image.topics().collect()
        } else {
            delta
                .topics
                .iter()
                .filter_map(TopicChange::reconfigured)
                .collect()
        };
        for topic in reconfigured {
            self.reconfigure(topic).await;
        }
    }

    fn take_broker_settings(&self, image: &MetadataImage) {
        // The controller has already validated these configs, so this should not fail.
        match image.config_of(&self.context.config()) {
            Ok(config) => {
                self.context.set_config(Arc::new(config));
                for writer in self.hosting.writers() {
                    writer.set_config(self.context.config());
                }
            }
            Err(error) => {
                tracing::error!(%error, "the dynamic broker configs are inconsistent; keeping the previous values")
            }
        }
    }

    /// The new replicas in `delta` that this shard owns. It looks in the update's `image`, because a newer one may lack their topic.
    fn created_by(&self, image: &MetadataImage, delta: &MetadataDelta) -> Vec<PartitionToOpen> {
        let owners = self.context.owners_in(image);
        let created = delta
            .topics
            .iter()
            .flat_map(|it| it.new_replicas(self.context.me()))
            .filter(|(_, id)| owners.owner_of(*id) == self.context.router().me());
        created
            .map(|(topic, id)| {
                PartitionToOpen::new(topic, id, self.context.me(), OpenReason::Creation)
            })
            .collect()
    }

    async fn reconfigure(&self, topic: &Topic) {
        let config = match self.context.config().topic_config(&topic.overrides) {
            Ok(config) => config,
            Err(error) => {
                tracing::error!(topic = %topic.name, %error, "a topic's configs are inconsistent; keeping the previous values");
                return;
            }
        };
        for (id, _) in topic.partitions_from(0) {
            if let Some(partition) = self.table.get(id) {
                self.roles.reconfigure(&partition, config);
            }
            executor::yield_if_needed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_metadata::MetadataRecord;

    #[test]
    fn an_update_waits_for_the_one_before_and_each_is_reported_with_its_version() {
        TestShard::run(async |shard| {
            let old = shard.create("t", &[]).await;
            let lock = old.directory().lock().await;
            let (deleted, created) = (
                shard.delete(&old),
                shard.apply(TestShard::creation("u", &[])),
            );
            shard.pass(5).await;
            assert!(shard.parts.context.image().topic("u").is_none());
            assert_eq!(shard.metrics.gauge(Gauge::MetadataVersion), 1);
            drop(lock);
            assert_eq!((deleted.await.version.0, created.await.version.0), (2, 3));
            assert!(shard.parts.context.image().topic("u").is_some());
        });
    }

    #[test]
    fn a_preview_changes_roles_and_the_update_after_it_changes_them_again() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let (id, image) = (partition.id(), shard.parts.context.newest_image());
            let leaderless = image
                .partition(id)
                .unwrap()
                .changed(|it| it.set_leader(None));
            let records: Vec<_> = MetadataRecord::setting(id, &leaderless).collect();
            let preview = Arc::new(image.apply(&records).unwrap());
            shard.parts.applier.preview(&preview);
            assert!(partition.leader_epoch().is_err());
            shard
                .change_partition(&partition, |it| it.leader_epoch.0 = 2)
                .await;
            assert_eq!(partition.leader_epoch().unwrap().0, 2);
        });
    }

    #[test]
    fn a_brokers_setting_reaches_the_topics_that_do_not_override_it() {
        TestShard::run(async |shard| {
            let (plain, own) = (
                shard.create("plain", &[]).await,
                shard.create("own", &[("retention.ms", "7")]).await,
            );
            let settings = vec![("log.retention.ms".into(), "5".into())];
            shard
                .apply(MetadataRecord::BrokerSettingsReplaced {
                    node_id: None,
                    settings,
                })
                .await;
            assert_eq!(
                [plain, own].map(|it| it.config().retention_ms),
                [Some(5), Some(7)]
            );
        });
    }
}
