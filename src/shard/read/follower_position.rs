//! Validates a consumer's fetch position on a follower (KIP-392).
//!
//! | Fetch offset | Result |
//! |---|---|
//! | Below the log start offset | Out of range |
//! | Below the high watermark | Records |
//! | At the high watermark | The fetch waits |
//! | Above the high watermark | The fetch waits, and then the offset is reported as not available |
//!
//! Only the leader knows where the log ends, so a follower never rejects an offset as too high. A follower that is out of sync, or is not
//! replicating from the leader, sends the consumer to the leader in the last two cases, because the leader may have later records. It does
//! the same with a `read_committed` consumer that has reached its last stable offset.

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::check_epoch;
use crate::partition_error::PartitionError;
use crate::read::no_tier::is_in_no_tier;
use crate::read_item::{ReadClient, ReadItem};
use corelog_io::planted::Planted;
use corelog_metadata::LogEnd;

/// Returns the end of the last common epoch if the consumer's records diverge from the log.
pub fn check(
    partition: &HostedPartition,
    item: &ReadItem,
    context: &ShardContext,
) -> Result<Option<LogEnd>, PartitionError> {
    let (replica, image) = (partition.replica(), context.newest_image());
    let role = replica.follower().filter(|_| partition.serves(item.client));
    let (Some(role), Some(state)) = (role, image.partition(item.partition)) else {
        return Err(PartitionError::NotLeader);
    };
    check_epoch(role.epoch(), item.current_epoch)?;
    context
        .follower_reads()
        .on_read(context.clock().monotonic());
    let (offset, high_watermark) = (item.offset, replica.high_watermark());
    // Check against the log start offset in the metadata, which holds for all replicas. This replica's own may be higher or lower.
    let (start, end) = (state.log_start, replica.log().end().offset);
    if offset.0 < start.0.max(0)
        || offset > high_watermark && Planted::FollowerRejectsLaterOffset.is_here()
    {
        return Err(PartitionError::OffsetOutOfRange { offset, start, end });
    }
    let may_wait = item.client == ReadClient::Debugging
        || role.is_subscribed() && state.isr.contains(&context.me());
    let has_nothing = offset >= replica.visible_end(item.isolation).offset;
    if offset < replica.log().start()
        || is_in_no_tier(&replica, item, context)
        || has_nothing && !may_wait
    {
        return Err(PartitionError::NotLeader);
    }
    if offset > high_watermark {
        return Err(PartitionError::OffsetNotAvailable);
    }
    let last_epoch = item.last_fetched_epoch;
    if !last_epoch.is_known() {
        return Ok(None);
    }
    match replica.end_of_epoch_for_client(last_epoch, role.epoch()) {
        Some(common) if common.epoch == last_epoch && common.offset >= offset => Ok(None),
        Some(common) if common.offset < end => Ok(Some(common)),
        // This follower cannot judge divergence, because the consumer's epoch may start beyond the end of its log. Send it to the leader.
        _ => Err(PartitionError::NotLeader),
    }
}

#[cfg(test)]
mod tests;
