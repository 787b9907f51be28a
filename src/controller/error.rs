//! Fatal controller errors, and the reasons for rejecting a metadata change.

use super::command::COMMAND_ITEMS_MAX;
use super::followed::NotFollowed;
use super::log::{
    BadChange, CHANGE_BYTES_MAX, DataDirectoryError, LevelViolation, MetadataLogError,
};
use corelog_base::config::{ConfigError, HostPort};
use corelog_base::model::internal_topic::{CLUSTER_METADATA_TOPIC, OFFSETS_TOPIC};
use corelog_base::model::limits::{PARTITIONS_PER_CLUSTER_MAX, PARTITIONS_PER_TOPIC_MAX};
use corelog_base::model::{
    NodeId, PartitionIndex, TopicId, TopicName, TopicNameError, TopicPartition, counted,
};
use corelog_metadata::{ClusterLevel, DirectoryId, LevelSupport};
use corelog_peer::Refusal;
use std::sync::Arc;

/// A fatal error that prevents a node from starting or makes it exit.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    #[error(transparent)]
    DataDirectory(#[from] DataDirectoryError),
    #[error(transparent)]
    Log(#[from] Arc<MetadataLogError>),
    #[error("a stored dynamic config is no longer valid: {0}")]
    OnlineSettings(#[from] ConfigError),
    #[error("the node at {by} refused this node: {refusal}")]
    Refused { by: HostPort, refusal: Refusal },
    #[error(
        "node {node} runs an older release below cluster level {oldest}, where this release cannot \
         join it. Stop all nodes, and then start them with this release. To upgrade one node at a \
         time, first run 0.5.0 without cluster.level.pin on all nodes, until each is at level {oldest}. \
         If the other nodes have reached that level, start this node once with 0.5.0"
    )]
    OlderPeer { node: NodeId, oldest: u16 },
    #[error("cannot apply entry {index} of the metadata log: {reason}")]
    Unfollowable { index: u64, reason: BadChange },
    #[error("broker {0} was unregistered, or another process has registered with its node.id")]
    Displaced(NodeId),
    #[error(
        "the controller's entry {index} differs from the committed entry on this node: voters \
         were restored from outdated copies"
    )]
    Diverged { index: u64 },
    #[error(
        "the data directory is an outdated copy: its metadata log lacks entries that this node \
         had acknowledged. The directory now has a new directory id. After a restart, the node \
         joins as if it had lost its disk, but keeps the records in this directory"
    )]
    OlderCopy,
    #[error(
        "the data directory is an outdated copy from when this node was the only voter, and the \
         cluster has changed since: start the node with its current directory or with an empty one"
    )]
    OlderCopyOfOnlyVoter,
}

/// Why a change was not stored, or why its outcome is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotStored {
    #[error("cannot store the change: {0}")]
    Disk(Arc<MetadataLogError>),
    #[error("the change has {0} bytes; the limit is {CHANGE_BYTES_MAX}")]
    TooLarge(usize),
    #[error("the request has {0} items; the limit is {COMMAND_ITEMS_MAX}")]
    TooMany(usize),
    #[error(
        "no controller with a majority of the voters committed the change in time; it may still \
         take effect"
    )]
    Unconfirmed,
    #[error(transparent)]
    Level(#[from] LevelViolation),
}

/// Why a request to raise the cluster level (metadata version) fails.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LevelError {
    #[error("the cluster is at level {0}, and the level is never lowered")]
    Downgrade(ClusterLevel),
    #[error("this release supports only {}", LevelSupport::of_this_release(None))]
    Unknown,
    #[error("node {0} supports only {1}")]
    Unsupported(NodeId, LevelSupport),
    #[error("node {0} is not running: start it, or unregister it if it is gone for good")]
    Absent(NodeId),
    #[error("node {0} has cluster.level.pin={1}")]
    Pinned(NodeId, u16),
    #[error("broker {0} is not serving")]
    Starting(NodeId),
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum MemberError {
    #[error(
        "node {0} is not in the cluster: start it with controller.quorum.voters so that it joins"
    )]
    Unknown(NodeId),
    #[error("node {0} has the directory id {1}")]
    OtherDirectory(NodeId, DirectoryId),
    #[error("node {0} is a voter")]
    Voter(NodeId),
    #[error("node {0} is not a voter")]
    NoVoter(NodeId),
    #[error("process.roles of node {0} does not include controller")]
    NoController(NodeId),
    #[error("node {0} is unreachable or has not caught up with the metadata log")]
    Behind(NodeId),
    #[error("without node {0}, no majority of the voters would be running")]
    Needed(NodeId),
    #[error("node {0} is still running")]
    InUse(NodeId),
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

