//! The leader's part in a reassignment: it asks the controller to complete the reassignment, and reports the progress.

use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::metrics::Gauge;
use corelog_metadata::{Partition, RequestedChange};

/// `min.insync.replicas` once the reassignment has completed.
pub(super) fn min_in_sync_count(partition: &HostedPartition, state: &Partition) -> usize {
    let config = partition.config();
    config.min_in_sync_count(state.target_replicas().len())
}

/// Returns the request that completes the reassignment, if the replicas to be removed are no longer needed. A new leader first waits until
/// the target replicas in the ISR have the log that it had at its election. A leader that is damaged or cannot write keeps all replicas.
pub(super) fn completion(
    partition: &HostedPartition,
    state: &Partition,
) -> Option<RequestedChange> {
    if !state.is_reassigning() {
        return None;
    }
    let min_in_sync_count = min_in_sync_count(partition, state);
    let replica = partition.replica();
    let leader = replica.leader().ok()?;
    let followers = leader.followers();
    let target = state.target_replicas().iter().copied();
    // A leader that the reassignment has added must first sync the log that it had at its election. The old replicas synced those records long
    // ago, and a power loss just after the old replicas are deleted must not lose them.
    let is_synced = !state.leader.is_some_and(|me| state.adding.contains(&me))
        || replica.log().marks().durable_synced().offset >= leader.inherited_end();
    let is_due = state.can_complete_reassignment(min_in_sync_count)
        && is_synced
        && target
            .filter(|node| followers.is_in_sync(*node))
            .all(|node| followers.durable_end_of(node) >= Some(leader.inherited_end()))
        && partition.health().damage().is_none()
        && partition.damaged_ranges().is_empty()
        && partition.check_usable().is_ok();
    is_due.then_some(RequestedChange::CompleteReassignment {
        partition_epoch: state.partition_epoch,
        min_in_sync_count,
    })
}

pub(super) fn publish_gauges(context: &ShardContext, replicated: &[Rc<HostedPartition>]) {
    let image = context.newest_image();
    let [mut partition_count, mut replica_count, mut offset_count] = [0; 3];
    for partition in replicated {
        let replica = partition.replica();
        let state = image.partition(partition.id());
        let (Ok(leader), Some(state)) = (replica.leader(), state) else {
            continue;
        };
        partition_count += u64::from(state.is_reassigning());
        for &node in state.adding.iter().filter(|node| !state.isr.contains(node)) {
            let copied = leader.followers().durable_end_of(node).unwrap_or_default();
            let lacking = replica
                .durable_end()
                .since(copied.max(replica.log().start()));
            replica_count += 1;
            offset_count += lacking.max(0) as u64;
        }
    }
    for (gauge, value) in [
        (Gauge::ReassigningPartitions, partition_count),
        (Gauge::AddingReplicas, replica_count),
        (Gauge::ReassignmentLagOffsets, offset_count),
    ] {
        context.metrics().set_gauge(gauge, value);
    }
}
