//! Tiered storage: whether a replica needs the records that it has evicted, and which replica has
//! them. `local_starts` has the rules.

use crate::context::ShardContext;
use crate::hosted::local_starts::Prefix;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log;
use corelog_base::model::{NodeId, Offset};
use corelog_metadata::MetadataImage;

impl HostedPartition {
    pub fn was_ever_tiered(&self, context: &ShardContext) -> bool {
        self.config().tiering.is_enabled
            || context
                .newest_image()
                .last_remote_discard(self.id().topic)
                .is_some()
    }

    /// The offset below which tiered storage has evicted (deleted locally) this replica's records. Zero if its disk has the whole log.
    pub fn evicted_end(&self) -> Offset {
        if self.has_evicted() {
            self.replica().log().base()
        } else {
            Offset::ZERO
        }
    }

    /// Whether some of the log's records below `end` are not in the remote store.
    pub fn is_unstored_below(&self, end: Offset, image: &MetadataImage) -> bool {
        self.replica().log().start() < end
            && remote_log(image, self.id()).is_none_or(|pointer| pointer.end < end)
    }

    /// Whether a replica that has deleted its local records below `evicted_end` needs some of them again (is *short*): the remote store lacks
    /// them, or the topic now keeps its whole log on disk.
    pub fn is_short_at(&self, evicted_end: Offset, image: &MetadataImage) -> bool {
        self.replica().log().start() < evicted_end
            && (self.config().keeps_whole_log() || self.is_unstored_below(evicted_end, image))
    }

    /// For a leader: whether its disk has old records that `follower` has deleted locally but needs again. If so, `follower` is a bad
    /// successor: once elected, it would have to transfer leadership back.
    pub fn has_more_than(&self, follower: NodeId, image: &MetadataImage) -> bool {
        let reported = self.replication().local_starts().reported_by(follower);
        reported.is_some_and(|end| {
            self.evicted_end() < self.useful_below(end, image) && self.is_short_at(end, image)
        })
    }

    /// Finds the follower that has the log's first records, which this leader has deleted locally. `None` unless this replica is the leader and
    /// needs those records again (see `is_short_at`).
    pub fn locate_prefix(&self, context: &ShardContext) -> Option<Prefix> {
        let (end, image) = (self.evicted_end(), context.newest_image());
        if !self.is_short_at(end, &image) {
            return None;
        }
        let elected_at = self.replica().leader().ok()?.elected_at();
        let replicas = image.partition(self.id())?.replicas.iter();
        let followers = replicas
            .filter(|node| **node != context.me())
            .map(|&node| (node, image.nodes().serves(node)));
        let (below, now) = (self.useful_below(end, &image), context.clock().monotonic());
        Some(
            self.replication()
                .local_starts()
                .find(below, followers, elected_at, now),
        )
    }

    /// Whether the records that this leader has deleted locally are neither in the remote store nor on a running replica, but may be on a
    /// replica that is down.
    pub fn is_prefix_unavailable(&self, context: &ShardContext) -> bool {
        self.is_unstored_below(self.evicted_end(), &context.newest_image())
            && matches!(self.locate_prefix(context), Some(Prefix::PossiblyOn(_)))
    }

    /// For a replica that lacks the records below `evicted_end`: another replica is a better leader only if its local log starts below the
    /// returned offset. If the remote store has those records, only a replica with the whole log is better.
    fn useful_below(&self, evicted_end: Offset, image: &MetadataImage) -> Offset {
        if self.is_unstored_below(evicted_end, image) {
            evicted_end
        } else {
            self.replica().log().start().plus(1)
        }
    }
}
