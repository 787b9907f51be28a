//! The leader's decisions about *short* replicas: those that have deleted the log's first records locally after uploading them, but need them
//! again, for example because tiered storage was switched off. `hosted::local_starts` has the rules.

use crate::context::ShardContext;
use crate::hosted::local_starts::Prefix;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::{NodeId, Offset};
use corelog_metadata::Partition;

/// If the log's first records are lost, returns the offset after them. Lost means that neither the remote store nor any replica has them.
pub(super) fn lost_end(partition: &HostedPartition, context: &ShardContext) -> Option<Offset> {
    let (prefix, end) = (partition.locate_prefix(context)?, partition.evicted_end());
    if !partition.is_unstored_below(end, &context.newest_image()) {
        return None;
    }
    if let Prefix::PossiblyOn(broker) = prefix
        && partition.replication().local_starts().is_first_wait()
    {
        tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, %broker, local_start = %end, "the log's first records are neither in the remote store nor on the leader; waiting for a broker that may have them. Start that broker, or give the records up with delete-records --before-offset LOCAL_START");
    }
    (prefix == Prefix::OnNoReplica).then_some(end)
}

/// Whether a running follower may have the log's first records, which this leader lacks and needs. A reassignment then removes no replica.
pub(super) fn needs_followers(partition: &HostedPartition, context: &ShardContext) -> bool {
    matches!(
        partition.locate_prefix(context),
        Some(Prefix::On(_) | Prefix::ReportsPending)
    )
}

/// Picks a follower that lacks the log's first records and should now replicate the whole log again. It leaves the ISR for that, so only one
/// follower does it at a time, and only if the ISR can spare one. Exception: if all target replicas of a reassignment lack those records,
/// none could take over from the leader, so one is picked even if the ISR cannot spare it.
pub(super) fn next_to_recopy(
    partition: &HostedPartition,
    state: &Partition,
    context: &ShardContext,
) -> Option<NodeId> {
    let (image, me) = (context.newest_image(), context.me());
    let is_short = |node: &NodeId| partition.has_more_than(*node, &image);
    let target = state.target_replicas();
    let next = target
        .iter()
        .copied()
        .filter(|node| state.isr.contains(node))
        .find(is_short)?;
    let is_settled = |&node: &NodeId| {
        let reported = partition.replication().local_starts().reported_by(node);
        node == me || !image.nodes().serves(node) || state.isr.contains(&node) && reported.is_some()
    };
    let config = partition.config();
    // All target replicas must be in sync, because the chosen follower empties its log and an out-of-sync replica lacks the newest records.
    let can_spare_one = target.iter().all(|node| state.isr.contains(node))
        && state.isr.len() > config.min_in_sync_count(state.replication_factor());
    // Only topics that keep the whole log locally need this. In other tiered topics, the leader is about to upload the records again.
    let is_due = config.keeps_whole_log()
        && !partition.has_evicted()
        && partition.health().damage().is_none()
        && state.replicas.iter().all(is_settled)
        && (can_spare_one || target.iter().all(is_short));
    is_due.then_some(next)
}
