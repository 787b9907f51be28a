//! The state of a replica in the follower role. A follower commits nothing itself: it takes the high watermark from its leader.

use crate::io::planted::Planted;
use crate::model::{LeaderEpoch, NodeId, Offset};

#[derive(Clone, Copy, Debug)]
pub struct Follower {
    leader: NodeId,
    epoch: LeaderEpoch,
    /// `None` until the leader has verified that this log is a prefix of the leader's log. Any truncation happens before that.
    leader_high_watermark: Option<Offset>,
}

impl Follower {
    pub fn new(leader: NodeId, epoch: LeaderEpoch) -> Self {
        Self {
            leader,
            epoch,
            leader_high_watermark: None,
        }
    }

    pub fn leader(&self) -> NodeId {
        self.leader
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn is_accepted(&self) -> bool {
        self.leader_high_watermark.is_some()
    }

    /// Whether the leader had committed `offset` before sending it, so that receiving it is catch-up.
    pub(super) fn is_committed(&self, offset: Offset) -> bool {
        self.leader_high_watermark.is_some_and(|end| offset < end)
    }

    pub(super) fn hear(&mut self, high_watermark: Offset) {
        self.leader_high_watermark = Some(high_watermark);
    }

    /// The follower's high watermark, given that its log is durable up to `durable`. `None` until the leader has accepted the log.
    pub(super) fn confirmed_of(&self, durable: Offset) -> Option<Offset> {
        self.leader_high_watermark
            .map(|it| match Planted::FollowerBeyondHighWatermark.is_here() {
                true => durable,
                false => it.min(durable),
            })
    }
}
