//! The group coordinator: committed offsets, and group membership under Kafka's classic protocol (`classic`) and its consumer protocol
//! (`consumer`), and share groups (`share`).
//!
//! Owns: the groups' state machine, the committed offsets, the offsets that wait for a transaction's marker, and the record format of
//! `__consumer_offsets`.
//! Must never know: shards, sockets, API versions, clocks, files. The caller passes the time with each call. A pending request is a token
//! that the coordinator returns with the response. The coordinator returns the records to write, and the caller reports when they are
//! committed.
//! Runs on: the shard that owns the `__consumer_offsets` partition that the group id hashes to. Each partition has one `Coordinator`.
//! After a crash: the records restore every acknowledged offset commit, every classic group as it was when it last became stable or empty,
//! and every epoch and assignment that a consumer group has sent to a member. Members then have a full session timeout to send a heartbeat. An
//! interrupted classic rebalance starts over when the members rejoin.

mod answer;
mod assignor;
mod call_context;
mod check;
mod classic;
mod cluster;
mod consumer;
mod consumer_messages;
mod coordinator;
mod embedded_protocol;
mod group_offsets;
mod id;
mod job;
mod member;
mod members;
mod one_group;
mod open_transactions;
mod pending_writes;
mod protocol;
mod record;
mod request;
mod rules;
mod share;
mod share_messages;
mod state;
mod sweep;
#[cfg(test)]
mod tests;
mod timers;
mod topic_regex;
mod write;

pub use answer::{
    Committed, DescribedGroup, DescribedMember, FetchedOffset, GroupAnswer, GroupError,
    JoinRefused, Joined, JoinedMember, ListedGroup, Synced,
};
pub use check::GROUP_NAME_BYTES_MAX;
pub use consumer_messages::{
    Caller, ConsumerHeartbeat, ConsumerHeartbeatRequest, DescribedConsumer, DescribedConsumerGroup,
    Partitions, TopicNames,
};
pub use coordinator::{Coordinator, LossReports, Replayed};
pub use group_offsets::TopicIds;
pub use id::MemberEpoch;
pub use id::{Generation, GroupId, InstanceId, MemberId};
pub use record::{BadRecord, RecordPart};
pub use request::{
    CommitRequest, DeleteOffsetsRequest, FetchOffsetsRequest, FetchPartitions, GroupRequest,
    HeartbeatRequest, JoinProtocol, JoinRequest, LeaveRequest, LeavingMember, ListRequest,
    OffsetToCommit, OffsetTransaction, SyncRequest, TopicPartitions,
};
pub use rules::GroupRules;
pub use share::SHARE;
pub use share_messages::{ShareAnswer, ShareHeartbeatRequest, ShareOffset, ShareRequest};
pub use state::GroupState;
pub use write::{Effects, GroupRecord, GroupWrite, GroupWriteId, WriteRefused};
pub use {
    cluster::{Cluster, RackSet, Topics},
    consumer::{AssignJob, Assigned, MatchJob},
    job::Job,
    rules::ConsumerRules,
    topic_regex::TopicRegex,
};
