//! The requests and responses of share groups (KIP-932).

use super::consumer_messages::{ConsumerHeartbeat, DescribedConsumerGroup, TopicNames};
use super::id::{MemberEpoch, MemberId};
use corelog_base::model::share_state::{ShareTotals, StateRequest, StateResponse};
use corelog_base::model::{LeaderEpoch, Offset, TopicId, TopicPartition};

/// A request that changes the group is answered when the change is replicated.
#[derive(Clone, Debug)]
pub enum ShareRequest {
    Heartbeat(ShareHeartbeatRequest),
    Describe,
    Offsets,
    /// Replaces the states of these partitions. The group must have no members, and is created if it does not exist.
    AlterOffsets(Vec<(TopicPartition, Offset)>),
    /// The group must have no members.
    DeleteOffsets(Vec<TopicId>),
    /// From a partition's leader.
    State(StateRequest),
}

#[derive(Clone, Debug)]
pub struct ShareHeartbeatRequest {
    pub member: MemberId,
    pub epoch: MemberEpoch,
    /// `None` means unchanged, as for `topics`. A join has topics.
    pub rack: Option<String>,
    pub topics: Option<TopicNames>,
    pub client_id: String,
    /// As Kafka shows it: `/127.0.0.1`.
    pub client_host: String,
}

/// The answer to the request of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareAnswer {
    Heartbeat(ConsumerHeartbeat),
    /// A share group has no assignor, instance ids, regexes or classic members, and each member's target is its assignment.
    Describe(DescribedConsumerGroup),
    /// Sorted by partition.
    Offsets(Vec<ShareOffset>),
    AlterOffsets,
    /// For each topic, whether the group had a state for it.
    DeleteOffsets(Vec<bool>),
    State(StateResponse),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    pub partition: TopicPartition,
    pub start: Offset,
    /// The start offset plus the finished offsets above it.
    pub progress: Offset,
    pub leader_epoch: LeaderEpoch,
    pub totals: ShareTotals,
}
