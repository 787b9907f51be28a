//! Computes this broker's lease: the time until which no controller will fence the broker for missing heartbeats.
//!
//! A lease starts at the send time of a heartbeat. The Raft leader must have answered that heartbeat, and a majority of the voters must
//! have answered it in a term no later than the leader's. A deposed leader therefore cannot grant a lease, and the next leader can learn
//! from any majority which leases may have been granted (see `witnesses`).

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{ImageVersion, Nodes};
use corelog_peer::HeartbeatAck;

/// The length of a lease as a percentage of the session timeout. The remainder allows for clock drift.
const LEASE_PERCENT: u64 = 90;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    pub until: Monotonic,
    /// The lease is valid only on a shard that has reached this image version. An older image may show the broker as the leader of
    /// partitions that it has lost.
    pub version: ImageVersion,
}

#[derive(Default)]
pub(super) struct Lease {
    /// The latest heartbeat response from each node: that node's Raft term, and the lease expiry that the response allows.
    answers: BTreeMap<NodeId, (u64, Monotonic)>,
    of_leader: (u64, Grant),
    grant: Grant,
    /// When this broker last gave up its lease. Heartbeats that were sent up to that time do not start a new lease.
    given_up_at: Option<Monotonic>,
}

impl Lease {
    pub fn grant(&self) -> Grant {
        self.grant
    }

    /// Ends the lease now. Returns the time at which it would have ended.
    pub fn give_up(&mut self, now: Monotonic) -> Monotonic {
        (self.given_up_at, self.of_leader.1) = (Some(now), Grant::default());
        std::mem::take(&mut self.grant).until
    }

    pub fn on_heard(&mut self, by: NodeId, heard: &HeartbeatAck, nodes: &Nodes, now: Monotonic) {
        let sent = match Planted::LeaseFromAnswer.is_here() {
            true => now,
            false => now.min(Monotonic::ZERO + Duration::from_nanos(heard.sent_ns)),
        };
        if Some(sent) <= self.given_up_at {
            return;
        }
        let until = sent + Duration::from_millis(heard.session_timeout_ms / 100 * LEASE_PERCENT);
        self.answers.insert(by, (heard.term, until));
        if let Some(version) = heard.last_entry
            && heard.term >= self.of_leader.0
        {
            self.of_leader = (heard.term, Grant { until, version });
        }
        let (term, offered) = self.of_leader;
        let allowed_by = |node| {
            self.answers
                .get(&node)
                .filter(|(its, _)| *its <= term)
                .map_or(Monotonic::ZERO, |(_, until)| *until)
        };
        let mut allowed: Vec<_> = nodes.voters().map(|it| allowed_by(it.node)).collect();
        allowed.sort_unstable();
        let until = offered.until.min(allowed[(allowed.len() - 1) / 2]);
        if until > self.grant.until {
            self.grant = Grant { until, ..offered };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_starts_at_send_time_and_needs_the_leader_and_a_majority_in_no_later_term() {
        let at = |ms| Monotonic::ZERO + Duration::from_millis(ms);
        let mut lease = Lease::default();
        let mut hear = |by, term, last_entry| {
            let heard = HeartbeatAck {
                incarnation: 0,
                sent_ns: at(100).as_ns(),
                term,
                session_timeout_ms: 2000,
                last_entry,
                silences_ms: Vec::new(),
            };
            lease.on_heard(NodeId(by), &heard, &Nodes::example(), at(900));
            lease.grant().until
        };
        assert_eq!(hear(1, 4, Some(ImageVersion(9))), at(0));
        assert_eq!(hear(2, 5, None), at(0));
        assert_eq!(hear(3, 4, None), at(1900));
    }

    #[test]
    fn a_lease_that_was_given_up_returns_only_with_a_later_heartbeat() {
        let at = |ms| Monotonic::ZERO + Duration::from_millis(ms);
        let hear = |lease: &mut Lease, sent_ms| {
            for by in [1, 2] {
                let heard = HeartbeatAck {
                    incarnation: 0,
                    sent_ns: at(sent_ms).as_ns(),
                    term: 1,
                    session_timeout_ms: 2000,
                    last_entry: (by == 1).then_some(ImageVersion(9)),
                    silences_ms: Vec::new(),
                };
                lease.on_heard(NodeId(by), &heard, &Nodes::example(), at(900));
            }
            lease.grant().until
        };
        let mut lease = Lease::default();
        hear(&mut lease, 100);
        assert_eq!(lease.give_up(at(300)), at(1900));
        assert_eq!(hear(&mut lease, 300), at(0));
        assert_eq!(hear(&mut lease, 500), at(2300));
    }
}
