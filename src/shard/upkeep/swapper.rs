//! Swaps a cleaned segment in for the segments that it was compacted from, or discards the cleaned segment. A repaired
//! segment takes the same steps.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::partition_error::PartitionError;
use crate::upkeep::remover::Remover;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_io::executor;
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;
use corelog_storage::cleaner::checkpoint;
use corelog_storage::cleaner::cleaned_file::CleanedSegment;
use corelog_storage::cleaner::error::CleaningError;
use corelog_storage::cleaner::segment_group::SegmentGroup;
use corelog_storage::cleaner::swap;
use corelog_storage::cleaner::swap::Swap;
use corelog_storage::directory::partition_files;
use corelog_storage::reading::retired_files::Retired;
use corelog_storage::segment::segment_name::CLEANED_SUFFIX;
use corelog_storage::segment::segment_table;
use corelog_writer::DirectoryLock;

/// Why segments are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewrite {
    Compaction,
    Repair,
}

pub struct Swapper {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    remover: Rc<Remover>,
}

impl Swapper {
    pub fn new(
        context: &Rc<ShardContext>,
        replies: &Rc<Replies>,
        remover: &Rc<Remover>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            remover: remover.clone(),
        })
    }

    pub fn check_may_clean(&self, partition: &HostedPartition) -> Result<(), CleaningError> {
        self.check_may(Rewrite::Compaction, partition)
    }

    pub fn check_may(
        &self,
        rewrite: Rewrite,
        partition: &HostedPartition,
    ) -> Result<(), CleaningError> {
        let may_compact = || {
            partition.config().cleanup_policy.compact && partition.damaged_ranges().is_empty()
// Do not compact a log that is moving to another log directory: the move could never catch up if segments kept being replaced.
            && self.context.log_dirs().target_of(partition.id()).is_none()
        };
        let may = !self.context.is_stopping()
            && partition.check_usable().is_ok()
            && (rewrite == Rewrite::Repair || may_compact());
        may.then_some(()).ok_or(CleaningError::Ended)
    }

    /// Replaces the segments of `group` with the cleaned segment: first on disk, and then in the log that readers see.
    pub async fn replace(
        &self,
        rewrite: Rewrite,
        partition: &Rc<HostedPartition>,
        group: &SegmentGroup,
        cleaned: CleanedSegment,
    ) -> Result<(), CleaningError> {
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or(CleaningError::Ended)?;
        // Give up if the log may no longer be compacted, or if retention has deleted some of the segments meanwhile.
        let has_begun =
            self.check_may(rewrite, partition).is_ok() && partition.log_mut().begin_swap(group);
        if !has_begun {
            drop(lock);
            self.discard(partition, group).await;
            return Err(CleaningError::Ended);
        }
        partition.sealed_files().request_table();
        let index_tail = cleaned.index_tail();
        let active = partition.replica().log().active().base_offset();
        let is_last = group.next_offset() == active;
        let stored = lock.change(move |dir| {
            // Make sure that the active segment's file exists, which a roll may have failed to create. Otherwise the cleaned segment would
            // be the last file, and recovery treats an offset gap in the last file as damage.
            if is_last {
                partition_files::create_if_missing(dir, active)?;
            }
            segment_table::remove(dir)?;
            if rewrite == Rewrite::Compaction {
                checkpoint::mark_compacted(dir)?;
            }
            index_tail.write_with_suffix(dir, CLEANED_SUFFIX)
        });
        if let Err(error) = stored.await {
            // After a disk failure, take the log directory offline first. The clean-up syncs the directory again, which could wrongly succeed.
            if error.is_disk_failure() && !partition.is_gone() {
                partition.writer().log_dir().fail(&error);
            }
            self.give_up_swap(partition, group, lock).await;
            return Err(error.into());
        }
        let swap = Arc::new(Swap::new(lock.path(), &group.base_offsets()));
        let mut taken = 0;
        // These steps do not touch the old files, so the swap can still be abandoned on a full disk.
        let decided = self
            .swap(partition, &lock, &swap, &mut taken, Swap::DECIDING_STEPS)
            .await;
        if let Err(error) = decided {
            if error.shortage().is_some() && Swap::is_undecided(taken) {
                self.give_up_swap(partition, group, lock).await;
            } else {
                partition.writer().fail(&error);
            }
            return Err(error.into());
        }
        // From here on, the old files cannot be opened. Their readers wait for the cleaned segment.
        let log = partition.log_id();
        for segment in group.segments() {
            self.context
                .files()
                .retire(Retired::Segment(segment.key(log)))
                .await;
            segment.retire().await;
        }
        let replaced = group.base_offsets();
        let linked = lock.change(move |directory| {
            // Hard-link each old file, so that it survives the swap and can be truncated gradually. Without the link, the swap frees it all at once.
            let is_linked = |base_offset: &Offset| {
                matches!(
                    partition_files::link_deleted(directory, *base_offset),
                    Ok(true)
                )
            };
            replaced.into_iter().filter(is_linked).collect()
        });
        let linked = linked.await;
        let step_count = swap.steps().len();
        if let Err(error) = self
            .swap(partition, &lock, &swap, &mut taken, step_count)
            .await
        {
            if error.shortage().is_some() && self.context.is_stopping() {
                // The shard is stopping, so leave the swap unfinished: the next startup completes it.
                return Err(CleaningError::Ended);
            }
            // Fail the writer, because only the next startup can find out how far the swap got.
            partition.writer().fail(&error);
            return Err(error.into());
        }
        self.remover
            .remove_after(Duration::ZERO, lock.path(), linked);
        let removed_bytes = group.size_bytes().saturating_sub(cleaned.size.0);
        partition.writer().on_removed(removed_bytes);
        partition.log_mut().end_swap(group, Some(cleaned));
        partition.sealed_files().on_replaced();
        partition.changes().notify();
        drop(lock);
        if !partition.writer().status().is_active {
            // Release the log's memory here. The writer does that when a partition goes idle, but this partition is idle already.
            partition.log_mut().release_memory();
        }
        for segment in group.segments() {
            partition.uncache_segment(segment.key(log), &self.context);
        }
        self.context.files().close(group.cleaned_key(log));
        Ok(())
    }

    /// Runs the swap's file operations until `taken`, the count of completed steps, reaches `until`. Retries a step that fails for lack of file
    /// descriptors or other resources.
    async fn swap(
        &self,
        partition: &HostedPartition,
        lock: &DirectoryLock,
        swap: &Arc<Swap>,
        taken: &mut usize,
        until: usize,
    ) -> Result<(), FileError> {
        let mut has_warned = false;
        loop {
            let (steps, mut taken_now) = (swap.clone(), *taken);
            let run = lock.change(move |_| {
                let result = steps.run_on(&mut taken_now, until);
                (taken_now, result)
            });
            let (taken_now, result) = run.await;
            *taken = taken_now;
            let shortage = result.as_ref().err().and_then(FileError::shortage);
            // Retry during a resource shortage, except on a full disk before the swap is final. It is then abandoned, and the old files stay.
            let may_pass = match shortage {
                Some(Shortage::Space) => !Swap::is_undecided(*taken),
                Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => true,
                None => false,
            };
            match result {
                Err(error) if may_pass && !self.context.is_stopping() && !partition.is_gone() => {
                    if !has_warned {
                        tracing::warn!(%error, "cannot replace old segments with compacted ones yet");
                        has_warned = true;
                    }
                    // Reject the batches that wait to be appended. They may need the lock on the partition's directory, which this swap
                    // holds for as long as the shortage lasts.
                    let why = PartitionError::Shortage(Arc::new(error.into()));
                    self.replies.refuse_parked(partition, &why);
                    self.context.metrics().count(Counter::ShortageRetries, 1);
                    executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
                }
                result => return result,
            }
        }
    }

    /// Abandons the swap: keeps the old segments and removes the cleaned one.
    async fn give_up_swap(
        &self,
        partition: &Rc<HostedPartition>,
        group: &SegmentGroup,
        lock: DirectoryLock,
    ) {
        partition.log_mut().end_swap(group, None);
        drop(lock);
        self.discard(partition, group).await;
    }

    /// Removes the cleaned segment of `group` without swapping it in.
    pub async fn discard(&self, partition: &Rc<HostedPartition>, group: &SegmentGroup) {
        self.context
            .files()
            .close(group.cleaned_key(partition.log_id()));
        let Some(lock) = partition.directory().lock().await else {
            return;
        };
        let base_offset = group.base_offset();
        let removed = lock.change(move |directory| swap::remove_cleaned(directory, base_offset));
        if let Err(error) = removed.await {
            tracing::warn!(%error, "cannot remove unused compaction output; it remains until the next start");
        }
        drop(lock);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, file_count};
    use corelog_io::simulation::DiskFaults;

    #[test]
    fn readers_find_the_newest_record_at_every_moment_of_a_swap() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("cleanup.policy", "compact")]).await;
            shard.fill_segments(&partition, 6).await;
            shard.disk.set_faults(DiskFaults {
                stalls: 0.3,
                stall: Duration::from_millis(50),
                ..DiskFaults::default()
            });
            let _cleaner = executor::spawn_local(shard.parts.cleaner.clone().run());
            shard
                .pass(shard.parts.context.config().cleaner_backoff_ms / 1_000)
                .await;
            while shard.metrics.counter(Counter::CleanerRuns) == 0 {
                partition.leave_cache(&shard.parts.context);
                assert!(
                    shard
                        .offsets(&partition, 0)
                        .await
                        .unwrap()
                        .ends_with(&[4, 5])
                );
            }
            assert_eq!(file_count(&partition, CLEANED_SUFFIX), 0);
        });
    }
}
