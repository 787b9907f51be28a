//! A partition as its shard hosts it: the replica, and the state that the shard's components (writes, reads, replication, cleanup) share.

pub mod damaged_segments;
mod deferred_syncs;
pub mod remote_end;

use std::cell::{OnceCell, Ref, RefCell, RefMut};
use std::rc::{Rc, Weak};

use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::health::Health;
use crate::hosted::parked::ParkedBatches;
use crate::hosted::replication::Replication;
use crate::hosted::sealed_files::SealedFiles;
use crate::hosted::streams::Streams;
use crate::hosted::switch::Switch;
use crate::hosted::token::AppendToken;
use crate::hosted::uploads::Uploads;
use crate::hosted::waits::Waits;
use crate::log_dirs::LogDirIndex;
use crate::partition_error::PartitionError;
use crate::read_item::ReadClient;
use crate::topic_traffic::TopicTraffic;
use corelog_base::config::TopicConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::{LeaderEpoch, Offset, TopicName, TopicPartition};
use corelog_io::event::Event;
use corelog_partition::follower::Follower;
use corelog_partition::leader::{Leader, Progress};
use corelog_partition::recovery::facts::Damage;
use corelog_partition::recovery::standing;
use corelog_partition::replica::{NotLeader, Replica};
use corelog_storage::log::Log;
use corelog_storage::producers::producer_state::ProducerState;
use corelog_storage::segment::segment_key::{LogId, SegmentKey};
use corelog_writer::{Directory, PartitionSetup, PartitionWriter, WriteError, WriteEvents, Writer};
use damaged_segments::DamagedSegments;
use deferred_syncs::DeferredSyncs;
use remote_end::ResetState;

/// A `Replica` with this crate's types for a pending produce ack (`AppendToken`) and for a waiting fetch (`DataWaiter`).
pub type HostedReplica = Replica<AppendToken, DataWaiter>;

pub type HostedProgress = Progress<AppendToken, DataWaiter>;

pub struct HostedPartition {
    partition: TopicPartition,
    topic: TopicName,
    replica: Rc<RefCell<HostedReplica>>,
    writer: PartitionWriter,
    log_dir_index: LogDirIndex,
    switch: Switch,
    replication: Replication,
    streams: Streams,
    health: Health,
    waits: Waits,
    damaged_segments: DamagedSegments,
    deferred_syncs: DeferredSyncs,
    sealed_files: SealedFiles,
    reset: ResetState,
    uploads: Uploads,
    parked: ParkedBatches,
    traffic: Rc<TopicTraffic>,
    /// Fires when the log or the role changes, when a segment is replaced, and when a task that works on the partition ends.
    changes: Event,
    /// The error for requests that arrive after the partition was closed.
    why_gone: OnceCell<PartitionError>,
    log_id: LogId,
}

