//! Retention: removes expired segments from the logs and deletes their files. The steps run in the order below, so that after a crash at
//! any point the log starts at the offset that readers were given:
//!
//! ```text
//! the checkpoint stores a log start offset after the expired segments; a restart removes what lies below it
//!   -> the log start offset advances: fetches below it get OFFSET_OUT_OF_RANGE, reads in flight continue
//!     -> the files can no longer be opened
//!       -> the files are renamed to .deleted; a restart removes such files
//!         -> the files are removed after file.delete.delay.ms
//! ```
//!
//! For a replicated partition, the controller stores the new log start offset in the metadata first, so it advances before the checkpoint.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashSet;

use crate::command::{DeleteBefore, DeleteRecordsReply};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log;
use crate::hosted::table::PartitionTable;
use crate::partition_error::PartitionError;
use crate::upkeep::remover::Remover;
use crate::upkeep::{deletion_reserve, single_start};
use corelog_base::metrics::Deletion;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::executor;
use corelog_metadata::Partition;
use corelog_partition::recovery::bounds;

use corelog_storage::due_segments::{DueSegments, oldest_segment_timestamp};
use corelog_storage::retention::{Due, RetentionRules};
use corelog_storage::segment::sealed_segment::SealedSegment;
use corelog_storage::segment::segment_key::LogId;
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;

mod files;

/// While a disk is short of space, retention runs at least this often, even if `log.retention.check.interval.ms` is longer.
const GUARDED_RETENTION_MS: u64 = 5_000;

/// How long a deletion waits before it retries a checkpoint that failed for lack of space or other resources.
const DELETION_RETRY_MS: u64 = 1_000;

/// How long DeleteRecords on a replicated partition waits for the controller. It then gets REQUEST_TIMED_OUT, but may still take effect.
const DELETE_RECORDS_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Retention {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    remover: Rc<Remover>,
    /// The logs for which a deletion task is running.
    deleting: RefCell<FxHashSet<LogId>>,
    /// The logs whose oldest segment had a timestamp in the future at the last retention check.
    held_by_future: RefCell<FxHashSet<LogId>>,
    is_follower_short_of_space: Cell<bool>,
}

