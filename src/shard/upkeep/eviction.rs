//! Eviction: deletes local segments that have been uploaded to the remote store. The log start offset does not change.
//!
//! ```text
//! the recovery point has advanced past the segments
//!   -> local-start.checkpoint stores the new local start offset, with its epochs and producers; a restart removes what lies below it
//!     -> the segments leave the log: new reads go to the store, reads in flight continue
//!       -> their files are deleted like those of expired segments
//! ```

use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log;
use crate::upkeep::deletion_reserve;
use crate::upkeep::retention::Retention;
use crate::upkeep::sealed_state::{self, StateError};
use corelog_base::metrics::Deletion;
use corelog_base::model::Offset;
use corelog_io::planted::Planted;
use corelog_partition::recovery::bounds;
use corelog_storage::local_start::LocalStart;
use corelog_storage::segment::sealed_segment::SealedSegment;
use corelog_writer::disk_guard::Room;

pub struct Evictor {
    context: Rc<ShardContext>,
    retention: Rc<Retention>,
}

/// The offset below which local records may be deleted (evicted): they are committed, and known to be the same as those in the remote store.
pub fn evictable_end(partition: &HostedPartition, context: &ShardContext) -> Offset {
    if Planted::EvictedBeforeCommit.is_here() {
        return partition.replica().high_watermark();
    }
    let (image, id) = (context.newest_image(), partition.id());
    let Some(pointer) = remote_log(&image, id) else {
        return Offset::ZERO;
    };
    // Evict nothing unless the local log agrees with the remote log. A follower that the leader has accepted needs no check: its log is a prefix of
    // the leader's log, which agrees with the remote log.
    let is_accepted = partition.follower().is_some_and(|role| role.is_accepted());
    if !is_accepted && partition.decide(context, bounds::lacks_remote_end) != Some(false) {
        return Offset::ZERO;
    }
    let held_from = partition
        .reset()
        .held_from(context.clock().monotonic())
        .filter(|_| partition.writer().log_dir().room() == Room::Free);
    let end = pointer.end.min(partition.replica().high_watermark());
    held_from.map_or(end, |held_from| held_from.min(end))
}

/// For a partition with one replica, raises the log start offset to the local log start offset if the remote store lacks records in between.
/// That happens when tiered storage is switched off. `hosted::local_starts` has the rules for several replicas.
pub fn drop_unstored_prefix(
    partition: &Rc<HostedPartition>,
    context: &ShardContext,
    retention: &Rc<Retention>,
) {
    let end = partition.evicted_end();
    if !partition.replication().is_replicated()
        && partition.leader_epoch().is_ok()
        && partition.is_unstored_below(end, &context.newest_image())
    {
        retention.take_over_start(partition, end);
    }
}

impl Evictor {
    pub fn new(context: &Rc<ShardContext>, retention: &Rc<Retention>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            retention: retention.clone(),
        })
    }

    /// Deletes the local copies of the sealed segments that end at or below both `below` and [`evictable_end`]. Returns the number of segments.
    pub async fn evict_below(
        &self,
        partition: &Rc<HostedPartition>,
        below: Offset,
    ) -> Result<usize, StateError> {
        let context = &self.context;
        let Some(end) = self.new_local_start(partition, below) else {
            return Ok(0);
        };
        let producers = sealed_state::producers_at(context, partition, end).await?;
        if partition.writer().status().recovery_point <= end {
            deletion_reserve::checkpoint(partition, Vec::new()).await?;
        }
        let _deletion = partition.sealed_files().begin_deletion();
        let evicted = loop {
            match self.move_local_start(partition, end, &producers).await {
                Err(StateError::File(error))
                    if error.is_disk_full() && deletion_reserve::release(partition).await => {}
                Err(StateError::File(error)) if error.shortage().is_none() => {
                    partition.writer().log_dir().fail(&error);
                    return Err(error.into());
                }
                moved => break moved?,
            }
        };
        if evicted.is_empty() {
            return Ok(0);
        }
        let size_bytes = evicted.iter().map(|segment| segment.size().0).sum();
        let metrics = context.metrics();
        metrics.count_deleted(Deletion::LocalRetention, evicted.len() as u64, size_bytes);
        partition.writer().on_removed(size_bytes);
        let has_forgotten = partition.replica_mut().forget_deleted_transactions();
        partition.changes().notify();
        drop_unstored_prefix(partition, context, &self.retention);
        self.retention.delete_files(partition, &evicted).await;
        if has_forgotten {
            // The checkpoint removes the evicted segments' `.txnindex` files. If it fails, the next checkpoint removes them.
            drop(partition.checkpoint().await);
        }
        Ok(evicted.len())
    }

    /// The local log start offset after deleting the uploaded segments below `below`. `None` if no segment qualifies, or if all that do are below
    /// the log start offset, where retention deletes them.
    fn new_local_start(&self, partition: &HostedPartition, below: Offset) -> Option<Offset> {
        let below = below.min(evictable_end(partition, &self.context));
        let replica = partition.replica();
        let ends = replica.log().sealed().settled();
        let ends = ends.map(|segment| segment.next_offset());
        ends.take_while(|end| *end <= below)
            .last()
            .filter(|end| *end > replica.log().start() && !self.context.is_stopping())
    }

    async fn move_local_start(
        &self,
        partition: &HostedPartition,
        end: Offset,
        producers: &[u8],
    ) -> Result<Vec<Rc<SealedSegment>>, StateError> {
        let lock = partition.directory().lock().await;
        let lock = lock.ok_or_else(|| partition.why_gone())?;
        partition.check_usable()?;
        // Check again that the segments may be evicted, because tiered storage may have been switched off meanwhile.
        if self.new_local_start(partition, end) != Some(end) {
            return Ok(Vec::new());
        }
        let start = {
            let replica = partition.replica();
            let mut epochs = replica.log().epochs().clone();
            epochs.truncate_from_end(end);
            LocalStart {
                partition: partition.id(),
                log_start: replica.log().start(),
                offset: end,
                epochs,
                producers: producers.to_vec(),
            }
        };
        let written = lock.change(move |dir| start.write(dir)).await;
        partition.check_usable()?;
        written?;
        Ok(partition.log_mut().evict_below(end))
    }
}
