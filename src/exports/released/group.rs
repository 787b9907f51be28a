//! The released paths below `corelog::group`.

pub use corelog_coordinator::group::{
    AssignJob, Assigned, BadRecord, Caller, Cluster, CommitRequest, Committed, ConsumerHeartbeat,
    ConsumerHeartbeatRequest, ConsumerRules, Coordinator, DeleteOffsetsRequest, DescribedConsumer,
    DescribedConsumerGroup, DescribedGroup, DescribedMember, Effects, FetchOffsetsRequest,
    FetchPartitions, FetchedOffset, GROUP_NAME_BYTES_MAX, Generation, GroupAnswer, GroupError,
    GroupId, GroupRecord, GroupRequest, GroupRules, GroupState, GroupWrite, GroupWriteId,
    HeartbeatRequest, InstanceId, Job, JoinProtocol, JoinRefused, JoinRequest, Joined,
    JoinedMember, LeaveRequest, LeavingMember, ListRequest, ListedGroup, MatchJob, MemberEpoch,
    MemberId, OffsetToCommit, OffsetTransaction, Partitions, RackSet, RecordPart, Replayed,
    SyncRequest, Synced, TopicIds, TopicNames, TopicPartitions, TopicRegex, Topics, WriteRefused,
};
