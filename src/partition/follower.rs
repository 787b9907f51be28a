//! The state of a replica in the follower role. A follower commits nothing itself: it takes the high watermark from its leader.

use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_io::planted::Planted;

#[derive(Clone, Copy, Debug)]
pub struct Follower {
    leader: NodeId,
    epoch: LeaderEpoch,
    /// The leader's high watermark. `None` until the leader has verified that this log is a prefix of its own. Any truncation happens before that.
    leader_high_watermark: Option<Offset>,
    /// The number of this follower's replication subscription, its standing request for the leader's batches. `None` while it gets no new records.
    subscription: Option<u64>,
}

impl Follower {
    pub fn new(leader: NodeId, epoch: LeaderEpoch) -> Self {
        Self {
            leader,
            epoch,
            leader_high_watermark: None,
            subscription: None,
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

    pub fn is_subscribed(&self) -> bool {
        self.subscription.is_some()
    }

    pub(super) fn hear(&mut self, subscription: u64, high_watermark: Offset) {
        self.leader_high_watermark = Some(high_watermark);
        self.subscription = Some(subscription);
    }

    /// Records the end of a replication subscription, and returns whether it was the current one. An older one may end after a newer one has begun.
    pub(super) fn on_unsubscribed(&mut self, subscription: u64) -> bool {
        self.subscription
            .take_if(|current| *current == subscription)
            .is_some()
    }

    /// The follower's high watermark, given that its log is durable up to `durable`. `None` until the leader has checked the log for divergence.
    pub(super) fn committed_up_to(&self, durable: Offset) -> Option<Offset> {
        self.leader_high_watermark
            .map(|it| match Planted::FollowerBeyondHighWatermark.is_here() {
                true => durable,
                false => it.min(durable),
            })
    }
}