impl Retention {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        remover: &Rc<Remover>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            remover: remover.clone(),
            deleting: RefCell::default(),
            held_by_future: RefCell::default(),
            is_follower_short_of_space: Cell::new(false),
        })
    }

    /// The interval between two retention checks.
    pub fn interval(&self) -> Duration {
        let interval_ms = self.context.config().retention_check_interval_ms;
        Duration::from_millis(match self.context.log_dirs().least_room(LogDir::room) {
            Room::Free if !self.is_follower_short_of_space.get() => interval_ms,
            Room::Free | Room::Reserve | Room::Full => interval_ms.min(GUARDED_RETENTION_MS),
        })
    }

    /// Records whether a follower's disk is nearly full. Followers delete only what their leader has found expired, so the leader must then run
    /// retention as often as if its own disk were full.
    pub fn set_follower_short_of_space(&self, is_so: bool) {
        self.is_follower_short_of_space.set(is_so);
    }

    pub fn is_deleting(&self, partition: &HostedPartition) -> bool {
        self.deleting.borrow().contains(&partition.log_id())
    }

    /// The retention check: in every partition, forgets expired producers and starts to delete expired segments.
    pub async fn expire_all_partitions(self: &Rc<Self>) {
        let expiry = self.context.producer_expiry();
        let warned = self.held_by_future.take();
        let mut starts = Vec::new();
        for partition in self.table.all() {
            executor::yield_if_needed().await;
            partition.producers_mut().expire(expiry);
            self.warn_of_future_timestamp(&partition, &warned);
            if partition.config().tiering.is_enabled && self.context.store().is_none() {
                let topic = partition.topic();
                tracing::error!(%topic, "the topic is tiered, but this broker has no remote store: set remote.log.storage.system.enable");
            }
            self.expire(&partition);
            starts.extend(single_start::request(&partition, &self.context));
        }
        if !starts.is_empty() {
            let context = self.context.clone();
            executor::spawn_local(async move { single_start::send(starts, &context).await })
                .detach();
        }
    }

    /// Begins to delete the local segments that are due.
    pub(crate) fn expire(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        self.ask_for_due_start(partition);
        self.delete_due_segments(partition);
    }

    /// Runs [`Self::delete_before`] for each item. Then one request gives the controller the new log start offsets of all unreplicated partitions.
    pub(crate) async fn delete_each_before(
        self: &Rc<Self>,
        items: Vec<(TopicPartition, DeleteBefore)>,
    ) -> Vec<DeleteRecordsReply> {
        let (mut replies, mut starts) = (Vec::with_capacity(items.len()), Vec::new());
        for (id, before) in items {
            replies.push(self.delete_before(id, before).await);
            if let Some(partition) = self.table.get(id) {
                starts.extend(single_start::request(&partition, &self.context));
            }
            executor::yield_if_needed().await;
        }
        single_start::send(starts, &self.context).await;
        replies
    }

    /// Executes DeleteRecords for one partition. Completes when the new log start offset would survive a crash.
    pub async fn delete_before(
        self: &Rc<Self>,
        id: TopicPartition,
        before: DeleteBefore,
    ) -> DeleteRecordsReply {
        let partition = self.table.led(id)?;
        partition.check_usable()?;
        let policy = partition.config().cleanup_policy;
        // A mirror follows its source's log start, which may be from an earlier policy.
        if policy.compact && !policy.delete && !partition.replica().leads_mirror() {
            return Err(PartitionError::OnlyCompacted);
        }
        if partition.is_unverified_leader() {
            return Err(PartitionError::OffsetNotAvailable);
        }
        let start = {
            let replica = partition.replica();
            let end = match before {
                DeleteBefore::Offset(offset) if offset <= replica.high_watermark() => {
                    replica.high_watermark()
                }
                _ => replica
                    .settled_high_watermark()
                    .ok_or(PartitionError::OffsetNotAvailable)?,
            };
            let start = replica.log().start();
            let offset = match before {
                DeleteBefore::Offset(offset) => offset,
                DeleteBefore::HighWatermark => end,
            };
            if offset < Offset::ZERO || offset > end {
                return Err(PartitionError::OffsetOutOfRange { offset, start, end });
            }
            offset
        };
        if partition.replication().is_replicated() {
            return self.delete_on_all_replicas(&partition, start).await;
        }
        partition.log_mut().plan_start(start);
        let bases = {
            let replica = partition.replica();
            let sealed = replica.log().sealed().iter();
            let deleted = sealed.take_while(|segment| segment.next_offset() <= start);
            deleted.map(|segment| segment.base_offset()).collect()
        };
        deletion_reserve::checkpoint(&partition, bases).await?;
        let start = {
            let mut replica = partition.replica_mut();
            replica.log_mut().raise_start(start);
            replica.log().start()
        };
        partition.report_to_sessions();
        self.delete_due_segments(&partition);
        Ok(start)
    }

    /// Asks the controller to raise the log start offset. Completes when the metadata image has the new offset, which all replicas then adopt.
    async fn delete_on_all_replicas(
        &self,
        partition: &HostedPartition,
        start: Offset,
    ) -> DeleteRecordsReply {
        let (epoch, start_of) = (partition.leader_epoch(), |it: &HostedPartition| {
            it.replica().log().start()
        });
        self.ask_for_start(partition, start);
        let over = partition.until(|it| start_of(it) >= start || it.leader_epoch() != epoch);
        executor::timeout(DELETE_RECORDS_TIMEOUT, over)
            .await
            .map_err(|_| PartitionError::TimedOut)??;
        Some(start_of(partition))
            .filter(|it| *it >= start)
            .ok_or(PartitionError::NotLeader)
    }

    /// On the leader of a replicated partition, asks the controller to raise the log start offset past the expired records. Followers never
    /// decide this.
    fn ask_for_due_start(&self, partition: &HostedPartition) {
        let replica = partition.replica();
        if !partition.replication().is_replicated() || replica.leader().is_err() {
            return;
        }
        let (log, high_watermark) = (replica.log(), replica.high_watermark());
        // Followers with full disks may keep the high watermark from ever leaving its segment. Then let that segment expire too, but only up to
        // the high watermark, so that they can free space.
        let below = if self.is_blocked(partition) {
            log.end().offset
        } else {
            high_watermark
        };
        let due = self.due_below(partition, below);
        if due.is_active_due() {
            self.ask_for_start(partition, log.end().offset.min(high_watermark));
        } else if !due.is_empty() {
            self.ask_for_start(partition, due.start().min(high_watermark));
        }
    }

    /// Whether this leader's high watermark may be stuck until records are deleted: a follower's disk is nearly full, and the ISR is below
    /// `min.insync.replicas`.
    fn is_blocked(&self, partition: &HostedPartition) -> bool {
        let replica = partition.replica();
        self.is_follower_short_of_space.get()
            && replica
                .leader()
                .is_ok_and(|leader| leader.followers().are_too_few())
    }

    /// Whether to roll the active segment because the high watermark is stuck inside it (see `is_blocked`). Without the roll, further `acks=1`
    /// records would keep the segment, and so its committed records, from expiring.
    fn is_roll_overdue(&self, partition: &HostedPartition) -> bool {
        let replica = partition.replica();
        let (log, high_watermark) = (replica.log(), replica.high_watermark());
        self.is_blocked(partition)
            && partition.config().cleanup_policy.delete
            && log.active().base_offset() < high_watermark
            && high_watermark < log.end().offset
            && log.is_all_durable()
    }

    fn ask_for_start(&self, partition: &HostedPartition, start: Offset) {
        partition.replication().want_start(start);
        self.context.reviews().enqueue(partition.id());
    }

    /// Adopts the log start offset of a replicated partition.
    pub(crate) fn follow_metadata_start(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        state: &Partition,
    ) {
        if let Some(start) = partition.decide_in(state, &self.context, bounds::start_to_adopt) {
            self.follow_start(partition, start);
        }
    }

    /// Raises the log start offset to `start`, which comes from the metadata. A follower raises it at most to its high watermark, because its later
    /// records may differ from the leader's.
    pub fn follow_start(self: &Rc<Self>, partition: &Rc<HostedPartition>, start: Offset) {
        let mut replica = partition.replica_mut();
        let start = start.min(if replica.leader().is_ok() {
            replica.durable_end()
        } else {
            replica.high_watermark()
        });
        if start > replica.log().start() {
            replica.log_mut().plan_start(start);
            replica.log_mut().raise_start(start);
            drop(replica);
            partition.report_to_sessions();
            partition.changes().notify();
            self.delete_due_segments(partition);
        }
    }

    /// Adopts `start` as the log start offset of a partition with no other replica. Also checkpoints it, because such a partition relies on its
    /// own checkpoint for that offset, whereas a replicated partition relies on the metadata.
    pub fn take_over_start(self: &Rc<Self>, partition: &Rc<HostedPartition>, start: Offset) {
        self.follow_start(partition, start);
        let partition = partition.clone();
        executor::spawn_local(async move {
            // If this fails, the next checkpoint stores the offset.
            let _failed = partition.checkpoint().await;
        })
        .detach();
    }

    /// Restores a leader's log start offset from the metadata if its checkpoint is out of date, for example after a crash just as the partition
    /// shrank to one replica. The metadata pairs the offset with a leader epoch. Records of later epochs are kept, because a log that has lost
    /// data reuses offsets.
    pub fn restore_start(self: &Rc<Self>, partition: &Rc<HostedPartition>, state: &Partition) {
        if partition.leader_epoch().is_err() {
            return;
        }
        for deleted in bounds::deletions_to_restore(state) {
            let replica = partition.replica();
            let end = replica.end_of_epoch(deleted.epoch, state.leader_epoch);
            drop(replica);
            if let Some(end) = end {
                self.follow_start(partition, deleted.offset.min(end.offset));
            }
        }
    }

    /// Removes the expired segments from the log and deletes their files, in a background task. Each partition has at most one such task.
    fn delete_due_segments(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        if self.is_deleting(partition) || !self.has_due(partition) {
            return;
        }
        self.deleting.borrow_mut().insert(partition.log_id());
        let (retention, partition) = (self.clone(), partition.clone());
        executor::spawn_background(async move {
            // Repeat until nothing is due, because DeleteRecords may raise the log start offset again during a round.
            while retention.has_due(&partition) && retention.delete_due(&partition).await {}
            retention.deleting.borrow_mut().remove(&partition.log_id());
            partition.changes().notify();
        })
        .detach();
    }

    fn has_due(&self, partition: &HostedPartition) -> bool {
        partition.check_usable().is_ok()
            && !self.context.is_stopping()
            && (!self.due(partition).is_empty() || self.is_roll_overdue(partition))
    }

    fn due(&self, partition: &HostedPartition) -> DueSegments {
        let replica = partition.replica();
        let below = match partition.replication().is_replicated() {
            true => replica.log().start(),
            false => replica.high_watermark(),
        };
        let log = replica.log();
        let due = self.due_below(partition, below);
        if partition.writer().log_dir().room() != Room::Free
            || partition.writer().status().is_out_of_space
        {
            due.with_emptied_active(log)
        } else {
            due
        }
    }

    /// The segments below `below` that are due for deletion. While the oldest records are in the remote store, `retention.ms` and
    /// `retention.bytes` are ignored here, because the partition's uploader applies them.
    fn due_below(&self, partition: &HostedPartition, below: Offset) -> DueSegments {
        let (replica, mut rules) = (partition.replica(), topic_rules(partition));
        let remote = remote_log(&self.context.newest_image(), partition.id());
        if remote.is_some_and(|pointer| pointer.end > replica.log().start()) {
            (rules.bytes, rules.ms) = (None, None);
        }
        let now = self.context.judging_time();
        let due = DueSegments::of(replica.log(), rules, below, now);
        match last_of_unknown_age(partition, &due) {
            Some(base_offset) => DueSegments::of(replica.log(), rules, base_offset, now),
            None => due,
        }
    }

    /// Runs one round of deletion. Returns false if it deleted nothing; the next retention check then tries again.
    async fn delete_due(&self, partition: &Rc<HostedPartition>) -> bool {
        let is_roll_due = || self.due(partition).is_active_due() || self.is_roll_overdue(partition);
        partition.writer().roll_if(is_roll_due).await;
        let due = self.due(partition);
        partition.log_mut().plan_start(due.start());
        if due.reasons().is_empty() || !self.store_start(partition, due.bases()).await {
            return false;
        }
        let dropped = partition.log_mut().drop_below(due.start());
        partition.report_to_sessions();
        let has_forgotten = partition.replica_mut().forget_deleted_transactions();
        self.count_deleted(due.reasons(), &dropped);
        self.delete_files(partition, &dropped).await;
        if has_forgotten {
            // The checkpoint removes the deleted segments' `.txnindex` files. If it fails, the next checkpoint removes them.
            drop(partition.checkpoint().await);
        }
        true
    }

    /// Checkpoints the planned log start offset, and retries while disk space or another resource is exhausted. Returns whether it succeeded.
    /// `bases` are the base offsets of the segments below that offset.
    async fn store_start(&self, partition: &Rc<HostedPartition>, bases: &[Offset]) -> bool {
        loop {
            match deletion_reserve::checkpoint(partition, bases.to_vec()).await {
                Ok(()) => return true,
                Err(PartitionError::Checkpoint(error))
                    if error.shortage().is_some() && !self.context.is_stopping() =>
                {
                    executor::sleep(Duration::from_millis(DELETION_RETRY_MS)).await;
                }
                Err(_) => return false,
            }
        }
    }

    fn count_deleted(&self, due: &[Due], dropped: &[Rc<SealedSegment>]) {
        for (why, segment) in due.iter().zip(dropped) {
            let why = match why {
                Due::LogStart => Deletion::DeleteRecords,
                Due::Size => Deletion::RetentionBytes,
                Due::Age => Deletion::RetentionMs,
            };
            self.context
                .metrics()
                .count_deleted(why, 1, segment.size().0);
        }
    }

    /// Warns once if a timestamp in the future blocks time-based retention of the log.
    fn warn_of_future_timestamp(&self, partition: &HostedPartition, warned: &FxHashSet<LogId>) {
        let has_limit = topic_rules(partition).ms.is_some();
        let newest = oldest_segment_timestamp(partition.replica().log());
        let is_future = has_limit && newest > self.context.stamping_time();
        if is_future && !warned.contains(&partition.log_id()) {
            let (topic, index) = (partition.topic(), partition.id().partition);
            tracing::warn!(%topic, partition = %index, timestamp = %newest, "the oldest segment has a timestamp in the future; time-based retention deletes \
                 nothing until retention.ms after that timestamp");
        }
        if is_future {
            self.held_by_future.borrow_mut().insert(partition.log_id());
        }
    }
}

