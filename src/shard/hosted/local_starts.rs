//! Tiered storage: a leader's knowledge of how far each follower has evicted (deleted locally) its log, and what to do about records that
//! the leader itself has evicted.
//!
//! A replica is *short* if its disk lacks the log's first records although it should have them: the remote store does not have them, or the
//! topic keeps its whole log on disk. The rules:
//!
//! - A short leader transfers leadership to the follower whose local log starts earliest.
//! - The log start offset rises past evicted records only after every replica has reported that it lacks them.
//! - A leader that has the whole log makes its short followers copy the log again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::{NodeId, Offset};
use corelog_io::clock::Monotonic;

/// If a running follower has not reported its local log start offset within this time, the leader treats it like a follower that is down.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerStart {
    /// The leader has been waiting since this time for the follower to report its local log start offset.
    Expected(Monotonic),
    /// The follower has reported that it has deleted its local records below this offset. Its log ends at or after the leader's local log start.
    Reported(Offset),
    /// The follower's log ends before the leader's first local segment starts.
    Detached,
}

/// Tiered storage: which replica has the log's first records, if the leader has deleted them locally but needs them again (a *short* leader).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prefix {
    /// Of the running followers, this one has the most of the records that the leader lacks.
    On(NodeId),
    ReportsPending,
    /// No running follower is known to have the records, but this node may have them. It is down, or has not reported a usable log.
    PossiblyOn(NodeId),
    OnNoReplica,
}

/// What the leader knows about the start of each follower's local log. Valid for one leader epoch.
#[derive(Debug, Default)]
pub struct LocalStarts {
    followers: RefCell<BTreeMap<NodeId, FollowerStart>>,
    is_wait_logged: Cell<bool>,
}

impl LocalStarts {
    pub fn set(&self, follower: NodeId, start: FollowerStart) {
        self.followers.borrow_mut().insert(follower, start);
    }

    pub fn reported_by(&self, follower: NodeId) -> Option<Offset> {
        match self.followers.borrow().get(&follower)? {
            FollowerStart::Reported(end) => Some(*end),
            FollowerStart::Expected(_) | FollowerStart::Detached => None,
        }
    }

    /// Records that the leader waits for a replica that is down. Returns true only the first time, so that the wait is logged once.
    pub fn is_first_wait(&self) -> bool {
        !self.is_wait_logged.replace(true)
    }

    pub fn clear(&self) {
        self.followers.take();
        self.is_wait_logged.take();
    }

    /// Looks for a follower whose disk has a record below `below`. `followers` says for each whether its broker runs.
    pub(super) fn find(
        &self,
        below: Offset,
        followers: impl Iterator<Item = (NodeId, bool)>,
        elected_at: Monotonic,
        now: Monotonic,
    ) -> Prefix {
        let (mut longer, mut is_pending, mut absent) = (Vec::new(), false, None);
        for (node, is_running) in followers {
            let start = self.followers.borrow().get(&node).copied();
            match start.unwrap_or(FollowerStart::Expected(elected_at)) {
                FollowerStart::Reported(end) if end >= below => {}
                FollowerStart::Reported(end) if is_running => longer.push((end, node)),
                FollowerStart::Expected(since)
                    if is_running && now.since(since) < REPORT_WAIT_MAX =>
                {
                    is_pending = true
                }
                _ => absent = Some(node),
            }
        }
        match longer.into_iter().min() {
            Some((_, node)) => Prefix::On(node),
            None if is_pending => Prefix::ReportsPending,
            None => absent.map_or(Prefix::OnNoReplica, Prefix::PossiblyOn),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FollowerStart::{Detached, Expected, Reported};
    use super::*;

    #[test]
    fn records_are_on_no_replica_only_after_every_follower_has_said_so() {
        let (elected_at, [two, three]) = (Monotonic::default(), [2, 3].map(NodeId));
        let now = elected_at + REPORT_WAIT_MAX;
        for (of_two, of_three, is_running, expected) in [
            (80, Reported(Offset(90)), false, Prefix::OnNoReplica),
            (40, Reported(Offset(0)), true, Prefix::On(three)),
            (40, Reported(Offset(0)), false, Prefix::On(two)),
            (80, Reported(Offset(0)), false, Prefix::PossiblyOn(three)),
            (80, Expected(now), true, Prefix::ReportsPending),
            (80, Expected(now), false, Prefix::PossiblyOn(three)),
            (80, Expected(elected_at), true, Prefix::PossiblyOn(three)),
            (80, Detached, true, Prefix::PossiblyOn(three)),
        ] {
            let starts = LocalStarts::default();
            starts.set(two, Reported(Offset(of_two)));
            starts.set(three, of_three);
            let followers = [(two, true), (three, is_running)].into_iter();
            assert_eq!(
                starts.find(Offset(80), followers, elected_at, now),
                expected
            );
        }
    }
}
