//! A partition as its shard hosts it: the replica, and the state that the parts working on the partition share.

use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;

use crate::config::TopicConfig;
use crate::io::clock::Monotonic;
use crate::io::disk::DiskError;
use crate::io::event::Event;
use crate::metrics::Counter;
use crate::model::{FilePosition, LeaderEpoch, Offset, TopicName, TopicPartition};
use crate::partition::follower::Follower;
use crate::partition::leader::Progress;
use crate::partition::replica::{NotLeader, Replica};
use crate::shard::command::PartitionError;
use crate::shard::context::ShardContext;
use crate::shard::hosted::checkpoints::{Checkpointed, Checkpoints};
use crate::shard::hosted::directory::Directory;
use crate::shard::hosted::health::{Damage, Health};
use crate::shard::hosted::parked::ParkedBatches;
use crate::shard::hosted::streams::Streams;
use crate::shard::hosted::token::AppendToken;
use crate::shard::hosted::unsynced_names::UnsyncedNames;
use crate::shard::hosted::write_state::WriteState;
use crate::shard::log_dir::LogDir;
use crate::shard::long_poll::DataWaiter;
use crate::storage::log::{LogId, SegmentKey};

/// The replica, with what this product hands back to those who wait.
pub type HostedReplica = Replica<AppendToken, DataWaiter>;

pub type HostedProgress = Progress<AppendToken, DataWaiter>;

pub struct HostedPartition {
    pub partition: TopicPartition,
    pub topic: TopicName,
    pub config: Cell<TopicConfig>,
    pub replica: RefCell<HostedReplica>,
    pub is_replicated: Cell<bool>,
    pub streams: Streams,
    /// What was last appended is of a backlog, and clients wait for the same disk.
    pub makes_way: Cell<bool>,
    pub health: Health,
    /// Where its leader has asked that a replicated log start.
    pub wanted_start: Cell<Offset>,
    pub directory: Directory,
    pub parked: ParkedBatches,
    pub preparation: Preparation,
    pub places: Places,
    pub writes: WriteState,
    pub new_names: UnsyncedNames,
    pub checkpoints: Checkpoints,
    pub last_append: Cell<Monotonic>,
    /// Its log or its role has changed, a segment was replaced, or a task that works on it has ended.
    pub changes: Event,
    /// Why what was appended cannot be written for now: the system is short of something. Nothing more is appended meanwhile.
    pub write_shortage: RefCell<Option<Arc<DiskError>>>,
    /// What those are told who still ask for it.
    why_gone: OnceCell<PartitionError>,
    log_id: LogId,
    log_dir: LogDir,
}

/// Where a partition stands in its shard's lists.
#[derive(Default)]
pub struct Places {
    /// Of those with something to write.
    pub dirty: Cell<bool>,
    /// Of those whose newest bytes wait for a journal block or for write-back memory.
    pub unjournaled: Cell<bool>,
    /// Of those with entries in the part of the journal that is not being freed yet.
    pub journaled: Cell<bool>,
    /// Of those that hold write-back memory.
    pub gathering: Cell<bool>,
    /// Of those whose next background write waits for its turn.
    pub backlogged: Cell<bool>,
    /// Of those with acknowledged bytes that are only in memory: when these are written.
    pub write_back_due: Cell<Option<Monotonic>>,
    /// Of those with written bytes that no fdatasync covers: when `flush.ms` is over.
    pub sync_due: Cell<Option<Monotonic>>,
    /// Of those that the next round of fdatasyncs covers.
    pub wants_sync: Cell<bool>,
    /// Of those that were appended to lately: when it is looked at next.
    pub active: Cell<Option<Monotonic>>,
}

/// How it stands with the space ahead of the log's end.
#[derive(Default)]
pub struct Preparation {
    /// A task prepares space or a segment.
    pub is_under_way: Cell<bool>,
    /// The next segment's file is being named after the log's end, so nothing may be appended.
    pub is_rolling: Cell<bool>,
    /// The last attempt failed, and the operator was told.
    pub is_out_of_space: Cell<bool>,
    pub spare: Cell<Spare>,
}

/// The file that waits to become the next segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spare {
    #[default]
    Absent,
    /// With this much space.
    Ready(FilePosition),
    /// The next attempt comes after the roll, so that not every append takes all that is left of the disk for a moment.
    Failed,
}

impl Spare {
    pub fn size_bytes(self) -> u64 {
        match self {
            Self::Ready(prepared) => prepared.0,
            Self::Absent | Self::Failed => 0,
        }
    }
}

