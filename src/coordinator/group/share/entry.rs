//! The state of a share group that is stored in `__consumer_offsets`.

use std::sync::Arc;

use crate::group::consumer_messages::TopicNames;
use crate::group::id::{MemberEpoch, MemberId};
use corelog_base::model::share_state::{LoadId, ShareSnapshot};
use corelog_base::model::{LeaderEpoch, TopicPartition};

/// One record of a share group in `__consumer_offsets`. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareEntry {
    Epoch(Option<MemberEpoch>),
    Member(MemberId, Option<ShareProfile>),
    State(TopicPartition, Option<Arc<PartitionState>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareProfile {
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: TopicNames,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The id under which a partition leader last loaded this state. Only updates with this id are stored, which fences earlier leaders. `None`
    /// before the first load, and after an offset reset.
    pub load: Option<LoadId>,
    /// The leader epoch of the partition leader that last loaded this state.
    pub leader_epoch: LeaderEpoch,
    /// The sequence number of the last update that was stored under `load`.
    pub sequence: u64,
    /// The start offset and the delivery states of the records after it. `None` until the first partition leader has chosen the start offset.
    pub snapshot: Option<ShareSnapshot>,
}

impl PartitionState {
    /// A state that any leader may load, and none may store yet.
    pub fn unloaded(snapshot: Option<ShareSnapshot>) -> Self {
        Self {
            load: None,
            leader_epoch: LeaderEpoch::FIRST,
            sequence: 0,
            snapshot,
        }
    }
}

impl ShareEntry {
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None) | Self::Member(_, None) | Self::State(_, None)
        )
    }
}
