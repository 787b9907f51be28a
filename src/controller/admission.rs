//! A node's way into a cluster: what the voters of its settings answer, and whether they refuse it.
//!
//! An empty node takes no part in Raft. It is sent an image in which it is a member, or it makes the first one: if it is the voter with the
//! lowest id, and every other one has just answered that it is empty too. So a voter that has lost its disk forms no second cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use super::contacts::PRESENCE;
use super::error::ControllerError;
use super::log::founded;
use crate::config::{ClusterConfig, HostPort};
use crate::io::clock::Monotonic;
use crate::io::planted::Planted;
use crate::metadata::{ClusterId, Member, MetadataImage, Seat};
use crate::model::NodeId;
use crate::model::limits::MEMBERS_MAX;
use crate::peer::{HeartbeatAnswer, Identity, Refusal, Snapshot};

/// How long an answer or a refusal counts, and how long a node that needs nobody waits for one.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(1);

pub(super) struct Admission {
    /// Of the settings, in order.
    voters: Vec<NodeId>,
    /// Their addresses, without this node's own.
    addresses: Vec<HostPort>,
    /// Until when others may object; not at all to a node without any setting of a cluster.
    listens_until: Monotonic,
    /// A node that has a cluster takes this one for a member.
    is_called: bool,
    empty_voters: BTreeMap<NodeId, (Member, Monotonic)>,
    /// Of at most `MEMBERS_MAX` nodes.
    refusals: BTreeMap<HostPort, Refused>,
}

struct Refused {
    refusal: Refusal,
    since: Monotonic,
    last_at: Monotonic,
}

/// What decides how much a refusal weighs.
#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub is_starting: bool,
    /// It is empty, or its own only voter.
    pub is_alone: bool,
    pub follows_leader: bool,
    /// In its image.
    pub voter_count: usize,
}

impl Admission {
    pub fn new(config: &ClusterConfig, me: &Identity, now: Monotonic) -> Self {
        let is_own = |node: NodeId, at: &HostPort| {
            *at == me.address || node == me.node && at.port == me.address.port
        };
        let others = config
            .voters
            .iter()
            .filter(|(node, at)| !is_own(**node, at));
        let voters = if config.voters.is_empty() {
            vec![me.node]
        } else {
            config.voters.keys().copied().collect()
        };
        Self {
            voters,
            addresses: others.map(|(_, at)| at.clone()).collect(),
            listens_until: if config.is_single {
                now
            } else {
                now + ANSWER_TIME
            },
            is_called: false,
            empty_voters: BTreeMap::new(),
            refusals: BTreeMap::new(),
        }
    }

    pub fn addresses(&self) -> &[HostPort] {
        &self.addresses
    }

    /// What an empty node answers.
    pub fn answer(&self, asker: &Identity) -> HeartbeatAnswer {
        HeartbeatAnswer::Empty {
            asker_incarnation: asker.incarnation,
            voters: self.voters.clone(),
        }
    }

    pub fn on_answer(
        &mut self,
        from: &Identity,
        answer: &HeartbeatAnswer,
        me: &Identity,
        now: Monotonic,
    ) {
        self.empty_voters.remove(&from.node);
        if self.voters.contains(&from.node)
            && (*answer == self.answer(me) || Planted::TwoClustersFormed.is_here())
        {
            self.empty_voters
                .insert(from.node, (from.as_member(Seat::Voter), now));
        }
    }

    /// An empty node whose settings name no other voter may be the first one of a cluster that has grown since: it asks who calls it.
    pub fn on_called_by_cluster(&mut self, caller: &Identity) {
        if self.voters.len() == 1
            && self.addresses.len() < MEMBERS_MAX
            && !self.addresses.contains(&caller.address)
        {
            if self.addresses.is_empty() {
                tracing::warn!(
                    "node {} of a cluster calls this empty node, which forms none of its own: a majority of that cluster's voters has to admit it",
                    caller.node
                );
            }
            self.is_called = true;
            self.addresses.push(caller.address.clone());
        }
    }

    /// The other voters that have not said that they are empty and have the same voters in their settings.
    pub fn missing(&self, me: &Identity, now: Monotonic) -> Vec<NodeId> {
        let has_answered = |node: &NodeId| {
            self.empty_voters
                .get(node)
                .is_some_and(|(_, at)| now.since(*at) < ANSWER_TIME)
        };
        self.voters
            .iter()
            .copied()
            .filter(|it| *it != me.node && !has_answered(it))
            .collect()
    }

    /// The first image of a new cluster, if this empty node is to make it now.
    pub fn found(&self, me: &Identity, now: Monotonic) -> Option<Snapshot> {
        let has_asked = self.voters.len() > 1
            || now >= self.listens_until && !self.is_called && self.is_unopposed(now);
        if self.voters[0] != me.node || !has_asked || !self.missing(me, now).is_empty() {
            return None;
        }
        let others = self.empty_voters.values().map(|(member, _)| member.clone());
        founded(
            &MetadataImage::new(ClusterId::random()),
            others.chain([me.as_member(Seat::Voter)]),
        )
        .ok()
    }

    /// Whether the nodes of its settings have had the time to refuse it, and do not.
    pub fn is_unopposed(&self, now: Monotonic) -> bool {
        self.addresses.is_empty()
            || now >= self.listens_until && self.current_refusals(now).count() == 0
    }

    /// An error if the node is to end. One stray node at a voter's address does not keep the members of a cluster from starting.
    pub fn on_refused(
        &mut self,
        by: &HostPort,
        refusal: Refusal,
        standing: Standing,
        now: Monotonic,
    ) -> Result<(), ControllerError> {
        let before = self.refusals.remove(by).filter(|it| it.refusal == refusal);
        if self.refusals.len() >= MEMBERS_MAX {
            return Ok(());
        }
        if before.is_none() {
            tracing::error!("the node at {by} refuses this one: {refusal}");
        }
        let since = before
            .filter(|it| now.since(it.last_at) < ANSWER_TIME)
            .map_or(now, |it| it.since);
        self.refusals.insert(
            by.clone(),
            Refused {
                refusal: refusal.clone(),
                since,
                last_at: now,
            },
        );
        let ends = match refusal {
            // Nodes that disagree on which of the two is the member have the time to catch up.
            Refusal::NodeIdInUse { .. } => {
                now.since(since) > PRESENCE && (standing.is_starting || !standing.is_alone)
            }
            Refusal::OtherCluster { .. } | Refusal::Loopback { .. } | Refusal::NoPlace(_) => {
                let voter_count = self
                    .current_refusals(now)
                    .filter(|it| self.addresses.contains(it))
                    .count();
                standing.is_starting
                    && (standing.is_alone && voter_count > 0
                        || 2 * voter_count > self.voters.len().max(standing.voter_count))
            }
            // These say nothing against the node.
            _ => false,
        };
        if ends && !standing.follows_leader {
            return Err(ControllerError::Refused {
                by: by.clone(),
                refusal,
            });
        }
        Ok(())
    }

    fn current_refusals(&self, now: Monotonic) -> impl Iterator<Item = &HostPort> {
        self.refusals
            .iter()
            .filter(move |(_, it)| now.since(it.last_at) < ANSWER_TIME)
            .map(|(by, _)| by)
    }
}
