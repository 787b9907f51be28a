//! How long partitions have waited for other replicas before an unclean election.

use std::cell::RefCell;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::hosted::partition::HostedPartition;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;
use corelog_metadata::{Partition, ends_below_bounds};

/// How long an unclean election waits for replicas that do not report their log end, for example because their disk has failed. After the
/// same time, the broker logs a warning for the operator.
pub const REPLICA_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Waits(RefCell<FxHashMap<TopicPartition, Wait>>);

struct Wait {
    since: Monotonic,
    has_warned: bool,
}

impl Waits {
    /// The time since the first call for `id`. Calls `warn` once, when that time has reached `warn_after`.
    pub fn waited(
        &self,
        id: TopicPartition,
        now: Monotonic,
        warn_after: Duration,
        warn: impl FnOnce(),
    ) -> Duration {
        let mut waits = self.0.borrow_mut();
        let wait = waits.entry(id).or_insert(Wait {
            since: now,
            has_warned: false,
        });
        let waited = now.since(wait.since);
        if waited >= warn_after && !std::mem::replace(&mut wait.has_warned, true) {
            warn();
        }
        waited
    }

    pub fn retain(&self, is_waiting: impl Fn(TopicPartition) -> bool) {
        self.0.borrow_mut().retain(|id, _| is_waiting(*id));
    }

    pub fn count(&self) -> usize {
        self.0.borrow().len()
    }
}

/// Whether this replica lacks committed records that an eligible replica still has, and could not
/// serve `acks=all` alone. Its election would then lose much and gain little.
pub fn awaits_eligible_replica(partition: &HostedPartition, state: &Partition) -> bool {
    let config = partition.config();
    ends_below_bounds(state, partition.replica().log().end().offset)
        && !state.elr.is_empty()
        && config.min_in_sync_count(state.replication_factor()) > 1
}
