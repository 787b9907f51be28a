//! The requests and responses of the consumer group protocol (KIP-848).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::id::{GroupId, InstanceId, MemberEpoch, MemberId};
use super::state::GroupState;
use corelog_base::config::Assignor;
use corelog_base::model::{Principal, TopicName, TopicPartition};

/// Sorted and without duplicates, so the partitions of a topic are adjacent.
pub type Partitions = Arc<[TopicPartition]>;

/// Sorted and without duplicates.
pub type TopicNames = Arc<[TopicName]>;

/// ConsumerGroupHeartbeat. The response is sent once all changes to the group so far are replicated. A field that is `None` is unchanged since
/// the last heartbeat. The caller has already checked that the request has the fields that its member epoch requires.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeatRequest {
    pub group: GroupId,
    /// Never empty: if the client sends no member id, the caller generates one.
    pub member: MemberId,
    pub epoch: MemberEpoch,
    pub instance: Option<InstanceId>,
    pub rack: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<TopicNames>,
    /// The empty string ends a regex subscription.
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
    pub owned: Option<Partitions>,
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
    pub caller: Caller,
}

/// The client's identity for ACL checks. Its subscription regex matches only the topics that it is authorized to describe.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    pub address: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    pub member: MemberId,
    pub epoch: MemberEpoch,
    /// The time until the member's next heartbeat. Zero for a member that has left.
    pub interval: Duration,
    /// The member's assignment, or `None` if it is unchanged.
    pub assignment: Option<Partitions>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumerGroup {
    pub group: GroupId,
    pub state: GroupState,
    pub epoch: MemberEpoch,
    pub assignment_epoch: MemberEpoch,
    pub assignor: Assignor,
    pub members: Vec<DescribedConsumer>,
}

/// One member of a described consumer group. Its partitions may belong to topics that have been deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub epoch: MemberEpoch,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: TopicNames,
    pub regex: Option<Arc<str>>,
    /// The `Assignment` field of ConsumerGroupDescribe. It excludes the partitions that the member has been asked to revoke.
    pub assigned: Partitions,
    pub target: Partitions,
    /// The member uses JoinGroup, SyncGroup and Heartbeat.
    pub is_classic: bool,
    /// The member holds up the rebalance: it still owns partitions that are not in its target assignment.
    pub is_blocking: bool,
}
