//! The requests to a group coordinator. They carry no API version: where versions differ in meaning, the request has a flag.

use bytes::Bytes;

use super::answer::{GroupAnswer, GroupError, JoinRefused};
use super::consumer_messages::ConsumerHeartbeatRequest;
use super::id::{Generation, GroupId, InstanceId, MemberEpoch, MemberId};
use super::share_messages::ShareRequest;
use super::state::GroupState;
use corelog_base::model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName,
    TransactionFlow, TransactionalId,
};

/// Each request gets exactly one response: the `GroupAnswer` variant of the same name.
#[derive(Clone, Debug)]
pub enum GroupRequest {
    Join(JoinRequest),
    Sync(SyncRequest),
    Heartbeat(HeartbeatRequest),
    Leave(LeaveRequest),
    Commit(CommitRequest),
    FetchOffsets(FetchOffsetsRequest),
    DeleteOffsets(DeleteOffsetsRequest),
    DeleteGroup(GroupId),
    List(ListRequest),
    Describe(GroupId),
    ConsumerHeartbeat(Box<ConsumerHeartbeatRequest>),
    ConsumerDescribe(GroupId),
    Share(GroupId, Box<ShareRequest>),
}

impl GroupRequest {
    /// Builds the response that fails the whole request with `error`.
    pub fn refused(&self, error: GroupError) -> GroupAnswer {
        match self {
            Self::Join(request) => GroupAnswer::Join(Err(JoinRefused {
                error,
                member: request.member.clone(),
            })),
            Self::Sync(_) => GroupAnswer::Sync(Err(error)),
            Self::Heartbeat(_) => GroupAnswer::Heartbeat(Err(error)),
            Self::Leave(request) if error == GroupError::UnknownMember => {
                GroupAnswer::Leave(Ok(vec![Err(error); request.members.len()]))
            }
            Self::Leave(_) => GroupAnswer::Leave(Err(error)),
            Self::Commit(request) => GroupAnswer::Commit(vec![Err(error); request.offsets.len()]),
            Self::FetchOffsets(_) => GroupAnswer::FetchOffsets(Err(error)),
            Self::DeleteOffsets(_) => GroupAnswer::DeleteOffsets(Err(error)),
            Self::DeleteGroup(_) => GroupAnswer::DeleteGroup(Err(error)),
            Self::List(_) => GroupAnswer::List(Vec::new()),
            Self::Describe(_) => GroupAnswer::Describe(Err(error)),
            Self::ConsumerHeartbeat(_) => GroupAnswer::ConsumerHeartbeat(Err(error)),
            Self::ConsumerDescribe(_) => GroupAnswer::ConsumerDescribe(Err(error)),
            Self::Share(..) => GroupAnswer::Share(Err(error)),
        }
    }
}

/// JoinGroup. The response is sent when the join phase of the rebalance ends, or immediately if no rebalance is needed.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    pub group: GroupId,
    /// Empty in a member's first join.
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
    pub session_timeout_ms: i32,
    /// Equals the session timeout in version 0, which lacks this field.
    pub rebalance_timeout_ms: i32,
    /// The kind of client that forms the group, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The member's protocols (assignors), in order of preference.
    pub protocols: Vec<JoinProtocol>,
    /// From version 4 on, a new dynamic member first gets its id with MEMBER_ID_REQUIRED, and then joins again (KIP-394).
    pub member_id_required: bool,
    /// From version 9 on, the response can tell a returning static leader to skip the assignment (KIP-814).
    pub can_skip_assignment: bool,
    /// A random suffix for the member id, in case the member needs a new id. The caller supplies it, so that the coordinator stays
    /// deterministic.
    pub fresh: uuid::Uuid,
}

