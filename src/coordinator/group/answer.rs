//! The responses of a group coordinator.

use std::sync::Arc;

use bytes::Bytes;

use super::consumer_messages::{ConsumerHeartbeat, DescribedConsumerGroup};
use super::id::{Generation, GroupId, InstanceId, MemberId};
use super::share_messages::ShareAnswer;
use super::state::GroupState;
use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

/// The answer to the `GroupRequest` of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupAnswer {
    Join(Result<Joined, JoinRefused>),
    Sync(Result<Synced, GroupError>),
    Heartbeat(Result<(), GroupError>),
    /// One result per member, in request order, or a top-level error.
    Leave(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// One result per offset, in request order.
    Commit(Vec<Result<(), GroupError>>),
    FetchOffsets(Result<Vec<FetchedOffset>, GroupError>),
    /// One result per partition, flattened over the topics in request order, or a top-level error.
    DeleteOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    DeleteGroup(Result<(), GroupError>),
    List(Vec<ListedGroup>),
    /// Up to version 5, DescribeGroups reports `GroupNotFound` as a `Dead` group without an error.
    Describe(Result<DescribedGroup, GroupError>),
    ConsumerHeartbeat(Result<ConsumerHeartbeat, GroupError>),
    ConsumerDescribe(Result<DescribedConsumerGroup, GroupError>),
    Share(Result<ShareAnswer, GroupError>),
}

