//! Seals a rolled segment after its last write has completed: truncates the file to its exact length and writes its index files.

use std::rc::Rc;
use std::time::Duration;

use crate::checkpointer::Checkpointer;
use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::disk_guard::Room;
use crate::last_page::SegmentEnd;
use crate::partition::OpenPartition;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_io::disk::{DiskError, OpenMode};
use corelog_io::executor;
use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_files;

use corelog_storage::segment::sealed_segment::SealedSegment;
use corelog_storage::segment::sealed_segments::ToSeal;

pub struct Sealer {
    context: Rc<WriterContext>,
    checkpointer: Rc<Checkpointer>,
}

impl Sealer {
    pub fn new(context: &Rc<WriterContext>, checkpointer: &Rc<Checkpointer>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            checkpointer: checkpointer.clone(),
        })
    }

    /// Begins to seal every segment that is ready for it, in the background.
    pub fn seal_written(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        let to_seal = partition.replica_mut().log_mut().take_to_seal();
        for segment in to_seal {
            let (sealer, partition) = (self.clone(), partition.clone());
            executor::spawn_background(async move { sealer.seal(&partition, segment).await })
                .detach();
        }
    }

    /// Truncates a full segment to its exact length, stores its indexes, and then writes a checkpoint. A crash between these steps leaves
    /// zeros at the segment's end, or incomplete indexes. Recovery fixes both, because the recovery point has not passed the segment yet.
    async fn seal(&self, partition: &Rc<OpenPartition>, segment: ToSeal) {
        let lock = loop {
            // The slow sync runs without the directory lock.
            let error = match self.sync_full(&segment).await {
                Err(error) => error,
                Ok(()) => {
                    let Some(lock) = partition.directory().lock().await else {
                        return;
                    };
                    match self.truncate(partition, &segment, &lock).await {
                        Ok(()) => break lock,
                        Err(error) => error,
                    }
                }
            };
            if error.shortage().is_none() {
                return partition.fail(&error);
            }
            if partition.check_usable().is_err() {
                return;
            }
            // Retry, because file descriptors or memory ran out. Until then the file stays longer than its batches, which recovery can fix.
            self.context.metrics().count(Counter::ShortageRetries, 1);
            executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
        };
        let index_tail = segment.index_tail;
        let base_offset = segment.key.segment;
        let producers = segment.producers;
        let stored = lock.change(move |directory| {
            if let Some(producers) = producers
                && let Err(error) = producers.write(directory) {
                tracing::debug!(%error, "cannot store a roll's producer snapshot; it will be rebuilt");
            }
            let stored = index_tail.write_if_there_is_space(directory);
            if stored.is_err() {
                // Remove the index files, because their contents are unknown after the error. Missing indexes are rebuilt.
                partition_files::remove_indexes(directory, base_offset)?;
            }
            Ok::<_, FileError>(stored)
        });
        let stored = match stored.await {
            Ok(stored) => stored,
            // The partial index files could not be removed, so take the log directory offline. Otherwise the recovery point could pass this
            // segment, and a restart would then read the segment's largest timestamp from an incomplete index.
            Err(error) => return partition.fail(&error),
        };
        let shown = segment.path.display();
        match &stored {
            Ok(true) => {}
            Ok(false) => {
                tracing::warn!(segment = %shown, "no disk space for a segment's indexes; keeping them in memory");
            }
            Err(error) => {
                tracing::warn!(segment = %shown, %error, "cannot store a segment's indexes; keeping them in memory");
            }
        }
        partition
            .replica_mut()
            .log_mut()
            .on_sealed(base_offset, matches!(stored, Ok(true)));
        if let Some(sealed) = partition.replica().log().sealed().find(base_offset) {
            self.context.read_ahead().count_indexes(sealed);
        }
        drop(lock);
        partition.assert_invariants();
        partition.changes().notify();
        self.context.metrics().count(Counter::SegmentsSealed, 1);
        // If several segments are being sealed, the last seal writes the checkpoint.
        if partition.is_sealed_up() {
            drop(self.checkpointer.checkpoint(partition).await);
        }
    }

    async fn sync_full(&self, segment: &ToSeal) -> Result<(), DiskError> {
        let file = self
            .context
            .files()
            .get(segment.key, &segment.path, OpenMode::Existing);
        file.await?.fdatasync().await
    }

    async fn truncate(
        &self,
        partition: &OpenPartition,
        segment: &ToSeal,
        _lock: &DirectoryLock,
    ) -> Result<(), DiskError> {
        let file = self
            .context
            .files()
            .get(segment.key, &segment.path, OpenMode::Existing)
            .await?;
        let end = SegmentEnd {
            partition,
            file: &file,
            base_offset: segment.key.segment,
            end: segment.size,
        };
        end.resize(&self.context, async || file.truncate(segment.size.0).await)
            .await?;
        file.fdatasync().await
    }

    /// Writes the indexes that exist only in memory, in the background, if the disk has space again.
    pub fn store_indexes(&self, partition: &Rc<OpenPartition>, unstored: Vec<Rc<SealedSegment>>) {
        if unstored.is_empty() || self.context.log_dir().room() != Room::Free {
            return;
        }
        let partition = partition.clone();
        executor::spawn_background(async move {
            for segment in unstored {
                let Some(lock) = partition.directory().lock().await else {
                    return;
                };
                let is_here = |sealed: &Rc<SealedSegment>| Rc::ptr_eq(sealed, &segment);
                let is_in_log = (partition.replica().log().sealed().find(segment.base_offset())).is_some_and(is_here);
                let Some(indexes) = segment.unstored_indexes().filter(|_| is_in_log) else {
                    continue;
                };
                let files = indexes.to_files();
                let stored =
                    lock.change(move |directory| files.write_if_there_is_space(directory)).await;
                drop(lock);
                match stored {
                    Ok(true) => {
                        segment.note_indexes_stored();
                        segment.release_indexes();
                    }
                    Ok(false) => return,
                    Err(error) => {
                        let shown = segment.path().display();
                        tracing::warn!(segment = %shown, %error, "keeping a segment's indexes in memory");
                        return;
                    }
                }
            }
        })
        .detach();
    }
}
