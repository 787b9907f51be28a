//! Adds partitions to the shard's partition table, and closes them when they leave it.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;

use crate::command::UnopenedPartition;
use crate::context::ShardContext;
use crate::hosted::partition::damaged_segments::RepairState;
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::replies::Replies;
use crate::hosted::table::{OpenReason, PartitionTable};
use crate::hosted::write_events::PartitionEvents;
use crate::lifecycle::closed::Closed;
use crate::lifecycle::created_replicas::ShardList;
use crate::lifecycle::long_recoveries::LongRecoveries;
use crate::lifecycle::missing;
use crate::lifecycle::open_batch::{Opened, open_all};
use crate::lifecycle::opening::{
    OpenError, PartitionToOpen, RecoveredPartition, log_lost_replicas, under_config,
};
use crate::lifecycle::ring_listing::RingListing;
use crate::lifecycle::roles::Roles;
use crate::partition_error::PartitionError;
use crate::upkeep::strays::{Strays, log_stray_directories};
use corelog_base::model::TopicPartition;
use corelog_io::fifo_lock::{FifoLock, FifoLockGuard};
use corelog_io::{blocking, executor};
use corelog_metadata::Loss;
use corelog_storage::segment::segment_key::LogId;
use corelog_writer::{PartitionSetup, Writer};

pub struct Hosting {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    writers: Vec<Rc<Writer>>,
    /// One for each log directory, like `writers`.
    listings: Vec<Rc<RingListing>>,
    replies: Rc<Replies>,
    roles: Rc<Roles>,
    strays: Rc<Strays>,
    next_log_id: Cell<u64>,
    lock: FifoLock,
    long_recoveries: LongRecoveries,
}

