//! Changes the files of a partition's log as `truncations` orders: removes records, or fills a gap.
//!
//! ```text
//! the replica has no replication subscription to a leader, so nothing more is appended
//!   -> a checkpoint is taken: the writes in flight have completed, and everything is synced and sealed
//!     -> the partition is closed: its appender, cached chunks, open files and read blocks are dropped, and all its tasks end
//!       -> its journal entries are revoked, and then the files are truncated durably (`storage::recovery::truncation`)
//!         -> the log is reopened at the new recovery point, under a new `LogId`, in the role that the image assigns
//! ```
//!
//! `tail` takes a shorter way if no checkpoint has seen the removed records.
//!
//! So no state in memory can refer to the removed records, and their file positions are not written again until the truncation is durable.

use std::path::Path;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::{OpenReason, PartitionTable};
use crate::lifecycle::closed::Closed;
use crate::lifecycle::hosting::Hosting;
use crate::partition_error::PartitionError;
use corelog_base::metrics::Counter;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_partition::recovery::facts::Damage;
use corelog_partition::recovery::removal::{Remainder, Removal};
use corelog_storage::recovery::gap::Gap;
use corelog_storage::recovery::truncation;
use corelog_storage::recovery::truncation::{KnownFiles, Removed, TruncationRules};
use corelog_storage::recovery::truncation_error::TruncationError;

mod tail;

