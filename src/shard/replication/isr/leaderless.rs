//! Handles partitions without a leader. Each replica reports its log end to the controller, and logs which replicas the election is waiting
//! for.

use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::replication::isr::waits::{REPLICA_REPORT_TIMEOUT, Waits, awaits_eligible_replica};
use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_metadata::{MetadataImage, Nodes, Partition, RequestedChange};

#[derive(Default)]
pub struct LeaderlessPartitions {
    waits: Waits,
}

impl LeaderlessPartitions {
    pub fn requested_change(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        nodes: &Nodes,
        context: &ShardContext,
    ) -> Option<RequestedChange> {
        let waited = self.waited(partition, state, context.clock().monotonic());
        let (me, replica) = (context.me(), partition.replica());
        // Report no log end while writes are in flight. On a failed disk they never complete, and the log end is known only after a restart.
        if partition.check_usable().is_err() || replica.durable_end() < replica.log().end().offset {
            return None;
        }
        // A damaged log reports its full length too. If a shorter log became leader, the records after the damage would be truncated.
        let end = replica.log_end();
        if state.reported_log_end(me) != Some(end) {
            return Some(RequestedChange::Stand(end));
        }
        let all_have_told = state
            .replicas
            .iter()
            .all(|it| !nodes.serves(*it) || state.reported_log_end(*it).is_some());
        let timeout_ms = context.config().replication.unclean_recovery_timeout_ms;
        let is_delayed = state.last_known.contains(&me)
            && awaits_eligible_replica(partition, state)
            && waited < Duration::from_millis(timeout_ms);
        let may = partition.config().unclean_leader_election
            && partition.health().damage().is_none()
            && !is_delayed;
        (may && (all_have_told || waited >= REPLICA_REPORT_TIMEOUT))
            .then_some(RequestedChange::ElectUnclean)
    }

    pub fn forget_filled(&self, image: &MetadataImage) {
        self.waits
            .retain(|id| image.partition(id).is_some_and(|it| it.leader.is_none()));
    }

    fn waited(&self, partition: &HostedPartition, state: &Partition, now: Monotonic) -> Duration {
        self.waits.waited(partition.id(), now, REPLICA_REPORT_TIMEOUT, || {
            let ids = |nodes: &[NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
            tracing::warn!(
                topic = %partition.topic(), partition = %partition.id().partition, eligible = ?ids(&state.elr), last_known = ?ids(&state.last_known),
                "partition has no leader: start an eligible replica; if none exists, start all \
                 last-known replicas or run an unclean election"
            );
        })
    }
}
