//! Asks the leaders of a group's partitions what they have lost, before OffsetFetch returns offsets that may lie beyond the surviving records.

use std::rc::Rc;

use super::HostedGroups;
use crate::command::GroupReply;
use crate::reply_group::ReplySlot;
use corelog_base::model::{LeaderEpoch, TopicPartition};
use corelog_coordinator::group::{GroupError, GroupRequest};

impl HostedGroups {
    /// The partitions with a committed offset in an OffsetFetch `request`, whose current leaders have not been asked yet. Also notes
    /// those without a leader.
    pub(super) fn unasked_partitions(
        &self,
        request: &GroupRequest,
    ) -> Vec<(TopicPartition, LeaderEpoch)> {
        let GroupRequest::FetchOffsets(fetch) = request else {
            return Vec::new();
        };
        let losses = self.cluster.known_losses();
        let committed = self.coordinator().committed_partitions(fetch);
        committed
            .iter()
            .for_each(|id| losses.note_if_leaderless(*id));
        let unasked = |id| Some((id, losses.unasked_epoch(id)?));
        committed.into_iter().filter_map(unasked).collect()
    }

    pub(super) async fn fetch_after_asking(
        self: Rc<Self>,
        unasked: Vec<(TopicPartition, LeaderEpoch)>,
        request: GroupRequest,
        slot: ReplySlot<GroupReply>,
    ) {
        self.cluster.known_losses().ask(unasked).await;
        if self.is_coordinating() && !self.context.is_stopping() {
            self.execute_for(None, request, slot);
        } else {
            self.context
                .router()
                .fill(slot, Err(GroupError::NotCoordinator));
        }
    }
}
