//! The state of a share group that is stored in the log.

use std::sync::Arc;

use crate::group::consumer_messages::TopicNames;
use crate::group::id::{MemberEpoch, MemberId};
use corelog_base::model::share_state::{LoadId, ShareSnapshot};
use corelog_base::model::{LeaderEpoch, TopicPartition};

/// One record. `None` is a tombstone.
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
    /// The only load of this state, by a partition leader, that may store updates. `None` after a reset.
    pub load: Option<LoadId>,
    /// The leader epoch of the partition leader that made `load`.
    pub leader_epoch: LeaderEpoch,
    /// The sequence number of the last update that `load` stored.
    pub sequence: u64,
    /// `None` until the first leader has chosen the start offset.
    pub snapshot: Option<ShareSnapshot>,
}

impl ShareEntry {
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Epoch(None) | Self::Member(_, None) | Self::State(_, None)
        )
    }
}
