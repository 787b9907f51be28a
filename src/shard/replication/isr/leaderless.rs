//! Handles partitions without a leader. Each replica reports its log end to the controller, and logs which replicas the election is waiting
//! for.

use std::cell::RefCell;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::hosted::partition::HostedPartition;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::{MetadataImage, Nodes, Partition, RequestedChange};

/// How long an unclean election waits for replicas that do not report their log end, for example because their disk has failed. After the
/// same time, the broker logs a warning for the operator.
pub(super) const REPLICA_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

pub struct LeaderlessPartitions {
    me: NodeId,
    /// When each partition was first seen without a leader. The value becomes `None` after `REPLICA_REPORT_TIMEOUT`.
    since: RefCell<FxHashMap<TopicPartition, Option<Monotonic>>>,
}

impl LeaderlessPartitions {
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            since: RefCell::default(),
        }
    }

    pub fn requested_change(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        nodes: &Nodes,
        now: Monotonic,
    ) -> Option<RequestedChange> {
        let has_waited = self.has_waited(partition, state, now);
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
        let may = partition.config().unclean_leader_election && damage.is_none();
        (may && (all_have_told || has_waited)).then_some(RequestedChange::ElectUnclean)
    }

    pub fn forget_filled(&self, image: &MetadataImage) {
        self.since
            .borrow_mut()
            .retain(|id, _| image.partition(*id).is_some_and(|it| it.leader.is_none()));
    }

    fn has_waited(&self, partition: &HostedPartition, state: &Partition, now: Monotonic) -> bool {
        let mut all = self.since.borrow_mut();
        let since = all.entry(partition.id()).or_insert(Some(now));
        if since
            .take_if(|it| now.since(*it) >= REPLICA_REPORT_TIMEOUT)
            .is_some()
        {
            let ids = |nodes: &[NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
            tracing::warn!(
                topic = %partition.topic(), partition = %partition.id().partition, eligible = ?ids(&state.elr), last_known = ?ids(&state.last_known),
                "partition has no leader: start an eligible replica; if none exists, start all \
                 last-known replicas or run an unclean election"
            );
        }
        since.is_none()
    }
}
