//! Handles partitions without a leader. Each replica reports its log end to the controller, and logs which replicas the election is waiting
//! for.

use std::cell::RefCell;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::{MetadataImage, Nodes, Partition, RequestedChange, is_too_short_to_lead};

/// How long an unclean election waits for replicas that do not report their log end, for example because their disk has failed. After the
/// same time, the broker logs a warning for the operator.
pub(super) const REPLICA_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

pub struct LeaderlessPartitions {
    me: NodeId,
    waits: RefCell<FxHashMap<TopicPartition, Wait>>,
}

struct Wait {
    /// When the partition was first seen without a leader.
    since: Monotonic,
    is_logged: bool,
}

impl LeaderlessPartitions {
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            waits: RefCell::default(),
        }
    }

    pub fn requested_change(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        nodes: &Nodes,
        context: &ShardContext,
    ) -> Option<RequestedChange> {
        let waited = self.waited(partition, state, context.clock().monotonic());
        let (replica, damage) = (partition.replica(), partition.health().damage());
        // Report no log end while writes are in flight. On a failed disk they never complete, and the log end is known only after a restart.
        if partition.check_usable().is_err() || replica.durable_end() < replica.log().end().offset {
            return None;
        }
        // A damaged log reports its full length too. If a shorter log became leader, the records after the damage would be truncated.
        let end = replica.log_end();
        if state.reported_log_end(self.me) != Some(end) {
            return Some(RequestedChange::Stand(end));
        }
        let all_have_told = state
            .replicas
            .iter()
            .all(|it| !nodes.serves(*it) || state.reported_log_end(*it).is_some());
        let timeout_ms = context.config().replication.unclean_recovery_timeout_ms;
        let may = partition.config().unclean_leader_election
            && damage.is_none()
            && (waited >= Duration::from_millis(timeout_ms)
                || !self.awaits_eligible_replica(partition, state));
        (may && (all_have_told || waited >= REPLICA_REPORT_TIMEOUT))
            .then_some(RequestedChange::ElectUnclean)
    }

    /// Whether this replica has lost committed records that an eligible replica still has, and
    /// could not serve `acks=all` alone. Its election would then lose much and gain little.
    fn awaits_eligible_replica(&self, partition: &HostedPartition, state: &Partition) -> bool {
        state.last_known.contains(&self.me)
            && is_too_short_to_lead(state, partition.replica().log().end().offset)
            && !state.elr.is_empty()
            && partition
                .config()
                .min_in_sync_count(state.replication_factor())
                > 1
    }

    pub fn forget_filled(&self, image: &MetadataImage) {
        self.waits
            .borrow_mut()
            .retain(|id, _| image.partition(*id).is_some_and(|it| it.leader.is_none()));
    }

    fn waited(&self, partition: &HostedPartition, state: &Partition, now: Monotonic) -> Duration {
        let mut waits = self.waits.borrow_mut();
        let wait = waits.entry(partition.id()).or_insert(Wait {
            since: now,
            is_logged: false,
        });
        let waited = now.since(wait.since);
        if waited >= REPLICA_REPORT_TIMEOUT && !std::mem::replace(&mut wait.is_logged, true) {
            let ids = |nodes: &[NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
            tracing::warn!(
                topic = %partition.topic(), partition = %partition.id().partition, eligible = ?ids(&state.elr), last_known = ?ids(&state.last_known),
                "partition has no leader: start an eligible replica; if none exists, start all \
                 last-known replicas or run an unclean election"
            );
        }
        waited
    }
}