#[derive(Debug, thiserror::Error)]
pub enum NotTruncated {
    /// The log is unchanged.
    #[error(transparent)]
    Refused(#[from] PartitionError),
    /// The log may be partly truncated. The next attempt completes the truncation.
    #[error(transparent)]
    Failed(#[from] TruncationError),
}

pub struct Truncator {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    hosting: Rc<Hosting>,
}

impl Truncator {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        hosting: &Rc<Hosting>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            hosting: hosting.clone(),
        })
    }

    /// Durably performs `removal`, and returns the new log end offset. Unless nothing was to be removed, the partition table has a new
    /// `HostedPartition`, or the partition is pending (not open). `lock` comes from [`Hosting::lock`]. Panics on a leader.
    pub async fn remove(
        &self,
        partition: &Rc<HostedPartition>,
        removal: Removal,
        lock: &FifoLockGuard,
    ) -> Result<Offset, NotTruncated> {
        assert!(
            partition.leader_epoch().is_err(),
            "a leader never truncates"
        );
        let (id, start) = (partition.id(), partition.replica().log().start());
        tracing::debug!(topic = %partition.topic(), partition = %id.partition, proofs = ?removal.proofs, set_aside_from = ?removal.set_aside_from, "removing records");
        let saved_from = (removal.set_aside_from).map(|from| partition.segment_around(from).start);
        let new_start = match &removal.remainder {
            &Remainder::Below { to, floor } => {
                return self.truncate(partition, to, floor, saved_from, lock).await;
            }
            Remainder::NothingAt(at) => *at,
            Remainder::Evicted => start,
            Remainder::Reset(state) => state.log_start,
        };
        let empty = move |dir: &Path, _: &KnownFiles| {
            if let Some(from) = saved_from {
                truncation::set_segments_aside(dir, from)?;
            }
            match removal.remainder {
                Remainder::Reset(state) => truncation::reset(dir, &state),
                Remainder::Evicted => truncation::remove_local_records(dir, id, start),
                _ => truncation::start_over(dir, id, new_start),
            }
        };
        self.settle(partition).await?;
        self.close_and_change(partition, new_start, None, lock, empty)
            .await
    }

    /// Appends empty batches of `epoch` up to the offset `to`. Otherwise like `remove`.
    pub async fn fill_gap(
        &self,
        partition: &Rc<HostedPartition>,
        to: Offset,
        epoch: LeaderEpoch,
        lock: &FifoLockGuard,
    ) -> Result<Offset, NotTruncated> {
        self.settle(partition).await?;
        let gap = {
            let (replica, now) = (partition.replica(), self.context.stamping_time());
            Gap::new(replica.log().end(), to, epoch, replica.producers(), now)
        };
        let fill = move |dir: &Path, _: &KnownFiles| Ok(gap.fill(dir)?);
        self.close_and_change(partition, Offset::ZERO, None, lock, fill)
            .await
    }

    /// Deletes the records from `to` on, without a proof.
    #[cfg(test)]
    pub async fn truncate_to(
        &self,
        partition: &Rc<HostedPartition>,
        to: Offset,
        lock: &FifoLockGuard,
    ) -> Result<Offset, NotTruncated> {
        self.truncate(partition, to, None, None, lock).await
    }

    /// Truncates to `to`, or to the nearest possible offset below it. Sets aside what it removes from the segment `saved_from` on.
    async fn truncate(
        &self,
        partition: &Rc<HostedPartition>,
        to: Offset,
        verified_from: Option<Offset>,
        saved_from: Option<Offset>,
        lock: &FifoLockGuard,
    ) -> Result<Offset, NotTruncated> {
        let end = partition.replica().log().end().offset;
        if to >= end {
            return Ok(end);
        }
        if saved_from.is_none()
            && verified_from.is_none()
            && let Some(end) = self.truncate_tail(partition, to, lock).await?
        {
            return Ok(end);
        }
        let (producers, config) = (partition.replica().producers().clone(), partition.config());
        let rules = TruncationRules {
            index_interval_bytes: config.index_interval_bytes,
            is_compacted: config.cleanup_policy.compact,
            verified_from,
        };
        self.settle(partition).await?;
        self.close_and_change(
            partition,
            Offset::ZERO,
            Some(to),
            lock,
            move |dir, known| {
                let removed = match saved_from {
                    None => Removed::Discard,
                    Some(segment) if segment <= to => Removed::SetAside,
                    Some(segment) => {
                        truncation::set_segments_aside(dir, segment)?;
                        Removed::Discard
                    }
                };
                truncation::truncate_known(dir, known, to, producers, rules, removed)
            },
        )
        .await
    }

    /// Completes when the whole log is synced and sealed. Call `close_and_change` right after it.
    async fn settle(&self, partition: &HostedPartition) -> Result<(), PartitionError> {
        let epoch = self.newest_epoch(partition);
        match partition.checkpoint().await {
            // Continue without the checkpoint: the log is synced anyway, and the truncation may free the disk space that the checkpoint lacked.
            Err(PartitionError::Checkpoint(error)) if error.shortage().is_some() => {}
            settled => settled?,
        }
        self.check_unchanged(partition, epoch)
    }

    /// Closes the partition, runs `change_files` on its directory and reopens it. The change may raise the log start offset to `start`.
    /// If it only removes the records from `truncated_to` on, the log is reopened without a recovery.
    async fn close_and_change(
        &self,
        partition: &Rc<HostedPartition>,
        start: Offset,
        truncated_to: Option<Offset>,
        lock: &FifoLockGuard,
        change_files: impl FnOnce(&Path, &KnownFiles) -> Result<Offset, TruncationError>
        + Send
        + 'static,
    ) -> Result<Offset, NotTruncated> {
        let (id, damage) = (partition.id(), partition.health().damage());
        let known = truncated_to
            .and_then(|to| Closed::of(partition).map(|known| (known, known.bases_from(to))));
        let (known, tail) = known.unzip();
        let image = self.context.newest_image();
        let agreed = image.partition(id).map_or(start, |state| state.log_start);
        let start = start.max(partition.replica().log().start()).max(agreed);
        let open_reason = |damage| OpenReason::Truncation { start, damage };
        self.table
            .set_pending(id, open_reason(damage), PartitionError::NotLeader);
        self.hosting.close(partition, &PartitionError::NotLeader);
        let closed = partition.writer().close().await;
        let table_point = Some(partition.sealed_files().table_point());
        let files = KnownFiles { tail, table_point };
        let truncated = match closed.truncate(move |dir| change_files(dir, &files)).await {
            Ok(truncated) => truncated,
            Err(offline) => {
                let why = partition.error_for(offline);
                self.table.set_pending(id, open_reason(damage), why.clone());
                return Err(why.into());
            }
        };
        self.report(partition, truncated.as_ref().copied());
        let is_left = |damage: &Damage| !truncated.as_ref().is_ok_and(|end| *end <= damage.from);
        let open_reason = open_reason(damage.filter(is_left));
        if let Some(why) = partition.writer().log_dir().failure() {
            self.table
                .set_pending(id, open_reason, PartitionError::LogDirOffline(why));
        } else {
            let known = known
                .zip(truncated.as_ref().ok())
                .map(|(known, end)| known.truncated_to(*end));
            self.hosting.reopen(id, open_reason, known, lock).await;
        }
        Ok(truncated?)
    }

    fn newest_epoch(&self, partition: &HostedPartition) -> Option<LeaderEpoch> {
        Some(
            self.context
                .newest_image()
                .partition(partition.id())?
                .leader_epoch,
        )
    }

    fn is_elected(&self, partition: &HostedPartition) -> bool {
        let image = self.context.newest_image();
        (image.partition(partition.id()))
            .is_some_and(|state| state.leader == Some(self.context.me()))
    }

    /// Fails if the leadership has changed: the new leader, which may be this replica, may need records that the truncation would remove.
    fn check_unchanged(
        &self,
        partition: &HostedPartition,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(), PartitionError> {
        let has_changed = self.newest_epoch(partition) != epoch || partition.leader_epoch().is_ok();
        if has_changed || self.context.is_stopping() {
            return Err(PartitionError::NotLeader);
        }
        Ok(())
    }

    /// Logs the result of a truncation. A disk failure takes the log directory offline.
    fn report(&self, partition: &HostedPartition, truncated: Result<Offset, &TruncationError>) {
        let end = partition.replica().log().end().offset;
        let (topic, index) = (partition.topic(), partition.id().partition);
        match truncated {
            Ok(to) if self.is_elected(partition) && to > end => {
                tracing::warn!(%topic, partition = %index, from = %end, %to, "the elected replica's log was too short; it continues at a later offset");
            }
            Ok(to) => {
                self.context.metrics().count(Counter::LogTruncations, 1);
                tracing::info!(%topic, partition = %index, from = %end, %to, "truncated a log");
            }
            Err(TruncationError::File(error)) if error.shortage().is_none() => {
                partition.writer().log_dir().fail(error)
            }
            Err(error) => {
                tracing::warn!(%topic, partition = %index, %error, "cannot truncate a log")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::DeleteBefore;
    use crate::test_shard::{TestShard, builder, file_count, sequenced, stored_checkpoint};
    use corelog_io::executor;
    use corelog_io::simulation::DiskFaults;
    use corelog_metadata::MetadataRecord;
    use futures_lite::future;
    use std::pin::pin;
    use std::sync::Arc;
    use std::time::Duration;

    async fn truncate(
        shard: &TestShard,
        partition: &Rc<HostedPartition>,
        to: i64,
    ) -> Result<Offset, NotTruncated> {
        let lock = shard.parts.hosting.lock().await;
        shard
            .parts
            .roles
            .resign(partition, &PartitionError::NotLeader);
        shard
            .parts
            .truncator
            .truncate_to(partition, Offset(to), &lock)
            .await
    }

    #[test]
    fn a_truncation_keeps_in_flight_writes_below_its_offset_and_drops_the_others_for_good() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.disk.set_faults(DiskFaults {
                stalls: 1.0,
                stall: Duration::from_secs(2),
                ..DiskFaults::default()
            });
            let _unacknowledged = [5_000; 4].map(|bytes| shard.produce(&partition, bytes));
            executor::sleep(Duration::from_millis(1)).await;
            shard.disk.set_faults(DiskFaults::default());
            assert!(!partition.replica().log().is_all_durable());
            assert_eq!(truncate(&shard, &partition, 2).await.unwrap(), Offset(2));
            assert_eq!(shard.produce(&partition, 5_000).await.unwrap(), Offset(2));
            shard.pass(5).await;
            assert_eq!(
                shard.restart().await.offsets(&partition, 0).await.unwrap(),
                [0, 1, 2]
            );
        });
    }

    #[test]
    fn a_truncation_in_a_sealed_segment_rolls_back_segments_cache_epochs_producers_and_checkpoint()
    {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            for sequence in 0..5 {
                shard
                    .append(&partition, sequenced(sequence, 400_000))
                    .await
                    .unwrap();
                shard.elect(&partition, Some(TestShard::NODE)).await;
            }
            assert_eq!(file_count(&partition, ".log"), 3);
            assert_eq!(truncate(&shard, &partition, 1).await.unwrap(), Offset(1));
            assert_eq!(
                (
                    file_count(&partition, ".log"),
                    file_count(&partition, ".producers")
                ),
                (1, 1)
            );
            assert_eq!(shard.parts.context.cache().bytes(), 0);
            assert_eq!(
                stored_checkpoint(&partition).high_watermark.offset,
                Offset(1)
            );
            let partition = shard.parts.table.get(partition.id()).unwrap();
            assert_eq!(partition.replica().log().epochs().entries().len(), 1);
            assert!(shard.append(&partition, sequenced(2, 10)).await.is_err());
            shard.append(&partition, sequenced(1, 10)).await.unwrap();
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
        });
    }

    #[test]
    fn a_truncation_at_the_log_end_is_a_no_op_and_one_below_the_log_start_is_harmless() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 2).await;
            shard
                .parts
                .retention
                .delete_before(partition.id(), DeleteBefore::Offset(Offset(1)))
                .await
                .unwrap();
            assert_eq!(truncate(&shard, &partition, 9).await.unwrap(), Offset(2));
            assert!(!partition.is_gone());
            assert!(matches!(
                truncate(&shard, &partition, 0).await,
                Err(NotTruncated::Failed(TruncationError::BelowStart { .. }))
            ));
            assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(2));
        });
    }

    #[test]
    fn a_truncation_waits_neither_for_a_creation_nor_for_a_deletion() {
        TestShard::run(async |shard| {
            let (partition, other) = (shard.create("t", &[]).await, shard.create("u", &[]).await);
            let deletion = MetadataRecord::TopicDeleted {
                topic_id: other.id().topic.0.as_u128(),
            };
            for record in [TestShard::creation("new", &[]), deletion] {
                let partition = shard.parts.table.get(partition.id()).unwrap();
                shard.produce(&partition, 10).await.unwrap();
                shard.pass(1).await;
                shard.disk.set_faults(DiskFaults {
                    stalls: 1.0,
                    stall: Duration::from_secs(2),
                    ..DiskFaults::default()
                });
                let mut applied = pin!(shard.apply(record));
                shard.pass(1).await;
                shard.disk.set_faults(DiskFaults::default());
                assert_eq!(truncate(&shard, &partition, 0).await.unwrap(), Offset(0));
                assert!(future::poll_once(&mut applied).await.is_none());
                applied.await;
            }
        });
    }

    #[test]
    fn a_truncated_log_does_not_keep_a_config_that_only_a_preview_had() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let segment_bytes = partition.config().segment_bytes;
            shard.produce(&partition, 10).await.unwrap();
            let change = MetadataRecord::TopicSettingsReplaced {
                topic_id: partition.id().topic.0.as_u128(),
                settings: vec![("segment.bytes".into(), (2 * segment_bytes).to_string())],
            };
            let preview = shard.parts.context.image().apply(&[change]).unwrap();
            shard.parts.applier.preview(&Arc::new(preview));
            assert_eq!(truncate(&shard, &partition, 0).await.unwrap(), Offset(0));
            // Apply another metadata update. Its delta has no config change, because the change was reverted before it.
            shard.create("u", &[]).await;
            let reopened = shard.parts.table.get(partition.id()).unwrap();
            assert_eq!(reopened.config().segment_bytes, segment_bytes);
        });
    }

    #[test]
    fn a_log_can_be_truncated_on_a_full_disk() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            for sequence in 0..8 {
                shard
                    .append(&partition, sequenced(sequence, 10))
                    .await
                    .unwrap();
                shard.elect(&partition, Some(TestShard::NODE)).await;
            }
            partition.checkpoint().await.unwrap();
            shard.disk.set_full(true);
            assert_eq!(truncate(&shard, &partition, 1).await.unwrap(), Offset(1));
            shard.disk.set_full(false);
            assert_eq!(
                shard.append(&partition, sequenced(1, 10)).await.unwrap(),
                Offset(1)
            );
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
        });
    }

    #[test]
    fn a_truncation_in_the_batch_that_holds_the_log_start_offset_ends_at_that_offset() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let now = shard.parts.context.clock().now();
            let three = builder(10).record(now, None, None).record(now, None, None);
            shard
                .append(&partition, three.build().into())
                .await
                .unwrap();
            shard
                .parts
                .retention
                .delete_before(partition.id(), DeleteBefore::Offset(Offset(1)))
                .await
                .unwrap();
            assert_eq!(truncate(&shard, &partition, 2).await.unwrap(), Offset(1));
            assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(1));
        });
    }
}