impl HostedPartition {
    /// `events` creates the handler of the writer's events, from a reference to the new partition.
    pub fn open<E: WriteEvents + 'static>(
        setup: PartitionSetup,
        replica: HostedReplica,
        traffic: Rc<TopicTraffic>,
        (log_dir_index, writer): (LogDirIndex, &Rc<Writer>),
        events: impl FnOnce(Weak<Self>) -> E,
    ) -> Rc<Self> {
        let log_id = replica.log().id();
        let replica = Rc::new(RefCell::new(replica));
        let partition = Rc::new_cyclic(|partition| {
            let events = events(partition.clone());
            Self {
                partition: setup.id,
                topic: setup.topic.clone(),
                replication: Replication::default(),
                streams: Streams::new(setup.id),
                health: Health::default(),
                waits: Waits::default(),
                damaged_segments: DamagedSegments::default(),
                deferred_syncs: DeferredSyncs::default(),
                sealed_files: SealedFiles::default(),
                reset: ResetState::default(),
                uploads: Uploads::default(),
                parked: ParkedBatches::default(),
                changes: setup.changes.clone(),
                why_gone: OnceCell::new(),
                log_id,
                log_dir_index,
                switch: Switch::default(),
                traffic,
                writer: PartitionWriter::open(writer, setup, replica.clone(), events),
                replica,
            }
        });
        partition.review_deferral_mark();
        partition
    }

    pub fn id(&self) -> TopicPartition {
        self.partition
    }

    pub fn config(&self) -> TopicConfig {
        self.writer.config()
    }

    /// Borrows the replica. Never hold the borrow across an await.
    pub fn replica(&self) -> Ref<'_, HostedReplica> {
        self.replica.borrow()
    }

    pub fn log_mut(&self) -> RefMut<'_, Log> {
        RefMut::map(self.replica_mut(), Replica::log_mut)
    }

    pub fn producers_mut(&self) -> RefMut<'_, ProducerState> {
        RefMut::map(self.replica_mut(), Replica::producers_mut)
    }

    pub fn leader_mut(&self) -> Result<RefMut<'_, Leader<AppendToken>>, NotLeader> {
        RefMut::filter_map(self.replica_mut(), |replica| replica.leader_mut().ok())
            .map_err(|_| NotLeader)
    }

    /// Borrows the whole replica mutably, to call its own methods. Prefer `log_mut`, `producers_mut` or `leader_mut` where one of them is enough.
    pub fn replica_mut(&self) -> RefMut<'_, HostedReplica> {
        self.replica.borrow_mut()
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn writer(&self) -> &PartitionWriter {
        &self.writer
    }

    pub fn log_dir_index(&self) -> LogDirIndex {
        self.log_dir_index
    }

    pub fn switch(&self) -> &Switch {
        &self.switch
    }

    /// Whether this replica leads, all in-sync replicas have its whole log, and no ack is pending.
    /// When the ISR shrinks, its members have the whole log a moment before the acks complete.
    pub fn is_drained(&self) -> bool {
        let replica = self.replica();
        let end = replica.log().end().offset;
        let leader = replica.leader();
        replica.committable_end() >= end
            && leader.is_ok_and(|leader| {
                leader.followers().all_in_sync_have(end) && !leader.has_pending_acks()
            })
    }

    /// Completes when a checkpoint of everything appended so far is on disk.
    pub async fn checkpoint(&self) -> Result<(), PartitionError> {
        let stored = self.writer.checkpoint().await;
        stored.map_err(|error| self.error_for(error))
    }

    /// Converts an error of the partition's writer into the error for its clients.
    pub fn error_for(&self, error: WriteError) -> PartitionError {
        match error {
            WriteError::Closed => self.why_gone(),
            WriteError::NoRoom(room) => PartitionError::NoRoom(room),
            WriteError::DiskFull(error) => PartitionError::DiskFull(error),
            WriteError::Shortage(error) => PartitionError::Shortage(error),
            WriteError::LogDirOffline(why) => PartitionError::LogDirOffline(why),
            WriteError::Checkpoint(error) => PartitionError::Checkpoint(error),
        }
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

    pub fn waits(&self) -> &Waits {
        &self.waits
    }

    pub(super) fn damaged_segments(&self) -> &DamagedSegments {
        &self.damaged_segments
    }

    pub(super) fn deferred_syncs(&self) -> &DeferredSyncs {
        &self.deferred_syncs
    }

    pub fn sealed_files(&self) -> &SealedFiles {
        &self.sealed_files
    }

    pub fn reset(&self) -> &ResetState {
        &self.reset
    }

    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    pub fn directory(&self) -> &Directory {
        self.writer.directory()
    }

    pub fn parked(&self) -> &ParkedBatches {
        &self.parked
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
        self.writer.begin_close();
    }

    pub fn is_gone(&self) -> bool {
        self.why_gone.get().is_some()
    }

    /// Checks that the partition's files may still be written: the partition is not closed, and its log directory is not offline.
    pub fn check_usable(&self) -> Result<(), PartitionError> {
        if let Some(why) = self.why_gone.get() {
            return Err(why.clone());
        }
        match self.writer.log_dir().failure() {
            Some(why) => Err(PartitionError::LogDirOffline(why)),
            None => Ok(()),
        }
    }

    pub fn leader_epoch(&self) -> Result<LeaderEpoch, NotLeader> {
        Ok(self.replica().leader()?.epoch())
    }

    /// Makes fetch sessions read this partition again. Call this when a fetch would get a different result although the high watermark and the
    /// role are unchanged, for example after the log start offset has advanced.
    pub fn report_to_sessions(&self) {
        self.replica_mut().report_to_sessions();
    }

    /// Whether this replica may answer reads of `client`. A follower must be undamaged, and its leader must have found no divergence in its log.
    pub fn serves(&self, client: ReadClient) -> bool {
        self.leader_epoch().is_ok()
            || client != ReadClient::LeaderOnly
                && self.follower().is_some_and(|role| role.is_accepted())
                && self.health.damage().is_none()
    }

    pub fn follower(&self) -> Option<Follower> {
        self.replica().follower()
    }

    /// Makes the replica leave the ISR, and copy its log again from `from` on. Returns whether another replica has all committed records.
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
            context.metrics().count(Counter::DamagedReplicas, 1);
            tracing::error!(topic = %self.topic, partition = %self.partition.partition, %from, "replica is damaged; it will be repaired once an intact replica is the leader");
            context.reviews().enqueue(self.partition);
            self.streams.notify();
        }
        self.has_eligible_peer(context)
    }

    pub fn has_eligible_peer(&self, context: &ShardContext) -> bool {
        let image = context.newest_image();
        (image.partition(self.partition))
            .is_some_and(|state| standing::has_eligible_peer(state, context.me()))
    }

    /// Completes when `is_so` returns true. It is evaluated each time `changes` fires. Fails if the partition becomes unusable.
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

    pub async fn until_synced(&self, end: Offset) -> Result<(), PartitionError> {
        self.until(|partition| partition.replica().log().marks().durable_synced().offset >= end)
            .await
    }

    /// Completes when the segment has been deleted or replaced by a compacted one. A reader waits here if it finds the segment's file being removed.
    pub async fn segment_replaced(&self, key: SegmentKey) -> Result<(), PartitionError> {
        self.until(|it| !it.replica().log().has_segment(key)).await
    }

    pub fn why_gone(&self) -> PartitionError {
        let why = self.why_gone.get().cloned();
        why.unwrap_or(PartitionError::Unknown(self.partition))
    }

    /// Drops everything that the cache holds of this log.
    #[cfg(test)]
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
}
