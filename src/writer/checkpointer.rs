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

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::partition::OpenPartition;
use crate::partition::checkpoints::{Checkpointed, SavedPoint};
use crate::queue::WriteQueue;
use crate::syncer::Syncer;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_storage::appender::Urgency;
use corelog_storage::snapshot::Snapshot;

/// The back-off of background checkpoints after a failure.
const CHECKPOINT_RETRY_MS: u64 = 1_000;

pub struct Checkpointer {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    syncer: Rc<Syncer>,
}

impl Checkpointer {
    pub fn new(
        context: &Rc<WriterContext>,
        queue: &Rc<WriteQueue>,
        syncer: &Rc<Syncer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            syncer: syncer.clone(),
        })
    }

    /// Completes when a checkpoint is on disk that covers at least everything appended before this call.
    pub async fn checkpoint(&self, partition: &Rc<OpenPartition>) -> Result<(), WriteError> {
        let checkpoints = partition.checkpoints();
        let _in_flight = checkpoints.begin();
        partition.until(OpenPartition::is_sealed_up).await?;
        let (number, mut snapshot) = (checkpoints.on_taken(), snapshot_of(partition));
        checkpoints.raise_highest_point(snapshot.offset());
        // Read the time and the log size before the fdatasync, because the checkpoint does not cover the appends that arrive during it.
        let at = self.context.clock().monotonic();
        let size_bytes = partition.replica().log().size_bytes();
        if !Planted::CheckpointAhead.is_here() {
            self.await_sync(partition, snapshot.offset()).await?;
        }
        if Planted::ProducerSnapshotAhead.is_here() {
            // Injected bug for tests: let appends continue, as they do when another task holds the directory lock, and then capture the
            // producer state again.
            executor::sleep(Duration::from_millis(500)).await;
            snapshot.take_producers_again(partition.replica().producers());
        }
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or(WriteError::Closed)?;
        partition.check_usable()?;
        let (segment, saved) = snapshot.saves();
        let point = SavedPoint {
            offset: snapshot.offset(),
            segment,
            log_start: snapshot.log_start(),
            high_watermark: snapshot.raise_high_watermark(partition.replica().high_watermark()),
        };
        let transaction_indexes = snapshot.transaction_indexes();
        if !checkpoints.is_needed(number, point, transaction_indexes.is_some()) {
            return Ok(());
        }
        if !partition.replica().log().may_save_indexes(segment) {
            // The segment was sealed meanwhile, and its index files are complete.
            snapshot.leave_indexes();
        }
        partition.assert_synced(point.offset, "the recovery point");
        let before = checkpoints.last().offset;
        let written = lock.change(move |dir| snapshot.write(dir, before)).await;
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
                drop((replica, lock));
                partition.assert_invariants();
                Ok(())
            }
            Err(_) if partition.is_closed() => Err(WriteError::Closed),
            Err(error) => {
                if error.shortage().is_none() {
                    self.context.log_dir().fail(&error);
                }
                let retry_at =
                    self.context.clock().monotonic() + Duration::from_millis(CHECKPOINT_RETRY_MS);
                checkpoints.back_off(retry_at);
                Err(WriteError::Checkpoint(Arc::new(error)))
            }
        }
    }

    /// Completes when the segments are synced up to `offset`.
    pub async fn await_sync(
        &self,
        partition: &Rc<OpenPartition>,
        offset: Offset,
    ) -> Result<(), WriteError> {
        if Planted::RecoveryPointByJournalSync.is_here() {
            let marks = |partition: &OpenPartition| {
                let replica = partition.replica();
                (
                    replica.log().durable(),
                    replica.log().marks().durable_synced(),
                )
            };
            partition
                .until(|partition| marks(partition).0.offset >= offset)
                .await?;
            self.syncer.request(partition);
            self.queue.write_back(partition, Urgency::Awaited);
            return partition
                .until(|partition| marks(partition).1.offset >= offset)
                .await;
        }
        self.queue.write_back(partition, Urgency::Awaited);
        partition.until_in_segment(offset).await?;
        self.syncer.sync_segments(partition, offset).await
    }
}

fn snapshot_of(partition: &OpenPartition) -> Snapshot {
    let replica = partition.replica();
    Snapshot::take(
        partition.id(),
        replica.log(),
        replica.producers(),
        replica.high_watermark(),
    )
}
