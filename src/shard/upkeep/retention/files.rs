//! Deletes the files of the segments that have left a log.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::Retention;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::Offset;
use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_files;
use corelog_storage::producers::roll_snapshot;
use corelog_storage::reading::retired_files::Retired;
use corelog_storage::segment::sealed_segment::SealedSegment;

/// The most segments that are renamed under one hold of the directory lock, which appends need to roll and to preallocate.
const SEGMENTS_PER_STEP_MAX: usize = 8;

impl Retention {
    pub(in crate::upkeep) async fn delete_files(
        &self,
        partition: &Rc<HostedPartition>,
        dropped: &[Rc<SealedSegment>],
    ) {
        let _deletion = partition.sealed_files().begin_deletion();
        let (topic, index) = (partition.topic(), partition.id().partition);
        let start = partition.replica().log().local_start();
        if partition.has_evicted() {
            tracing::info!(%topic, partition = %index, segments = dropped.len(), local_start = %start, "evicting uploaded segments");
        } else {
            tracing::info!(%topic, partition = %index, segments = dropped.len(), log_start = %start, "deleting old segments");
        }

        for segments in dropped.chunks(SEGMENTS_PER_STEP_MAX) {
            for segment in segments {
                let key = segment.key(partition.log_id());
                partition.uncache_segment(key, &self.context);
                self.context.files().retire(Retired::Segment(key)).await;
            }
            let Some(lock) = partition.directory().lock().await else {
                return;
            };
            let bases = Vec::from_iter(segments.iter().map(|segment| segment.base_offset()));
            let renamed = lock.change(move |directory| (rename_all(directory, &bases), bases));
            let (renamed, bases) = renamed.await;
            drop(lock);
            if let Err(error) = renamed {
                tracing::warn!(%error, "cannot delete old segments; retrying at the next start");
            }
            // Skip the delay if the writer has no space for a new segment. That can happen before the disk counts as full.
            let delay = if partition.writer().status().is_out_of_space {
                Duration::ZERO
            } else {
                Duration::from_millis(partition.config().file_delete_delay_ms)
            };
            self.remover
                .remove_after(delay, partition.directory().path(), bases);
            if delay.is_zero() {
                self.remover.remove_due();
            }
        }
    }
}

fn rename_all(directory: &Path, bases: &[Offset]) -> Result<(), FileError> {
    for &base in bases {
        match partition_files::rename_deleted(directory, base) {
            // The longer file name may need a new directory block, which a full disk lacks. Remove the files at once instead.
            Err(error) if error.is_disk_full() => partition_files::remove_segment(directory, base)?,
            renamed => renamed?,
        }
        roll_snapshot::remove(directory, base)?;
    }
    Ok(())
}
