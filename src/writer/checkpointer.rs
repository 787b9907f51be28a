//! Writes partition checkpoints. A checkpoint holds what recovery needs to start at the position where the log ended when it was taken.
//!
//! ```text
//! take a snapshot of the log's end, without yielding
//!   -> write the log into its segments and sync them, up to that point
//!     -> write the checkpoint under the directory lock, unless a later one has been written already
//! ```

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::command::PartitionError;
use crate::context::ShardContext;
use crate::hosted::checkpoints::{Checkpointed, SavedPoint};
use crate::hosted::partition::HostedPartition;
use crate::write::queue::WriteQueue;
use crate::write::syncer::Syncer;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_storage::appender::Urgency;
use corelog_storage::snapshot::Snapshot;

/// How long a checkpoint that nobody waits for, and that finds no room, waits before it is tried again.
const CHECKPOINT_RETRY_MS: u64 = 1_000;

pub struct Checkpointer {
    context: Rc<ShardContext>,
    queue: Rc<WriteQueue>,
    syncer: Rc<Syncer>,
}

impl Checkpointer {
    pub fn new(
        context: &Rc<ShardContext>,
        queue: &Rc<WriteQueue>,
        syncer: &Rc<Syncer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            syncer: syncer.clone(),
        })
    }

    /// Completes when a checkpoint of everything appended so far, or of more, is on disk.
    pub async fn checkpoint(&self, partition: &Rc<HostedPartition>) -> Result<(), PartitionError> {
        let checkpoints = partition.checkpoints();
        let _under_way = checkpoints.begin();
        partition.until(HostedPartition::is_sealed_up).await?;
        let (number, mut snapshot) = (checkpoints.on_taken(), snapshot_of(partition));
        // Of the moment of the snapshot: what is appended while it waits for its fdatasync, it does not cover.
        let at = self.context.clock().monotonic();
        let size_bytes = partition.replica().log().size_bytes();
        if !Planted::CheckpointAhead.is_here() {
            self.await_sync(partition, snapshot.offset()).await?;
        }
        if Planted::ProducerSnapshotAhead.is_here() {
            // Much is appended meanwhile, as where others use the directory for long.
            executor::sleep(Duration::from_millis(500)).await;
            snapshot.take_producers_again(partition.replica().producers());
        }
        let turn = partition.directory().lock().await;
        let turn = turn.ok_or_else(|| partition.why_gone())?;
        partition.check_usable()?;
        let (segment, saved) = snapshot.saves();
        let point = SavedPoint {
            offset: snapshot.offset(),
            segment,
            log_start: snapshot.log_start(),
            high_watermark: snapshot.raise_high_watermark(partition.replica().confirmed_end()),
        };
        let transaction_indexes = snapshot.transaction_indexes();
        if !checkpoints.is_news(number, point, transaction_indexes.is_some()) {
            return Ok(());
        }
        if !partition.replica().log().may_save_indexes(segment) {
            // Sealed meanwhile, and its index files are whole.
            snapshot.leave_indexes();
        }
        let before = checkpoints.last().offset;
        let written = turn.change(move |dir| snapshot.write(dir, before)).await;
        match written {
            Ok(()) => {
                let mut replica = partition.replica_mut();
                replica.log_mut().on_indexes_saved(segment, saved);
                if let Some(files) = transaction_indexes {
                    replica
                        .producers_mut()
                        .transactions_mut()
                        .aborted_mut()
                        .on_saved(files);
                }
                let checkpointed = Checkpointed {
                    offset: point.offset,
                    high_watermark: point.high_watermark,
                    at,
                    size_bytes,
                };
                checkpoints.on_written(number, point, checkpointed);
                drop(turn);
                Ok(())
            }
            Err(_) if partition.is_gone() => Err(partition.why_gone()),
            Err(error) => {
                if error.shortage().is_none() {
                    self.context.log_dir().fail(&error);
                }
                let retry_at =
                    self.context.clock().monotonic() + Duration::from_millis(CHECKPOINT_RETRY_MS);
                checkpoints.put_off(retry_at);
                Err(PartitionError::Checkpoint(Arc::new(error)))
            }
        }
    }

    /// Completes when the segments are synced up to `offset`.
    async fn await_sync(
        &self,
        partition: &Rc<HostedPartition>,
        offset: Offset,
    ) -> Result<(), PartitionError> {
        if Planted::RecoveryPointByJournalSync.is_here() {
            let marks = |it: &HostedPartition| {
                let replica = it.replica();
                (
                    replica.log().durable(),
                    replica.log().marks().durable_synced(),
                )
            };
            partition.until(|it| marks(it).0.offset >= offset).await?;
            self.syncer.request(partition);
            self.queue.write_back(partition, Urgency::Awaited);
            return partition.until(|it| marks(it).1.offset >= offset).await;
        }
        self.queue.write_back(partition, Urgency::Awaited);
        partition.until_in_segment(offset).await?;
        self.syncer.sync_segments(partition, offset).await
    }
}

fn snapshot_of(partition: &HostedPartition) -> Snapshot {
    let replica = partition.replica();
    Snapshot::take(
        partition.id(),
        replica.log(),
        replica.producers(),
        replica.confirmed_end(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, stored_checkpoint};

    #[test]
    fn a_checkpoint_syncs_the_log_and_stores_the_high_watermark_apart_from_the_end() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 100).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _unconfirmed = shard.produce(&partition, 100);
            shard
                .parts
                .checkpointer
                .checkpoint(&partition)
                .await
                .unwrap();
            assert_eq!(
                partition.replica().log().marks().segment_synced().offset,
                Offset(2)
            );
            let stored = stored_checkpoint(&partition);
            assert_eq!(
                (stored.high_watermark.offset, stored.recovery_point.offset),
                (Offset(1), Offset(2))
            );
        });
    }

    #[test]
    fn a_checkpoint_that_finds_no_room_is_put_off_and_breaks_nothing() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 100).await.unwrap();
            let checkpoint = || shard.parts.checkpointer.checkpoint(&partition);
            shard.disk.set_full(true);
            assert!(matches!(
                checkpoint().await,
                Err(PartitionError::Checkpoint(_))
            ));
            assert!(
                !partition
                    .checkpoints()
                    .may_begin(shard.parts.context.clock().monotonic())
            );
            shard.disk.set_full(false);
            checkpoint().await.unwrap();
            assert!(!partition.is_behind());
        });
    }
}
