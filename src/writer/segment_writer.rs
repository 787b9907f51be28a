//! Writes chunks (aligned buffers of appended batches) to their segments, and handles the completions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::activity::Activity;
use crate::context::WriterContext;
use crate::partition::OpenPartition;
use crate::sealer::Sealer;
use crate::syncer::Syncer;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::{PAGE_BYTES, SHORTAGE_RETRY_MS};
use corelog_io::disk::{DiskError, OpenMode};
use corelog_io::executor;
use corelog_io::os_error::Shortage;
use corelog_io::planted::Planted;
use corelog_storage::appender::{TailWrite, Urgency};
use corelog_storage::segment::segment_key::SegmentKey;

pub struct SegmentWriter {
    context: Rc<WriterContext>,
    syncer: Rc<Syncer>,
    sealer: Rc<Sealer>,
    activity: Rc<Activity>,
}

impl SegmentWriter {
    pub fn new(
        context: &Rc<WriterContext>,
        syncer: &Rc<Syncer>,
        sealer: &Rc<Sealer>,
        activity: &Rc<Activity>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            syncer: syncer.clone(),
            sealer: sealer.clone(),
            activity: activity.clone(),
        })
    }

    /// Completes when the chunk is written and the log has recorded that, or when the write has failed.
    pub async fn perform(&self, partition: &Rc<OpenPartition>, write: TailWrite, urgency: Urgency) {
        let size_bytes = write.chunk.padded_len();
        // During a follower's catch-up, rate-limit only the writes that an ack waits for. Background writes are exempt, because all partitions
        // wait for the memory that they free. A write of one page, which two consecutive appends share, is exempt because it delays no other write.
        let is_paced =
            partition.is_paced() && urgency == Urgency::Awaited && size_bytes > PAGE_BYTES;
        let slot = if is_paced {
            Some(self.context.disk().admit_catch_up(size_bytes).await)
        } else {
            None
        };
        let started = self.context.clock().monotonic();
        let written = self.write(partition, &write).await;
        drop(slot);
        let now = self.context.clock().monotonic();
        if let Err(error) = written {
            return partition.fail(&error);
        }
        self.context
            .metrics()
            .record_disk_write(size_bytes, now.since(started).as_nanos() as u64);
        self.context
            .disk()
            .on_write_completed(now.since(started), now);
        if partition.is_closed() {
            return;
        }
        self.activity.on_written(size_bytes);
        partition.replica_mut().log_mut().on_written(write.id);
        self.context
            .cache()
            .admit_chunks(partition.replica().log().tail());
        self.syncer.on_written(partition, size_bytes, now);
        self.sealer.seal_written(partition);
        self.syncer.sync_ahead(now, is_paced);
    }

    /// Writes the chunk. Retries after a lack of file descriptors or kernel memory, because the batches already have offsets and cannot be refused.
    async fn write(&self, partition: &OpenPartition, write: &TailWrite) -> Result<(), DiskError> {
        let mut was_short = false;
        let result = loop {
            let error = match self.try_write(partition, write).await {
                Ok(()) => break Ok(()),
                Err(_) if Planted::FailedWriteAcknowledged.is_here() => break Ok(()),
                Err(error) => error,
            };
            let is_retriable = match error.shortage() {
                Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => true,
                // The space is preallocated, so a lack of space is a fault of the file system.
                Some(Shortage::Space) | None => false,
            };
            if !is_retriable || partition.check_usable().is_err() {
                break Err(error);
            }
            self.context.metrics().count(Counter::ShortageRetries, 1);
            was_short = true;
            let error = Arc::new(error);
            if partition.on_shortage(error.clone()) {
                let (topic, index) = (partition.topic(), partition.id().partition);
                tracing::debug!(%topic, partition = %index, %error, "a write is pending");
            }
            executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
        };
        if was_short {
            partition.end_shortage();
        }
        result
    }

    async fn try_write(
        &self,
        partition: &OpenPartition,
        write: &TailWrite,
    ) -> Result<(), DiskError> {
        let key = SegmentKey::appended(partition.log_id(), write.segment);
        let file = match self.context.files().opened(key) {
            Some(file) => file,
            None => {
                let path = partition.replica().log().segment_path(write.segment);
                self.context
                    .files()
                    .get(key, &path, OpenMode::Existing)
                    .await?
            }
        };
        if Planted::AckBeforeWrite.is_here() {
            let (chunk, position) = (write.chunk.clone(), write.position);
            let write = async move { file.write(&chunk, position).await };
            executor::spawn_local(write).detach();
            return Ok(());
        }
        let written = file.write(&write.chunk, write.position);
        self.context.disk_activity().write(written).await
    }
}
