//! A partition as its shard hosts it: the replica, and the state that the parts working on the partition share.

use std::cell::{Cell, OnceCell, Ref, RefCell, RefMut};
use std::rc::Rc;

use crate::command::{PartitionError, ReadClient};
use crate::context::ShardContext;
use crate::hosted::appends::Appends;
use crate::hosted::checkpoints::{Checkpointed, Checkpoints};
use crate::hosted::directory::Directory;
use crate::hosted::health::{Damage, Health};
use crate::hosted::parked::ParkedBatches;
use crate::hosted::places::Places;
use crate::hosted::preparation::Preparation;
use crate::hosted::remote_end::ResetState;
use crate::hosted::replication::Replication;
use crate::hosted::streams::Streams;
use crate::hosted::token::AppendToken;
use crate::hosted::unsynced_names::UnsyncedNames;
use crate::hosted::uploads::Uploads;
use crate::hosted::write_state::WriteState;
use crate::log_dir::LogDir;
use crate::long_poll::DataWaiter;
use crate::topic_traffic::TopicTraffic;
use corelog_base::config::TopicConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::{LeaderEpoch, Offset, TopicName, TopicPartition};
use corelog_io::event::Event;
use corelog_partition::follower::Follower;
use corelog_partition::leader::Progress;
use corelog_partition::replica::{NotLeader, Replica};
use corelog_storage::log::{LogId, SegmentKey};

/// The replica, with the broker's tokens for pending acks and waiting fetches.
pub type HostedReplica = Replica<AppendToken, DataWaiter>;

pub type HostedProgress = Progress<AppendToken, DataWaiter>;

pub struct HostedPartition {
    partition: TopicPartition,
    topic: TopicName,
    config: Cell<TopicConfig>,
    replica: RefCell<HostedReplica>,
    replication: Replication,
    streams: Streams,
    health: Health,
    reset: ResetState,
    uploads: Uploads,
    directory: Directory,
    parked: ParkedBatches,
    appends: Appends,
    preparation: Preparation,
    places: Places,
    writes: WriteState,
    new_names: UnsyncedNames,
    checkpoints: Checkpoints,
    traffic: Rc<TopicTraffic>,
    /// Fires when the log or the role changes, when a segment is replaced, and when a task that works on the partition ends.
    changes: Event,
    /// The error for requests that arrive after the partition was closed.
    why_gone: OnceCell<PartitionError>,
    log_id: LogId,
    log_dir: LogDir,
}

impl HostedPartition {
    pub fn new(
        partition: TopicPartition,
        topic: TopicName,
        config: TopicConfig,
        replica: HostedReplica,
        checkpointed: Checkpointed,
        context: &ShardContext,
    ) -> Self {
        Self {
            partition,
            topic,
            config: Cell::new(config),
            directory: Directory::new(replica.log().directory()),
            replication: Replication::default(),
            streams: Streams::new(partition),
            health: Health::default(),
            reset: ResetState::default(),
            uploads: Uploads::default(),
            parked: ParkedBatches::default(),
            preparation: Preparation::default(),
            places: Places::default(),
            writes: WriteState::default(),
            new_names: UnsyncedNames::default(),
            checkpoints: Checkpoints::new(checkpointed),
            appends: Appends::new(checkpointed.at),
            changes: Event::new(),
            why_gone: OnceCell::new(),
            log_id: replica.log().id(),
            log_dir: context.log_dir().clone(),
            traffic: context.traffic().of(partition.topic),
            replica: RefCell::new(replica),
        }
    }

    pub fn id(&self) -> TopicPartition {
        self.partition
    }

    pub fn config(&self) -> TopicConfig {
        self.config.get()
    }

    pub fn set_config(&self, config: TopicConfig) {
        self.config.set(config);
    }

