//! Queues the metadata changes that members have proposed to the Raft leader, and decides whose change is appended next.
//!
//! A proposal is valid only for the image version that it was planned on, so each appended entry makes all other proposals stale. The leader
//! therefore waits a limited time (a "turn") for the first node in the queue to plan again. Otherwise the fastest node would always win.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::checksum_frame::checksum;
use corelog_io::clock::Monotonic;
use corelog_metadata::ImageVersion;
use corelog_peer::Proposal;

/// How long the leader waits for the first node in the queue to replace its stale proposal, indexed by that node's `missed_count` of recently
/// missed deadlines. A node that misses a deadline is assumed to have a slow disk, and gets longer the next time.
const TURNS_MS: [u64; 3] = [250, 1_000, 3_000];

#[derive(Default)]
pub(super) struct Proposals {
    /// The latest proposed metadata change of each node, in FIFO order. A node that replaces its proposal keeps its position.
    queue: VecDeque<(NodeId, Proposal)>,
    turn_ends_at: Option<Monotonic>,
    past: BTreeMap<NodeId, PastTurns>,
}

#[derive(Default)]
struct PastTurns {
    /// The checksum of the node's last proposal that left the queue, to ignore duplicates. The node resends a proposal until it sees the outcome.
    last: Option<u32>,
    missed_count: usize,
}

impl Proposals {
    pub fn offer(&mut self, member: NodeId, proposal: Proposal) {
        if self
            .past
            .get(&member)
            .is_some_and(|it| it.last == Some(checksum(&[&proposal.change])))
        {
            return;
        }
        match self.queue.iter_mut().find(|(node, _)| *node == member) {
            Some((_, earlier)) => *earlier = proposal,
            None => self.queue.push_back((member, proposal)),
        }
    }

    /// Restarts the deadline for the first node in the queue to resend its proposal. The Raft leader is appending an entry of its own, which makes
    /// that proposal stale.
    pub fn restart_turn(&mut self) {
        self.turn_ends_at = None;
    }

    /// Drops the proposals that are based on an image other than `version` and whose node cannot send a new one, as when its disk hangs. They would
    /// hold up the queue.
    pub fn drop_stale(&mut self, version: ImageVersion, cannot_replan: impl Fn(NodeId) -> bool) {
        self.drop_where(|node, proposal| proposal.based_on != version && cannot_replan(node));
    }

    /// A node resends a dropped proposal, which then joins the end of the queue.
    pub fn drop_where(&mut self, is_dropped: impl Fn(NodeId, &Proposal) -> bool) {
        let is_dropped = |(node, proposal): &(NodeId, Proposal)| is_dropped(*node, proposal);
        if self.queue.front().is_some_and(is_dropped) {
            self.turn_ends_at = None;
        }
        self.queue.retain(|queued| !is_dropped(queued));
    }

    /// Returns the next change to append after `version`. Returns `None` if the queue is empty, or while its first node still has time to
    /// replace a stale proposal.
    pub fn take(&mut self, version: ImageVersion, now: Monotonic) -> Option<(NodeId, Vec<u8>)> {
        loop {
            let (node, proposal) = self.queue.front()?;
            let past = self.past.entry(*node).or_default();
            if !proposal.change.is_empty() {
                if proposal.based_on != version {
                    let turn = Duration::from_millis(TURNS_MS[past.missed_count]);
                    if now < *self.turn_ends_at.get_or_insert(now + turn) {
                        return None;
                    }
                    past.missed_count = (past.missed_count + 1).min(TURNS_MS.len() - 1);
                } else {
                    past.missed_count = past.missed_count.saturating_sub(1);
                }
                past.last = Some(checksum(&[&proposal.change]));
            }
            self.turn_ends_at = None;
            let (node, Proposal { based_on, change }) = self.queue.pop_front()?;
            if based_on == version && !change.is_empty() {
                return Some((node, change));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: i32 = 1;
    const QUICK: i32 = 2;

    fn offer(proposals: &mut Proposals, node: i32, version: u64, change: &str) {
        proposals.offer(
            NodeId(node),
            Proposal {
                based_on: ImageVersion(version),
                change: change.into(),
            },
        );
    }

    fn take(proposals: &mut Proposals, version: u64, at_ms: u64) -> Option<i32> {
        proposals
            .take(
                ImageVersion(version),
                Monotonic::ZERO + Duration::from_millis(at_ms),
            )
            .map(|(node, _)| node.0)
    }

    #[test]
    fn a_node_that_missed_its_turn_gets_a_longer_one_but_not_for_the_same_proposal() {
        let it = &mut Proposals::default();
        offer(it, SLOW, 1, "a");
        offer(it, QUICK, 2, "b");
        assert_eq!([take(it, 2, 0), take(it, 2, 250)], [None, Some(QUICK)]);
        offer(it, SLOW, 1, "a");
        offer(it, QUICK, 3, "c");
        assert_eq!(take(it, 3, 250), Some(QUICK));
        offer(it, SLOW, 2, "d");
        offer(it, QUICK, 4, "e");
        assert_eq!([take(it, 4, 300), take(it, 4, 900)], [None, None]);
        offer(it, SLOW, 4, "f");
        assert_eq!(take(it, 4, 901), Some(SLOW));
    }

    #[test]
    fn a_withdrawn_proposal_does_not_block_other_nodes() {
        let it = &mut Proposals::default();
        offer(it, SLOW, 1, "a");
        offer(it, QUICK, 2, "b");
        assert_eq!(take(it, 2, 0), None);
        offer(it, SLOW, 2, "");
        assert_eq!(take(it, 2, 1), Some(QUICK));
    }
}