impl GroupAnswer {
    /// The error response that replaces this response if the state that it reports could not be replicated.
    pub(super) fn failed(self, error: GroupError) -> Self {
        match self {
            Self::Join(_) => {
                let member = MemberId::new("");
                Self::Join(Err(JoinRefused { error, member }))
            }
            Self::Sync(_) => Self::Sync(Err(error)),
            Self::Heartbeat(_) => Self::Heartbeat(Err(error)),
            Self::Leave(_) => Self::Leave(Err(error)),
            Self::Commit(results) => Self::Commit(vec![Err(error); results.len()]),
            Self::FetchOffsets(_) => Self::FetchOffsets(Err(error)),
            Self::DeleteOffsets(_) => Self::DeleteOffsets(Err(error)),
            Self::DeleteGroup(_) => Self::DeleteGroup(Err(error)),
            Self::List(_) => Self::List(Vec::new()),
            Self::Describe(_) => Self::Describe(Err(error)),
            Self::ConsumerHeartbeat(_) => Self::ConsumerHeartbeat(Err(error)),
            Self::ConsumerDescribe(_) => Self::ConsumerDescribe(Err(error)),
            Self::Share(_) => Self::Share(Err(error)),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Joined {
    pub member: MemberId,
    pub generation: Generation,
    pub protocol_type: Arc<str>,
    pub protocol_name: Arc<str>,
    pub leader: MemberId,
    /// For the group leader, all members with their metadata for the chosen protocol. Empty for the other members.
    pub members: Vec<JoinedMember>,
    /// The leader is a static member that has rejoined, and the current assignment stays valid (KIP-814).
    pub skip_assignment: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct JoinedMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub metadata: Bytes,
}

/// A failed JoinGroup. With `MemberIdRequired`, `member` is the newly assigned id. Otherwise it is the id in the request, or empty.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinRefused {
    pub error: GroupError,
    pub member: MemberId,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Synced {
    pub protocol_type: Arc<str>,
    pub protocol_name: Arc<str>,
    pub assignment: Bytes,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FetchedOffset {
    pub topic: TopicName,
    /// The id of the topic for which the offset was committed, or `TopicId::ZERO`.
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    /// `None` if no offset is committed. The response then carries offset -1, epoch -1 and empty metadata.
    pub committed: Option<Committed>,
    /// An open transaction has a pending offset for this partition, so `committed` may change when that transaction commits.
    pub is_unstable: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Committed {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ListedGroup {
    pub group: GroupId,
    /// Empty for a group that only holds offsets.
    pub protocol_type: Arc<str>,
    pub state: GroupState,
    /// Whether the group type is `classic`. If not, the group type equals `protocol_type`: `consumer` or `share`.
    pub is_classic: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DescribedGroup {
    pub group: GroupId,
    pub state: GroupState,
    pub protocol_type: Arc<str>,
    /// The chosen protocol (assignor). Empty unless the group is `Stable`, as are the members' metadata and assignments.
    pub protocol_name: Arc<str>,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub metadata: Bytes,
    pub assignment: Bytes,
    /// Whether the rebalance is waiting for this member: for its JoinGroup, or for its SyncGroup with the assignment if it is the group leader.
    pub is_blocking: bool,
}

/// Why the coordinator rejects a request. Most variants are named after the Kafka error that they map to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum GroupError {
    /// INVALID_GROUP_ID.
    #[error("the group id is empty or too long")]
    InvalidGroupId,
    /// UNKNOWN_MEMBER_ID.
    #[error("the group has no such member")]
    UnknownMember,
    /// MEMBER_ID_REQUIRED.
    #[error("the member must rejoin with its assigned member id")]
    MemberIdRequired,
    /// FENCED_INSTANCE_ID.
    #[error("another member has taken over this group instance id")]
    FencedInstance,
    /// ILLEGAL_GENERATION.
    #[error("the generation is not the group's current generation")]
    IllegalGeneration,
    /// REBALANCE_IN_PROGRESS.
    #[error("the group is rebalancing: the member must rejoin")]
    RebalanceInProgress,
    /// INCONSISTENT_GROUP_PROTOCOL.
    #[error("the member supports no protocol that all other members support")]
    InconsistentProtocol,
    /// INVALID_SESSION_TIMEOUT.
    #[error("the session timeout is outside the range that the broker allows")]
    InvalidSessionTimeout,
    /// GROUP_MAX_SIZE_REACHED.
    #[error("the group has reached its maximum size, or the memory for groups is full")]
    GroupFull,
    /// INVALID_REQUEST.
    #[error("a field of the request is too long")]
    TooLong,
    /// OFFSET_METADATA_TOO_LARGE.
    #[error("the offset metadata is longer than offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    /// INVALID_COMMIT_OFFSET_SIZE.
    #[error("the offsets do not fit in a record or in the memory for groups")]
    CommitTooLarge,
    /// GROUP_ID_NOT_FOUND.
    #[error("the group does not exist")]
    GroupNotFound,
    /// NON_EMPTY_GROUP.
    #[error("the group has members")]
    NonEmptyGroup,
    /// GROUP_SUBSCRIBED_TO_TOPIC.
    #[error("members of the group are subscribed to the topic")]
    SubscribedToTopic,
    /// COORDINATOR_LOAD_IN_PROGRESS. The client should retry shortly.
    #[error("the group is being deleted, or the coordinator is loading")]
    CoordinatorLoading,
    /// COORDINATOR_NOT_AVAILABLE.
    #[error("cannot write the change")]
    CoordinatorNotAvailable,
    /// NOT_COORDINATOR.
    #[error("this broker is no longer the group's coordinator")]
    NotCoordinator,
    /// UNKNOWN_SERVER_ERROR.
    #[error("the group's members do not fit in a record")]
    GroupTooLarge,
    /// INVALID_PRODUCER_EPOCH.
    #[error("a newer producer epoch has fenced this producer")]
    ProducerFenced,
    /// INVALID_PRODUCER_ID_MAPPING.
    #[error("the transactional id has another producer id")]
    WrongProducerId,
    /// TRANSACTION_ABORTABLE, or INVALID_TXN_STATE for clients that do not know it.
    #[error("the group's offsets are not part of an open transaction of this producer")]
    NotInTransaction,
    /// FENCED_MEMBER_EPOCH.
    #[error(
        "the member epoch is not the member's current epoch: the member must abandon its partitions and rejoin"
    )]
    FencedMemberEpoch,
    /// STALE_MEMBER_EPOCH.
    #[error("the member epoch is not the member's current epoch")]
    StaleMemberEpoch,
    /// UNRELEASED_INSTANCE_ID.
    #[error("another member still uses this group instance id")]
    UnreleasedInstance,
    /// UNSUPPORTED_VERSION.
    #[error("members of a consumer group must use OffsetCommit version 9 or later")]
    CommitVersionTooOld,
    /// INVALID_REGULAR_EXPRESSION. The string completes the error message by saying what is wrong with the expression.
    #[error("the subscription's regular expression {0}")]
    InvalidRegex(&'static str),
    /// GROUP_ID_NOT_FOUND. The string says why the classic group cannot be converted to a consumer group.
    #[error("cannot upgrade the classic group to a consumer group: {0}")]
    UpgradeRefused(&'static str),
    /// GROUP_ID_NOT_FOUND.
    #[error("the group is not a share group")]
    NotShareGroup,
}