/// The last due segment, if it is due by age and may be damaged. Its missing records may be newer
/// than its intact ones, so it expires only together with the next segment.
fn last_of_unknown_age(partition: &HostedPartition, due: &DueSegments) -> Option<Offset> {
    let (&base_offset, &reason) = due.bases().last().zip(due.reasons().last())?;
    let to_copy_again = partition.health().damage();
    let may_be_damaged = partition.repair_state(base_offset).is_some()
        || to_copy_again.is_some_and(|damage| damage.from < due.start());
    (reason == Due::Age && may_be_damaged && !due.is_active_due()).then_some(base_offset)
}

/// The topic's retention limits. As in Kafka, they apply only if `cleanup.policy` includes `delete`.
pub(crate) fn topic_rules(partition: &HostedPartition) -> RetentionRules {
    let config = partition.config();
    let deletes = config.cleanup_policy.delete;
    RetentionRules {
        bytes: config.retention_bytes.filter(|_| deletes),
        ms: config.retention_ms.filter(|_| deletes),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::hosted::partition::damaged_segments::RepairState;
    use crate::test_shard::{TestShard, file_count, stored_checkpoint};
    use corelog_base::model::NodeId;
    use corelog_io::fs;

    fn start(partition: &HostedPartition) -> Offset {
        partition.replica().log().start()
    }

    #[test]
    fn a_new_log_start_offset_is_visible_only_after_it_is_checkpointed() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("retention.bytes", "1")]).await;
            shard.fill_segments(&partition, 3).await;
            let lock = partition.directory().lock().await;
            shard.parts.retention.expire_all_partitions().await;
            shard.pass(5).await;
            assert_eq!(
                (start(&partition), file_count(&partition, ".log")),
                (Offset(0), 3)
            );
            drop(lock);
            shard.pass(5).await;
            assert_eq!(
                (start(&partition), file_count(&partition, ".log")),
                (Offset(2), 1)
            );
            assert_eq!(stored_checkpoint(&partition).log_start_offset, Offset(2));
        });
    }

    #[test]
    fn a_log_start_offset_that_rises_during_a_deletion_is_checkpointed_too() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 3).await;
            shard.pass(1).await;
            let lock = partition.directory().lock().await;
            shard.parts.retention.follow_start(&partition, Offset(1));
            shard.pass(1).await;
            shard.parts.retention.follow_start(&partition, Offset(2));
            drop(lock);
            shard.pass(1).await;
            assert_eq!(file_count(&partition, ".log"), 1);
            assert_eq!(stored_checkpoint(&partition).log_start_offset, Offset(2));
        });
    }

    #[test]
    fn a_fully_expired_log_continues_at_its_log_end_offset() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("retention.ms", "10000")]).await;
            shard.produce(&partition, 10).await.unwrap();
            for expected in [0, 1] {
                shard.pass(6).await;
                shard.parts.retention.expire_all_partitions().await;
                shard.pass(1).await;
                assert_eq!(start(&partition), Offset(expected));
            }
            assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(1));
        });
    }

    #[test]
    fn records_that_await_their_repair_expire_only_with_the_next_segment() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("retention.ms", "50000")]).await;
            shard.fill_segments(&partition, 2).await;
            shard.pass(100).await;
            shard.fill_segments(&partition, 3).await;
            shard
                .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
                .await;
            fs::remove_file(Path::new("/data/t-0/00000000000000000002.log")).unwrap();
            let shard = shard.restart().await;
            let partition = shard.parts.table.get(partition.id()).unwrap();
            let due_start = || {
                let retention = &shard.parts.retention;
                retention.due_below(&partition, Offset(5)).start()
            };
            assert_eq!(due_start(), Offset(1));
            partition.set_repair_state(Offset(2), Some(RepairState::Lost));
            assert_eq!(due_start(), Offset(1));
            partition.set_repair_state(Offset(2), None);
            assert_eq!(due_start(), Offset(3));
            partition.report_damage(Offset(2), &shard.parts.context);
            assert_eq!(due_start(), Offset(1));
            shard.pass(100).await;
            assert_eq!(due_start(), Offset(4));
        });
    }

    #[test]
    fn records_are_deleted_up_to_the_high_watermark_and_no_further() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _unacknowledged = shard.produce(&partition, 10);
            let delete = |before| shard.parts.retention.delete_before(partition.id(), before);
            assert!(delete(DeleteBefore::Offset(Offset(2))).await.is_err());
            assert_eq!(
                delete(DeleteBefore::HighWatermark).await.unwrap(),
                Offset(1)
            );
        });
    }
}