impl HostedPartition {
    pub fn new(
        partition: TopicPartition,
        topic: TopicName,
        config: TopicConfig,
        replica: HostedReplica,
        checkpointed: Checkpointed,
        log_dir: LogDir,
    ) -> Self {
        Self {
            partition,
            topic,
            config: Cell::new(config),
            directory: Directory::new(replica.log().directory()),
            is_replicated: Cell::new(false),
            streams: Streams::new(partition),
            makes_way: Cell::new(false),
            health: Health::default(),
            wanted_start: Cell::default(),
            parked: ParkedBatches::default(),
            preparation: Preparation::default(),
            places: Places::default(),
            writes: WriteState::default(),
            new_names: UnsyncedNames::default(),
            checkpoints: Checkpoints::new(checkpointed),
            last_append: Cell::new(checkpointed.at),
            changes: Event::new(),
            write_shortage: RefCell::default(),
            why_gone: OnceCell::new(),
            log_id: replica.log().id(),
            log_dir,
            replica: RefCell::new(replica),
        }
    }

    /// From here on its directory is another partition's, or nobody's.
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
        Ok(self.replica.borrow().leader()?.epoch())
    }

    /// The result of a fetch has changed, although the high watermark and the role have not.
    pub fn report_to_sessions(&self) {
        if let Ok(leader) = self.replica.borrow_mut().leader_mut() {
            leader.report_to_sessions();
        }
    }

    pub fn follower(&self) -> Option<Follower> {
        self.replica.borrow().follower()
    }

    /// Its log is not what was written, at the offset `from`. Says whether another copy has all that was confirmed.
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

    /// Completes when `is_so`, which is looked at after each of its `changes`; an error where that may never come.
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
        self.until(|it| it.replica.borrow().log().marks().in_segment().offset >= end)
            .await
    }

    /// For a reader whose file is not opened any more: completes when the segment has left the log or a cleaned one has its place.
    pub async fn segment_replaced(&self, key: SegmentKey) -> Result<(), PartitionError> {
        self.until(|it| !it.replica.borrow().log().has_segment(key))
            .await
    }

    pub fn is_sealed_up(&self) -> bool {
        self.replica.borrow().log().is_sealed_up()
    }

    pub fn why_gone(&self) -> PartitionError {
        let why = self.why_gone.get().cloned();
        why.unwrap_or(PartitionError::Unknown(self.partition))
    }

    /// Drops everything that the cache holds of this log.
    pub fn leave_cache(&self, context: &ShardContext) {
        let log = self.log_id();
        context
            .cache()
            .forget_log(self.replica.borrow().log().tail(), log);
    }

    /// Drops what the cache holds of a segment that has left the log.
    pub fn uncache_segment(&self, segment: SegmentKey, context: &ShardContext) {
        context
            .cache()
            .forget_segment(self.replica.borrow().log().tail(), segment);
    }

    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    pub fn write_shortage(&self) -> Option<Arc<DiskError>> {
        self.write_shortage.borrow().clone()
    }

    /// From here on no index file of its segments is read or made anew: of a deleted partition they may be another's. Completes when
    /// nobody does any more.
    pub async fn retire_indexes(&self) {
        let sealed: Vec<_> = self
            .replica
            .borrow()
            .log()
            .sealed()
            .iter()
            .cloned()
            .collect();
        for segment in sealed {
            segment.retire().await;
        }
    }

    /// Whether a recovery now would have something to read.
    pub fn has_grown(&self) -> bool {
        self.replica.borrow().log().end().offset > self.checkpoints.last().offset
    }

    /// Whether a checkpoint now would say something new of the log's end or its high watermark.
    pub fn is_behind(&self) -> bool {
        self.has_grown()
            || self.replica.borrow().high_watermark() > self.checkpoints.last().high_watermark
    }

    /// Whether it follows, has dropped batches for lack of space, and the disk guard would refuse them again.
    pub fn awaits_room(&self) -> bool {
        self.health.has_met_full_disk()
            && !self.log_dir.room().takes(true)
            && self.follower().is_some()
    }

    /// The unused end of the active segment, and the spare file.
    pub fn preallocated_bytes(&self) -> u64 {
        let replica = self.replica.borrow();
        let active = replica.log().active();
        active.space.prepared().0 - active.size().0 + self.preparation.spare.get().size_bytes()
    }

    /// How much a recovery would read.
    pub fn behind_bytes(&self) -> u64 {
        let size_bytes = self.replica.borrow().log().size_bytes();
        size_bytes.saturating_sub(self.checkpoints.last().size_bytes)
    }
}
