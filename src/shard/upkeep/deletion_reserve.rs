//! Finds disk space for the checkpoint that must precede a deletion, when the file system has no free block.
//!
//! The space comes first from the indexes of the segments that are about to be deleted, and then from the log directory's reserve.

use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use crate::log_dirs::reserve;
use crate::partition_error::PartitionError;
use corelog_base::model::Offset;
use corelog_io::blocking;
use corelog_io::disk::FileSystemSpace;
use corelog_storage::directory::partition_files;
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;

/// Creates the log directory's reserve, or restores its size. After an error, the next call tries again.
pub async fn restore(log_dir: &LogDir, space: FileSystemSpace) {
    if log_dir.failure().is_some() {
        return;
    }
    let (path, is_full) = (log_dir.path().to_owned(), log_dir.room() == Room::Full);
    if let Err(error) = blocking::run(move || reserve::restore(&path, space, is_full)).await {
        tracing::debug!(%error, "cannot preallocate the space that deletions need on a full disk");
    }
}

/// Like [`HostedPartition::checkpoint`], but on a full disk it frees space and retries, until the reserve file is used up. `bases` are the base
/// offsets of the segments that are about to be deleted.
pub async fn checkpoint(
    partition: &Rc<HostedPartition>,
    bases: Vec<Offset>,
) -> Result<(), PartitionError> {
    let mut bases = Some(bases).filter(|bases| !bases.is_empty());
    loop {
        let stored = partition.checkpoint().await;
        if !matches!(&stored, Err(PartitionError::Checkpoint(error)) if error.is_disk_full()) {
            return stored;
        }
        if let Some(bases) = bases.take() {
            remove_indexes(partition, bases).await;
        } else if !release(partition).await {
            return stored;
        }
    }
}

/// Releases one step of the reserve in the partition's log directory. Returns false if it had nothing left to free.
pub async fn release(partition: &HostedPartition) -> bool {
    let path = partition.writer().log_dir().path().to_owned();
    blocking::run(move || reserve::release(&path)).await
}

/// Frees space by removing the index files of the segments `bases`. Nothing is lost, because recovery would rebuild those indexes.
async fn remove_indexes(partition: &HostedPartition, bases: Vec<Offset>) {
    // Remove nothing once the partition is closed, because its path may then belong to another partition.
    let Some(lock) = partition.directory().lock().await else {
        return;
    };
    let removed = lock.change(move |directory| {
        bases
            .iter()
            .try_for_each(|base| partition_files::remove_indexes(directory, *base))
    });
    if let Err(error) = removed.await {
        tracing::warn!(%error, "cannot remove the indexes of old segments");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::DeleteBefore;
    use crate::test_shard::{TestShard, sequenced, stored_checkpoint};
    use corelog_io::fs;

    #[test]
    fn the_reserve_lets_delete_records_free_an_only_segment_on_a_disk_without_a_free_block() {
        TestShard::run(async |shard| {
            let context = &shard.parts.context;
            let partition = shard.create("t", &[]).await;
            let records = sequenced(0, TestShard::LARGE_BYTES);
            shard.append(&partition, records).await.unwrap();
            let delete = async || {
                shard.disk.set_full(true);
                shard.parts.writers[0].check_space().await;
                let retention = &shard.parts.retention;
                retention
                    .delete_before(partition.id(), DeleteBefore::HighWatermark)
                    .await
            };
            let refilled_bytes = async || {
                shard.disk.set_full(false);
                restore(
                    context.log_dir(),
                    shard.parts.writers[0].check_space().await.unwrap(),
                )
                .await;
                let path = context.log_dir().path().join(reserve::FILE_NAME);
                fs::metadata(path).unwrap().size_bytes()
            };
            assert!(delete().await.is_err(), "there is no reserve yet");

            let reserve_bytes = refilled_bytes().await;
            assert_eq!(delete().await.unwrap(), Offset(1));
            shard.pass(5).await;
            assert_eq!(stored_checkpoint(&partition).log_start_offset, Offset(1));
            assert_eq!(partition.replica().log().size_bytes(), 0);
            assert_eq!(refilled_bytes().await, reserve_bytes);
        });
    }

    #[test]
    fn a_disk_above_its_watermarks_gets_a_reserve_of_at_most_half_of_its_free_space() {
        TestShard::run(async |shard| {
            let context = &shard.parts.context;
            let space = FileSystemSpace {
                used_bytes: 1 << 30,
                free_bytes: 1 << 20,
            };
            let now = context.clock().monotonic();
            context.log_dir().guard().set_room(Room::Full, now);
            restore(context.log_dir(), space).await;
            let path = context.log_dir().path().join(reserve::FILE_NAME);
            assert_eq!(fs::metadata(path).unwrap().size_bytes(), 512 << 10);
        });
    }
}
