//! How long a replica has been waiting.

use std::cell::Cell;
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_metadata::Partition;
use corelog_partition::recovery::action::Action;
use corelog_partition::recovery::standing::has_writable_leader;
use corelog_partition::recovery::step::Step;
use corelog_partition::recovery::wait::Wait;

/// A shorter wait is part of an ordinary failover, and is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Waits {
    /// Since when the partition has had no leader, or this read-only one.
    for_leader: Cell<Option<(Option<NodeId>, Monotonic)>>,
    reason: Cell<Option<(Wait, Monotonic)>>,
    is_reported: Cell<bool>,
}

impl Waits {
    pub fn on_metadata(&self, state: &Partition, now: Monotonic) {
        let since = self.without_leader_since(state).unwrap_or(now);
        let waits = !has_writable_leader(state);
        self.for_leader.set(waits.then_some((state.leader, since)));
    }

    pub fn for_leader(&self, state: &Partition, now: Monotonic) -> Duration {
        now.since(self.without_leader_since(state).unwrap_or(now))
    }

    fn without_leader_since(&self, state: &Partition) -> Option<Monotonic> {
        let (leader, since) = self.for_leader.get()?;
        (leader == state.leader).then_some(since)
    }

    /// Records why `step` waits. Returns that reason once: when it has lasted for `REPORTED_AFTER`,
    /// or when a read-only leader gives up before that.
    pub fn on_step(&self, step: &Step, now: Monotonic) -> Option<Wait> {
        let reason = match step.action {
            Action::Wait(reason) if reason.concerns_one_partition() => Some(reason),
            _ => None,
        };
        if self.reason.get().map(|(known, _)| known) != reason {
            self.reason.set(reason.map(|reason| (reason, now)));
            self.is_reported.set(false);
        }
        let (reason, since) = self.reason.get()?;
        let is_due = now.since(since) >= REPORTED_AFTER || step.ends_read_only_wait();
        (is_due && !self.is_reported.replace(true)).then_some(reason)
    }
}
