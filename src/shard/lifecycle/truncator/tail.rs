//! Runs a [`TailTruncation`]. The partition is closed and opened as in any truncation, but its successor is built from memory.

use std::rc::Rc;

use super::{NotTruncated, Truncator};
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::OpenReason;
use crate::lifecycle::replica_config::{log_settings, new_replica};
use crate::partition_error::PartitionError;
use corelog_base::model::Offset;
use corelog_io::atomic_file;
use corelog_io::event::Event;
use corelog_io::fifo_lock::FifoLockGuard;
use corelog_storage::log::Log;
use corelog_storage::producers::producer_state::ProducerState;
use corelog_storage::recovery::recover::FoundLog;
use corelog_storage::recovery::truncation::TailTruncation;
use corelog_storage::segment::sealed_segments::SealedSegments;
use corelog_storage::segment::segment_name::spare_file;
use corelog_writer::PartitionSetup;

impl Truncator {
    /// Returns the new log end offset, or `None` if the log is unchanged and needs the general truncation.
    pub(super) async fn truncate_tail(
        &self,
        partition: &Rc<HostedPartition>,
        to: Offset,
        lock: &FifoLockGuard,
    ) -> Result<Option<Offset>, NotTruncated> {
        let (id, writer, epoch) = (
            partition.id(),
            partition.writer(),
            self.newest_epoch(partition),
        );
        if to
            < writer
                .status()
                .recovery_point
                .max(partition.replica().high_watermark())
        {
            return Ok(None);
        }
        writer
            .sync_segments()
            .await
            .map_err(|error| partition.error_for(error))?;
        // Let the changes finish that wait for the directory, such as new loss marks.
        let directory = partition.directory().lock().await;
        self.check_unchanged(partition, epoch)?;
        let Some(truncation) = plan(partition, to) else {
            return Ok(None);
        };
        let open_reason = OpenReason::Truncation {
            start: partition.replica().log().start(),
            damage: None,
        };
        self.table
            .set_pending(id, open_reason, PartitionError::NotLeader);
        self.hosting.close(partition, &PartitionError::NotLeader);
        drop(directory);
        let sealed = partition
            .log_mut()
            .replace_sealed(SealedSegments::new(std::iter::empty()));
        let closed = writer.close().await;
        let has_spare = writer.has_spare();
        let truncated = closed.truncate(move |dir| {
            if has_spare {
                atomic_file::remove(&dir.join(spare_file()))?;
            }
            truncation.run(dir)
        });
        let error = match truncated.await {
            Ok(Ok((found, producers))) => {
                let end = found.end;
                self.report(partition, Ok(end));
                self.host_successor(partition, found, producers, sealed);
                return Ok(Some(end));
            }
            Ok(Err(error)) => {
                self.report(partition, Err(&error));
                error.into()
            }
            Err(offline) => partition.error_for(offline).into(),
        };
        for segment in sealed.iter() {
            segment.retire().await;
        }
        match writer.log_dir().failure() {
            Some(why) => {
                self.table
                    .set_pending(id, open_reason, PartitionError::LogDirOffline(why))
            }
            None => self.hosting.reopen(id, open_reason, None, lock).await,
        }
        Err(error)
    }

    fn host_successor(
        &self,
        closed: &HostedPartition,
        found: FoundLog,
        producers: ProducerState,
        sealed: SealedSegments,
    ) {
        let setup = PartitionSetup {
            id: closed.id(),
            topic: closed.topic().clone(),
            config: closed.config(),
            recovery_point: closed.writer().status().recovery_point,
            stored_high_watermark: closed.writer().stored_high_watermark(),
            changes: Event::new(),
        };
        let (directory, settings) = (
            closed.directory().path().to_owned(),
            log_settings(&setup.config),
        );
        let mut log = Log::open(
            self.hosting.new_log_id(),
            directory,
            settings,
            self.context.pool().clone(),
            found,
        );
        log.replace_sealed(sealed);
        let high_watermark = closed.replica().committed_mark().at_most(log.end());
        let marks = closed.replica().loss_marks().to_vec();
        let replica = new_replica(log, producers, high_watermark, marks, &setup, &self.context);
        let partition = self.hosting.start_writer(setup, replica);
        partition
            .sealed_files()
            .continue_table(closed.sealed_files());
        partition.writer().continue_checkpoints(closed.writer());
        self.hosting.serve(partition);
    }
}

fn plan(partition: &HostedPartition, to: Offset) -> Option<TailTruncation> {
    // After a failed checkpoint, the successor could not know which recovery point is on disk.
    let recovery_point = partition.writer().status().recovery_point;
    let is_plain = partition.writer().highest_point_if_tidy() == Some(recovery_point)
        && partition.sealed_files().are_as_in_memory()
        && partition.health().damage().is_none()
        && partition.damaged_ranges().is_empty();
    let replica = is_plain.then(|| partition.replica())?;
    TailTruncation::plan(
        replica.log(),
        replica.producers(),
        to,
        recovery_point,
        replica.high_watermark(),
    )
}