impl Hosting {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        writers: &[Rc<Writer>],
        listings: Vec<Rc<RingListing>>,
        replies: &Rc<Replies>,
        roles: &Rc<Roles>,
        strays: &Rc<Strays>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            writers: writers.to_vec(),
            listings,
            replies: replies.clone(),
            roles: roles.clone(),
            strays: strays.clone(),
            next_log_id: Cell::new(0),
            lock: FifoLock::default(),
            long_recoveries: LongRecoveries::default(),
        })
    }

    pub fn writers(&self) -> &[Rc<Writer>] {
        &self.writers
    }

    pub fn listings(&self) -> &[Rc<RingListing>] {
        &self.listings
    }

    pub fn long_recoveries(&self) -> &LongRecoveries {
        &self.long_recoveries
    }

    /// Takes the hosting lock. Log truncations and the last step of a move between log directories hold it, so that their partitions are not
    /// deleted, reconfigured or opened by another task meanwhile. Other holders must not wait for the disk: a failover may need the next truncation.
    pub async fn lock(&self) -> FifoLockGuard {
        self.lock.take().await.expect("this lock is never closed")
    }

    /// Adds a recovered partition to the shard's partition table, in the role that the metadata gives it.
    pub fn host(
        &self,
        mut found: RecoveredPartition,
        open_reason: OpenReason,
        closed: Option<&HostedPartition>,
    ) {
        let unreadable = Vec::from_iter(
            found
                .recovered()
                .damaged
                .iter()
                .map(|segment| segment.offset),
        );
        let missing_from = found
            .damaged_from()
            .filter(|from| !unreadable.contains(from));
        let known_damage = std::mem::take(&mut found.known_damage);
        let (setup, replica) = found.into_replica(self.new_log_id(), closed, &self.context);
        let partition = self.start_writer(setup, replica);
        if closed.is_some() {
            partition.sealed_files().request_table();
        }
        if let Some(from) = missing_from {
            partition.report_damage(from, &self.context);
        }
        for offset in known_damage {
            partition.set_repair_state(offset, Some(RepairState::Repairing));
            self.context.repairs().enqueue(partition.id());
        }
        for offset in unreadable {
            partition.report_unreadable(offset, &self.context);
        }
        if let OpenReason::Truncation {
            damage: Some(damage),
            ..
        } = open_reason
        {
            partition.health().on_damage(damage);
        }
        self.serve(partition);
    }

    pub(super) fn new_log_id(&self) -> LogId {
        LogId(self.next_log_id.replace(self.next_log_id.get() + 1))
    }

    pub(super) fn start_writer(
        &self,
        setup: PartitionSetup,
        replica: HostedReplica,
    ) -> Rc<HostedPartition> {
        let traffic = self.table.traffic().of(setup.id.topic);
        let index = self.context.log_dirs().index_of(setup.id);
        let index = index.expect("an opened replica has a log directory");
        let writer = &self.writers[index.position()];
        self.listings[index.position()].on_opened();
        assert!(
            replica
                .log()
                .directory()
                .starts_with(writer.log_dir().path()),
            "a replica is opened in its own log directory"
        );
        let events = |partition| PartitionEvents {
            partition,
            replies: self.replies.clone(),
        };
        let partition = HostedPartition::open(setup, replica, traffic, (index, writer), events);
        let files = partition.sealed_files();
        files.set_table_point(partition.writer().status().recovery_point);
        partition
    }

    pub(super) fn serve(&self, partition: Rc<HostedPartition>) {
        self.roles.follow_image(&partition);
        self.table.insert(partition);
    }

    /// Opens and hosts the partitions. A partition that cannot be opened becomes pending, and is returned with the reason.
    pub async fn open(&self, wanted: Vec<PartitionToOpen>) -> Vec<UnopenedPartition> {
        if wanted.is_empty() {
            return Vec::new();
        }
        let opened = self.recover(wanted).await;
        self.host_all(opened, None).await
    }

    async fn recover(&self, wanted: Vec<PartitionToOpen>) -> Opened {
        let (config, image) = (self.context.config(), self.context.image());
        let newest_image = self.context.newest_image();
        let log_dirs = self.context.log_dirs().clone();
        let is_new = |wanted: &&PartitionToOpen| matches!(wanted.open_reason, OpenReason::Creation);
        log_dirs.mark_uncreated(wanted.iter().filter(is_new).map(|new| new.partition));
        log_dirs.place(
            &Vec::from_iter(wanted.iter().map(PartitionToOpen::placing)),
            &config,
        );
        if !wanted
            .iter()
            .all(|wanted| log_dirs.is_saved(wanted.partition))
            && let Err(error) = log_dirs.save().await
        {
            tracing::warn!(%error, "cannot store the locations of new replicas");
        }
        let wanted = wanted.into_iter().map(|it| {
            let it = under_config(it.with_remote_log(&newest_image), &config);
            // Take the topic config from the last fully applied metadata image and not from the newest, because later updates are diffs against
            // the applied one. A config value that existed only in a newer image would never be reverted.
            let applied = image.topic_by_id(it.partition.topic).unwrap_or(&it.topic);
            let topic_config = config.topic_config(&applied.overrides);
            (it, topic_config.map_err(OpenError::from))
        });
        let wanted: Vec<_> = wanted.collect();
        let now_ns = self.context.clock().monotonic().as_ns();
        let (node, shard) = (self.context.me(), self.context.router().me());
        let owners = self.context.owners_in(&image);
        let opened = blocking::run(move || {
            // Build the `created-replicas` list here and not on the shard's thread, because it has every topic of the cluster.
            let created = wanted
                .iter()
                .any(|(wanted, _)| log_dirs.is_uncreated(wanted.partition))
                .then(|| ShardList::of(&image, node, &owners, shard));
            open_all(wanted, created, &log_dirs, now_ns)
        });
        opened.await
    }

    async fn host_all(
        &self,
        opened: Opened,
        closed: Option<&HostedPartition>,
    ) -> Vec<UnopenedPartition> {
        let Opened {
            hosted,
            lost,
            failed,
            postponed,
            displaced,
        } = opened;
        self.remove_displaced(displaced);
        for (it, found) in hosted {
            self.host(found, it.open_reason, closed);
            executor::yield_if_needed().await;
        }
        postponed
            .into_iter()
            .for_each(|id| self.long_recoveries.request(id));
        log_lost_replicas(lost.iter().map(|(_, why)| why));
        for (it, _) in lost {
            self.table.set_lost(it.partition, it.open_reason);
            self.context.reviews().enqueue(it.partition);
        }
        let unopened = failed.into_iter().map(|(it, why)| {
            let partition = it.partition;
            if it.state().is_replicated() {
                self.context.reviews().enqueue(partition);
            }
            self.table.set_pending(
                partition,
                it.open_reason,
                PartitionError::NotOpened(why.clone()),
            );
            UnopenedPartition { partition, why }
        });
        unopened.collect()
    }

    /// Reopens a closed partition. The caller must have held `_lock`, from [`Self::lock`], since before it closed the partition.
    pub async fn reopen(
        &self,
        id: TopicPartition,
        open_reason: OpenReason,
        closed: Option<Closed<'_>>,
        _lock: &FifoLockGuard,
    ) {
        // Look in both metadata images: the fully applied one may be far behind, and the newest one may lack a replica whose deletion is queued.
        let is_hosted = |state| self.context.hosts_assigned_replica(id, state);
        let images = [self.context.newest_image(), self.context.image()];
        let topic = images
            .iter()
            .filter(|image| image.partition(id).is_some_and(is_hosted))
            .find_map(|image| image.topic_by_id(id.topic).cloned())
            .expect("no replica is deleted while this lock is held");
        let mut wanted = PartitionToOpen::new(&topic, id, self.context.me(), open_reason);
        wanted.closed = closed.map(|closed| closed.log_and_marks().into());
        let opened = self.recover(vec![wanted]).await;
        self.host_all(opened, closed.map(|closed| closed.partition))
            .await;
    }

    /// Runs for the lifetime of the shard.
    pub async fn run_long_recoveries(self: Rc<Self>) {
        loop {
            let id = self.long_recoveries.next().await;
            let wanted = self.pending().find(|pending| pending.partition == id);
            match wanted.filter(|_| !self.context.is_stopping()) {
                Some(wanted) => {
                    let open = async |wanted| self.open_after_long_recovery(wanted).await;
                    self.long_recoveries.run(wanted, &self.context, open).await;
                }
                None => self.long_recoveries.cancel(id),
            }
        }
    }

    async fn open_after_long_recovery(&self, wanted: PartitionToOpen) {
        let (id, name) = (wanted.partition, wanted.topic.name.clone());
        let mut opened = self.recover(vec![wanted]).await;
        // Metadata updates have continued meanwhile, and may have deleted or reconfigured the partition.
        let _no_update = self.lock().await;
        if !self.long_recoveries.has(id) {
            self.remove_displaced(opened.displaced);
            return;
        }
        if let [(_, found)] = &mut opened.hosted[..]
            && let Some(topic) = self.context.image().topic_by_id(id.topic)
            && let Ok(config) = self.context.config().topic_config(&topic.overrides)
        {
            found.config = config;
        }
        match self.host_all(opened, None).await.first() {
            None => {
                tracing::info!(topic = %name, partition = %id.partition, "finished the recovery of a log")
            }
            Some(unopened) => {
                tracing::error!(topic = %name, partition = %id.partition, reason = %unopened.why, "cannot recover a log; retrying")
            }
        }
    }

    fn pending(&self) -> impl Iterator<Item = PartitionToOpen> {
        let (image, me) = (self.context.image(), self.context.me());
        self.table
            .pending()
            .into_iter()
            .filter_map(move |(id, open_reason)| {
                Some(PartitionToOpen::new(
                    image.topic_by_id(id.topic)?,
                    id,
                    me,
                    open_reason,
                ))
            })
    }

    /// Logs stray directories and schedules their removal. They were extra copies of a replica, or
    /// had a name that an opened or moved partition needed.
    pub fn remove_displaced(&self, displaced: Vec<PathBuf>) {
        log_stray_directories(&displaced);
        self.strays.remove_later(displaced);
    }

    /// Retries the partitions that could not be opened. Skips replicas that have lost their logs while the controller could still elect them.
    pub async fn open_pending(&self) {
        missing::release_due(&self.context, &self.table).await;
        self.open_pending_if(|it| !(self.is_lost(it) && it.is_counted_on()))
            .await;
    }

    /// Opens the replicas that have lost their logs, once the controller has recorded the loss and so cannot elect them, or an
    /// operator has given their records up.
    pub async fn open_lost_replicas(&self) {
        let released = missing::release_due(&self.context, &self.table).await;
        self.open_pending_if(|it| {
            self.is_lost(it) && !it.is_counted_on() || released.contains(&it.partition)
        })
        .await;
    }

    fn is_lost(&self, pending: &PartitionToOpen) -> bool {
        self.table.loss_of_pending(pending.partition) == Loss::Everything
    }

    async fn open_pending_if(&self, is_wanted: impl Fn(&PartitionToOpen) -> bool) {
        if self.table.pending_count() == 0 {
            return;
        }
        // Choose the partitions under the hosting lock, because a partition also counts as pending (not open) while it is being truncated. The
        // lock can be released after the choice, because a truncation starts only on an open partition.
        let lock = self.lock().await;
        if self.context.is_stopping() {
            return;
        }
        let wanted = self
            .pending()
            .filter(|pending| !self.long_recoveries.has(pending.partition));
        let has_chance =
            |wanted: &PartitionToOpen| !self.context.log_dirs().is_stranded(&wanted.placing());
        let wanted: Vec<_> = wanted.filter(has_chance).filter(is_wanted).collect();
        drop(lock);
        let ids: Vec<_> = wanted.iter().map(|wanted| wanted.partition).collect();
        self.open(wanted).await;
        let opened_count = ids.iter().filter_map(|id| self.table.get(*id)).count();
        if opened_count > 0 {
            tracing::info!(
                partitions = opened_count,
                waiting = self.table.pending_count(),
                "opened partitions that had failed to open"
            );
        }
    }

    /// Stops serving a partition that was removed from the partition table: waiting requests fail with `why`. The caller must then close
    /// the partition's writer.
    pub fn close(&self, partition: &HostedPartition, why: &PartitionError) {
        partition.set_gone(why.clone());
        self.roles.resign(partition, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn a_partition_created_on_a_full_disk_is_reported_and_opens_when_space_returns() {
        TestShard::run(async |shard| {
            shard.disk.set_full(true);
            let id = shard.apply(TestShard::creation("t", &[])).await.unopened[0].partition;
            assert!(matches!(
                shard.parts.table.led(id),
                Err(PartitionError::NotOpened(_))
            ));
            shard.disk.set_full(false);
            shard.pass(3).await;
            assert!(shard.parts.table.led(id).is_ok());
        });
    }
}