    /// Never hold the result across an await.
    pub fn replica(&self) -> Ref<'_, HostedReplica> {
        self.replica.borrow()
    }

    pub fn replica_mut(&self) -> RefMut<'_, HostedReplica> {
        self.replica.borrow_mut()
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn replication(&self) -> &Replication {
        &self.replication
    }

    pub fn streams(&self) -> &Streams {
        &self.streams
    }

    pub fn health(&self) -> &Health {
        &self.health
    }

    pub fn reset(&self) -> &ResetState {
        &self.reset
    }

    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    pub fn parked(&self) -> &ParkedBatches {
        &self.parked
    }

    pub fn appends(&self) -> &Appends {
        &self.appends
    }

    pub fn preparation(&self) -> &Preparation {
        &self.preparation
    }

    pub fn places(&self) -> &Places {
        &self.places
    }

    pub fn writes(&self) -> &WriteState {
        &self.writes
    }

    pub fn new_names(&self) -> &UnsyncedNames {
        &self.new_names
    }

    pub fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    pub fn traffic(&self) -> &TopicTraffic {
        &self.traffic
    }

    pub fn changes(&self) -> &Event {
        &self.changes
    }

    /// Marks the partition as closed. From now on, its directory may belong to another partition.
    pub fn set_gone(&self, why: PartitionError) {
        assert!(
            self.why_gone.set(why).is_ok(),
            "a partition is removed only once"
        );
        self.changes.notify();
    }

    pub fn is_gone(&self) -> bool {
        self.why_gone.get().is_some()
    }

    /// Whether its files may still be written: it is not gone, and the log directory is not offline.
    pub fn check_usable(&self) -> Result<(), PartitionError> {
        if let Some(why) = self.why_gone.get() {
            return Err(why.clone());
        }
        match self.log_dir.failure() {
            Some(why) => Err(PartitionError::LogDirOffline(why)),
            None => Ok(()),
        }
    }

    pub fn leader_epoch(&self) -> Result<LeaderEpoch, NotLeader> {
        Ok(self.replica().leader()?.epoch())
    }

    /// The result of a fetch has changed, although the high watermark and the role have not.
    pub fn report_to_sessions(&self) {
        self.replica_mut().report_to_sessions();
    }

    /// Whether this replica may answer reads of `client`. A follower must be undamaged, and its leader must have accepted its log.
    pub fn serves(&self, client: ReadClient) -> bool {
        self.leader_epoch().is_ok()
            || client != ReadClient::LeaderOnly
                && self.follower().is_some_and(|role| role.is_accepted())
                && self.health.damage().is_none()
    }

    pub fn follower(&self) -> Option<Follower> {
        self.replica().follower()
    }

    /// Records that the log is damaged at `from`. Returns whether another replica has all committed records.
    pub fn report_damage(&self, from: Offset, context: &ShardContext) -> bool {
        let image = context.newest_image();
        let Some(state) = image
            .partition(self.partition)
            .filter(|it| it.is_replicated() && !self.is_gone())
        else {
            return false;
        };
        if self.health.on_damage(Damage {
            from,
            found_in: state.leader_epoch,
        }) {
            context.metrics().count(Counter::DamagedCopies, 1);
            tracing::error!(topic = %self.topic, partition = %self.partition.partition, %from, "replica is damaged; it will be repaired once an intact replica is the leader");
            context.reviews().call(self.partition);
            self.streams.call();
        }
        state
            .replicas
            .iter()
            .any(|it| *it != context.me() && state.is_electable(*it))
    }

    /// Completes when `is_so` returns true, which is checked after each of the `changes`. Fails if the partition becomes unusable.
    pub async fn until(&self, is_so: impl Fn(&Self) -> bool) -> Result<(), PartitionError> {
        loop {
            let changed = self.changes.wait();
            self.check_usable()?;
            if is_so(self) {
                return Ok(());
            }
            changed.await;
        }
    }

    /// Completes when the log is in its segments up to `end`. A write-back must have been requested.
    pub async fn until_in_segment(&self, end: Offset) -> Result<(), PartitionError> {
        self.until(|it| it.replica().log().marks().in_segment().offset >= end)
            .await
    }

    /// Completes when the segment has been deleted or replaced by a compacted one. A reader waits here if the segment's file is retired.
    pub async fn segment_replaced(&self, key: SegmentKey) -> Result<(), PartitionError> {
        self.until(|it| !it.replica().log().has_segment(key)).await
    }

    pub fn is_sealed_up(&self) -> bool {
        self.replica().log().is_sealed_up()
    }

    pub fn why_gone(&self) -> PartitionError {
        let why = self.why_gone.get().cloned();
        why.unwrap_or(PartitionError::Unknown(self.partition))
    }

    /// Drops everything that the cache holds of this log.
    pub fn leave_cache(&self, context: &ShardContext) {
        let log = self.log_id();
        context.cache().forget_log(self.replica().log().tail(), log);
    }

    /// Drops what the cache holds of a segment that has left the log.
    pub fn uncache_segment(&self, segment: SegmentKey, context: &ShardContext) {
        context
            .cache()
            .forget_segment(self.replica().log().tail(), segment);
    }

    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    /// Stops all reads and rebuilds of the segments' index files, whose names another partition may reuse. Completes when none is in
    /// progress.
    pub async fn retire_indexes(&self) {
        let sealed: Vec<_> = self.replica().log().sealed().iter().cloned().collect();
        for segment in sealed {
            segment.retire().await;
        }
    }

    /// Whether a recovery now would have something to read.
    pub fn has_grown(&self) -> bool {
        self.replica().log().end().offset > self.checkpoints.last().offset
    }

    /// Whether the log end or the high watermark has advanced since the last checkpoint.
    pub fn is_behind(&self) -> bool {
        self.has_grown() || self.replica().high_watermark() > self.checkpoints.last().high_watermark
    }

    /// Whether this follower has dropped batches for lack of space, and the disk guard would refuse them again.
    pub fn awaits_room(&self) -> bool {
        self.health.has_met_full_disk()
            && !self.log_dir.room().takes(true)
            && self.follower().is_some()
    }

    /// The unused end of the active segment, and the spare file.
    pub fn preallocated_bytes(&self) -> u64 {
        let replica = self.replica();
        let active = replica.log().active();
        active.space.prepared().0 - active.size().0 + self.preparation.spare().size_bytes()
    }

    /// How much a recovery would read.
    pub fn behind_bytes(&self) -> u64 {
        let size_bytes = self.replica().log().size_bytes();
        size_bytes.saturating_sub(self.checkpoints.last().size_bytes)
    }
}
