use super::command::COMMAND_ITEMS_MAX;
use super::followed::NotFollowed;
use super::log::{BadChange, CHANGE_BYTES_MAX, DataDirectoryError, MetadataLogError};
use crate::config::{ConfigError, HostPort};
use crate::metadata::DirectoryId;
use crate::model::internal_topic::CLUSTER_METADATA_TOPIC;
use crate::model::limits::{PARTITIONS_PER_CLUSTER_MAX, PARTITIONS_PER_TOPIC_MAX};
use crate::model::{NodeId, TopicId, TopicName, TopicNameError, TopicPartition};
use crate::peer::Refusal;
use std::sync::Arc;

/// A fatal error that prevents a node from starting or makes it exit.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    #[error(transparent)]
    DataDirectory(#[from] DataDirectoryError),
    #[error(transparent)]
    Log(#[from] Arc<MetadataLogError>),
    #[error("a setting that was stored online cannot hold any more: {0}")]
    OnlineSettings(#[from] ConfigError),
    #[error("the node at {by} refuses this one: {refusal}")]
    Refused { by: HostPort, refusal: Refusal },
    #[error("entry {index} of the metadata log cannot be followed: {reason}")]
    Unfollowable { index: u64, reason: BadChange },
    #[error("broker {0} was unregistered, or another process has registered with its node.id")]
    Displaced(NodeId),
    #[error(
        "the controller has another entry {index} than the one that this node knows as committed: voters were set back to older copies"
    )]
    Diverged { index: u64 },
    #[error(
        "the data directory is an older copy: its metadata log lacks entries that this node has confirmed. It has a new directory id now; \
         started again, the node joins as one that lost its disk, with the records of this copy"
    )]
    OlderCopy,
    #[error(
        "the data directory is an older copy, in which this node is the only voter, and the cluster has gone on since: \
         start the node with its present directory, or with an empty one"
    )]
    OlderCopyOfOnlyVoter,
}

/// Why a change was not stored, or why its outcome is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotStored {
    #[error("the change could not be stored: {0}")]
    Disk(Arc<MetadataLogError>),
    #[error("the change takes {0} bytes; at most {CHANGE_BYTES_MAX} are stored at once")]
    TooLarge(usize),
    #[error(
        "the request names {0} things to change; at most {COMMAND_ITEMS_MAX} are taken at once"
    )]
    TooMany(usize),
    #[error(
        "no controller with a majority of the voters has confirmed the change in time; it may still be made"
    )]
    Unconfirmed,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum MemberError {
    #[error(
        "node {0} is not in the cluster: it joins when it is started with controller.quorum.voters"
    )]
    Unknown(NodeId),
    #[error("node {0} has the directory id {1}")]
    OtherDirectory(NodeId, DirectoryId),
    #[error("node {0} is a voter")]
    Voter(NodeId),
    #[error("node {0} is no voter")]
    NoVoter(NodeId),
    #[error("the process.roles of node {0} have no controller")]
    NoController(NodeId),
    #[error("node {0} is silent, or has not caught up with the metadata log")]
    Behind(NodeId),
    #[error("without node {0} no majority of the voters would be running")]
    Needed(NodeId),
    #[error("node {0} still runs")]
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
    #[error("the replication factor is {wanted}, but the cluster has {brokers} broker{}", if *.brokers == 1 { "" } else { "s" })]
    TooFewBrokers { wanted: i16, brokers: usize },
    #[error("all brokers are fenced")]
    AllFenced,
    #[error("all brokers of an assignment are fenced")]
    AssignedFenced,
    #[error("the partitions of a topic must have the same number of replicas")]
    UnequalReplicas,
    #[error("partitions are numbered from 0 up without gaps; {0} is missing")]
    AssignmentGap(i32),
    #[error("a partition stands twice in the assignment, or is negative: {0}")]
    AssignmentIndex(i32),
    #[error("broker {0} of the assignment is not in the cluster")]
    UnknownBroker(NodeId),
    #[error("an assignment names broker {0} twice")]
    BrokerTwice(NodeId),
    #[error("an assignment names no broker")]
    NoBroker,
    #[error("{wanted} new partitions were asked for, with assignments for {assigned}")]
    AssignmentCount { wanted: i32, assigned: usize },
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateTopicError {
    #[error("{0}")]
    Name(#[from] TopicNameError),
    #[error("'{CLUSTER_METADATA_TOPIC}' is the name of the controllers' own log")]
    ClusterMetadata,
    #[error("topic '{0}' already exists")]
    Exists(String),
    #[error(
        "topic '{name}' collides with topic '{other}': '.' and '_' are the same in the names of metrics"
    )]
    Collides { name: String, other: String },
    #[error("topic '{0}' stands twice in the request")]
    Twice(String),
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
    #[error("topic '{0}' is the broker's own and may not be deleted")]
    Internal(TopicName),
    #[error("the topic stands twice in the request")]
    Twice,
    #[error("topics may not be deleted: delete.topic.enable is false")]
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
    #[error("topic '{0}' stands twice in the request")]
    Twice(String),
    #[error(
        "groups find their offsets by the number of partitions of '{0}', so that it keeps them"
    )]
    Internal(String),
    #[error("topic '{topic}' has {current} partitions; {wanted} would not be an increase")]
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
    #[error("the resource stands twice in the request")]
    Twice,
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ProducerIdError {
    #[error("every producer id was handed out")]
    Exhausted,
    #[error("{0}")]
    NotStored(#[from] NotStored),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ElectionError {
    #[error("partition {0} does not exist")]
    UnknownPartition(TopicPartition),
    #[error("the partition needs no such election")]
    NotNeeded,
    #[error("the preferred leader is not in sync, or its disk is full")]
    PreferredNotInSync,
    #[error("no replica can lead")]
    NoCandidate,
    #[error("{0}")]
    NotStored(#[from] NotStored),
}
