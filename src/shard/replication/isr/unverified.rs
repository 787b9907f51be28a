//! Handles partitions whose leader is unverified: it restarted after an unclean stop, may lack committed records, and is read-only. Each
//! replica reports its log end, so that the controller can compare two logs. The leader asks for an unclean election if no awaited replica
//! reports within `unclean.recovery.timeout.ms`.

use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::replication::isr::waits::{REPLICA_REPORT_TIMEOUT, Waits, awaits_eligible_replica};
use corelog_base::metrics::Gauge;
use corelog_metadata::{Partition, RequestedChange};
use corelog_partition::replication::divergence;

/// Tracks how long each leader that may have lost records in a crash (unverified) has waited for a second replica to report its log end.
#[derive(Default)]
pub struct UnverifiedLeaders {
    waits: Waits,
}

impl UnverifiedLeaders {
    pub fn requested_change(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        context: &ShardContext,
    ) -> Option<RequestedChange> {
        let (me, leader) = (context.me(), state.leader?);
        let replica = partition.replica();
        let log = replica.log();
        if partition.check_usable().is_err() || replica.durable_end() < log.end().offset {
            return None;
        }
        let mut end = replica.log_end();
        if !state.is_eligible(me) && !state.last_known.contains(&me) {
            let leader_end = state.reported_log_end(leader)?;
            if !divergence::contains(log.epochs(), log.start()..end.offset, leader_end) {
                end = end.min(leader_end);
            }
        }
        if state.reported_log_end(me) != Some(end) {
            return Some(RequestedChange::Stand(end));
        }
        (me == leader && self.has_timed_out(partition, state, context))
            .then_some(RequestedChange::ElectUnclean)
    }

    /// Forgets the partitions that this shard no longer leads as an unverified leader, and publishes the number of remaining ones as a gauge.
    pub fn forget_ended(&self, context: &ShardContext) {
        let image = context.newest_image();
        self.waits.retain(|id| {
            image.partition(id).is_some_and(|state| {
                state.leader == Some(context.me()) && state.has_unverified_leader()
            })
        });
        let metrics = context.metrics();
        metrics.set_gauge(Gauge::UnverifiedPartitions, self.waits.count() as u64);
    }

    fn has_timed_out(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        context: &ShardContext,
    ) -> bool {
        let mut timeout =
            Duration::from_millis(context.config().replication.unclean_recovery_timeout_ms);
        if partition.config().unclean_leader_election && !awaits_eligible_replica(partition, state)
        {
            timeout = timeout.min(REPLICA_REPORT_TIMEOUT);
        }
        let (now, warn_after) = (
            context.clock().monotonic(),
            timeout.min(REPLICA_REPORT_TIMEOUT),
        );
        let waited = self.waits.waited(partition.id(), now, warn_after, || {
            let awaited = Vec::from_iter(state.awaited_replicas().iter().map(|node| node.0));
            tracing::warn!(
                topic = %partition.topic(), partition = %partition.id().partition, ?awaited, timeout_ms = timeout.as_millis() as u64,
                "partition is read-only because its leader restarted after an unclean stop: start one of the awaited brokers; \
                 an unclean election follows after the timeout"
            );
        });
        waited >= timeout
    }
}