/// Why a partition count or a replica assignment is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LayoutError {
    #[error(
        "the number of partitions must be at least 1 and at most {PARTITIONS_PER_TOPIC_MAX}, or -1 for the default"
    )]
    PartitionCount,
    #[error("the cluster would have more than {PARTITIONS_PER_CLUSTER_MAX} partitions")]
    TooManyPartitions,
    #[error("the replication factor must be at least 1, or -1 for the default")]
    ReplicationFactor,
    #[error(
        "the replication factor is {wanted}, but the cluster has {}",
        counted(brokers, "broker")
    )]
    TooFewBrokers { wanted: i16, brokers: usize },
    #[error(
        "the replication factor is {wanted}, but the cluster has {} apart from draining ones",
        counted(brokers, "broker")
    )]
    TooManyDraining { wanted: i16, brokers: usize },
    #[error("broker {0} is draining (cordoned.log.dirs) and gets no new replicas")]
    Draining(NodeId),
    #[error("all brokers are fenced")]
    AllFenced,
    #[error("all brokers in an assignment are fenced")]
    AssignedFenced,
    #[error("all partitions of a topic must have the same number of replicas")]
    UnequalReplicas,
    #[error("partitions must be numbered consecutively from 0; partition {0} is missing")]
    AssignmentGap(i32),
    #[error("partition {0} is negative or appears twice in the assignment")]
    AssignmentIndex(i32),
    #[error("broker {0} in the assignment is not in the cluster")]
    UnknownBroker(NodeId),
    #[error("an assignment lists broker {0} twice")]
    BrokerTwice(NodeId),
    #[error("an assignment lists no broker")]
    NoBroker,
    #[error(
        "the number of new partitions ({wanted}) differs from the number of assignments ({assigned})"
    )]
    AssignmentCount { wanted: i32, assigned: usize },
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateTopicError {
    #[error("{0}")]
    Name(#[from] TopicNameError),
    #[error("'{CLUSTER_METADATA_TOPIC}' is reserved for the metadata log")]
    ClusterMetadata,
    #[error("topic '{0}' already exists")]
    Exists(String),
    #[error(
        "topic '{name}' collides with topic '{other}': '.' and '_' are equivalent in metric names"
    )]
    Collides { name: String, other: String },
    #[error("topic '{0}' appears twice in the request")]
    Twice(String),
    #[error(
        "topic '{name}' was deleted, and broker {node} may still take offset commits for the old \
         topic: {OFFSETS_TOPIC} needs a running leader for each partition, or choose another name"
    )]
    CoordinatorAway { name: String, node: NodeId },
    #[error("{0}")]
    Layout(#[from] LayoutError),
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    NotStored(#[from] NotStored),
    #[error("{0}")]
    NotFollowed(#[from] NotFollowed),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum DeleteTopicError {
    #[error("topic '{0}' does not exist")]
    UnknownName(String),
    #[error("no topic has the id {0}")]
    UnknownId(TopicId),
    #[error("topic '{0}' is internal and cannot be deleted")]
    Internal(TopicName),
    #[error("the topic appears twice in the request")]
    Twice,
    #[error("topic deletion is disabled: delete.topic.enable is false")]
    Disabled,
    #[error("{0}")]
    NotStored(#[from] NotStored),
    #[error("{0}")]
    NotFollowed(#[from] NotFollowed),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum CreatePartitionsError {
    #[error("topic '{0}' does not exist")]
    UnknownTopic(String),
    #[error("topic '{0}' appears twice in the request")]
    Twice(String),
    #[error(
        "the partition count of '{0}' cannot change, because it determines where the state of each \
         group or transactional id is stored"
    )]
    Internal(String),
    #[error(
        "topic '{topic}' has {}; {wanted} would not be an increase",
        counted(current, "partition")
    )]
    NoIncrease {
        topic: String,
        current: i32,
        wanted: i32,
    },
    #[error("{0}")]
    Layout(#[from] LayoutError),
    #[error("{0}")]
    NotStored(#[from] NotStored),
    #[error("{0}")]
    NotFollowed(#[from] NotFollowed),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum AlterConfigError {
    #[error("topic '{0}' does not exist")]
    UnknownTopic(String),
    #[error("broker {0} is not in the cluster")]
    UnknownBroker(NodeId),
    #[error("the resource appears twice in the request")]
    Twice,
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ProducerIdError {
    #[error("no producer ids are left")]
    Exhausted,
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ElectionError {
    #[error("partition {0} does not exist")]
    UnknownPartition(TopicPartition),
    #[error("the partition does not need this election")]
    NotNeeded,
    #[error("the preferred leader is not in sync, or its disk is full")]
    PreferredNotInSync,
    #[error("no replica is available to become leader")]
    NoCandidate,
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReassignmentError {
    #[error("the topic does not exist")]
    UnknownTopic,
    #[error("the topic has no partition {0}")]
    UnknownPartition(PartitionIndex),
    #[error("{0}")]
    Layout(#[from] LayoutError),
    #[error(
        "the replication factor would change from {from} to {to}, which the request does not allow"
    )]
    ReplicationFactorChanged { from: usize, to: usize },
    #[error("no reassignment of this partition is in progress")]
    NotInProgress,
    #[error("another operation is moving {0}")]
    Conflict(String),
    #[error(
        "cannot cancel the reassignment: no original replica has all committed records, so it would require an unclean leader election"
    )]
    UncleanCancellation,
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

/// Why a change to an ACL, a SCRAM credential or a client quota fails.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SecurityChangeError {
    #[error("the change would exceed the limit of {limit} {what}")]
    OverLimit { what: &'static str, limit: usize },
    #[error("the credential to delete does not exist")]
    NoCredential,
    #[error("{0}")]
    NotStored(#[from] NotStored),
}