impl JoinRequest {
    /// The id for a member that has none yet.
    pub(super) fn new_member_id(&self) -> MemberId {
        let prefix = self
            .instance
            .as_ref()
            .map_or(&*self.client_id, InstanceId::as_str);
        MemberId::new(&format!("{prefix}-{}", self.fresh))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinProtocol {
    pub name: String,
    /// The member's input to the assignor. The coordinator treats it as opaque, except for the subscription of protocol type `consumer`.
    pub metadata: Bytes,
}

/// SyncGroup. The response is sent when the leader's assignment is committed.
#[derive(Clone, Debug)]
pub struct SyncRequest {
    pub group: GroupId,
    pub generation: Generation,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    /// From version 5 on, the member sends the protocol type and name that it expects. If present, they must match the group's.
    pub protocol_type: Option<String>,
    pub protocol_name: Option<String>,
    /// Only the group leader sends assignments.
    pub assignments: Vec<(MemberId, Bytes)>,
}

#[derive(Clone, Debug)]
pub struct HeartbeatRequest {
    pub group: GroupId,
    pub generation: Generation,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
}

/// LeaveGroup. It has one member up to version 2, and any number of members from version 3 on.
#[derive(Clone, Debug)]
pub struct LeaveRequest {
    pub group: GroupId,
    pub members: Vec<LeavingMember>,
}

/// An administrator removes a static member by sending its instance id with an empty member id.
#[derive(Clone, Debug)]
pub struct LeavingMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
}

/// An offset commit. The response is sent when its records are committed. The caller has already removed unknown topics and partitions.
#[derive(Clone, Debug)]
pub struct CommitRequest {
    pub group: GroupId,
    /// `NONE`, with an empty member id, if the commit comes from a tool or from a consumer that assigns its own partitions.
    pub generation: Generation,
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    /// `retention_time_ms` of versions 2 to 4. The offsets expire this long after the commit, regardless of `offsets.retention.minutes`.
    pub retention_ms: Option<i64>,
    pub offsets: Vec<OffsetToCommit>,
    /// Set by TxnOffsetCommit: the offsets stay pending until the transaction's marker.
    pub transaction: Option<OffsetTransaction>,
    /// Whether `generation` may hold a member epoch (KIP-848). True for OffsetCommit from version 9 on, and for TxnOffsetCommit.
    pub supports_member_epoch: bool,
}

/// The transaction to which an offset commit belongs. The shard verifies the transaction before it passes the commit to the group coordinator.
#[derive(Clone, Debug)]
pub struct OffsetTransaction {
    pub id: TransactionalId,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub flow: TransactionFlow,
}

#[derive(Clone, Debug)]
pub struct OffsetToCommit {
    pub topic: TopicName,
    /// Stored with the offset, so that OffsetFetch does not return the offset for a recreated topic, which has the same name but another id.
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// `UNKNOWN` if the request version has no leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Null in the request becomes the empty string.
    pub metadata: String,
}

/// One group of an OffsetFetch request.
#[derive(Clone, Debug)]
pub struct FetchOffsetsRequest {
    pub group: GroupId,
    pub partitions: FetchPartitions,
    /// The member to validate (KIP-848). Set if the request has a member id, or a member epoch that is not negative. Classic groups ignore it.
    pub member: Option<(MemberId, MemberEpoch)>,
}

#[derive(Clone, Debug)]
pub enum FetchPartitions {
    /// All partitions with a committed offset. The request has a null topic array.
    All,
    These(Vec<TopicPartitions>),
}

#[derive(Clone, Debug)]
pub struct TopicPartitions {
    pub topic: TopicName,
    /// `ZERO` matches any topic id that the offset was committed for.
    pub topic_id: TopicId,
    pub partitions: Vec<PartitionIndex>,
}

#[derive(Clone, Debug)]
pub struct DeleteOffsetsRequest {
    pub group: GroupId,
    pub partitions: Vec<(TopicName, Vec<PartitionIndex>)>,
}

#[derive(Clone, Debug)]
pub struct ListRequest {
    /// `None` matches all states. An empty list, which results from a filter with only unknown state names, matches no group.
    pub states: Option<Vec<GroupState>>,
}
