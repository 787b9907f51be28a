//! Requests to the controller and their replies.

use std::sync::Arc;

use super::error::{
    AlterConfigError, CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectionError,
    LevelError, MemberError, NotStored, ProducerIdError, ReassignmentError, SecurityChangeError,
};
use super::followed::Followed;
use corelog_base::config::Alteration;
use corelog_base::model::{
    BrokerEpoch, NodeId, PartitionIndex, ProducerId, ScramCredential, ScramMechanism, TopicId,
    TopicPartition,
};
use corelog_metadata::store_identity::StoreIdentity;
use corelog_metadata::{
    Acl, AclFilter, DirectoryId, LogDirReport, MetadataImage, PartitionRequest, QuotaEntity,
    Registration, RemotePointer, RemoteRequest, Topic,
};

/// A callback that delivers a result to the requester, on any core.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

type SecurityReply<T> = Reply<Vec<Result<T, SecurityChangeError>>>;

/// A request to the controller. The reply to a list of items has one result per item, in the same order.
pub enum ControllerCommand {
    CreateTopics {
        topics: Vec<NewTopic>,
        validate_only: bool,
        reply: Reply<Vec<Result<Arc<Topic>, CreateTopicError>>>,
    },
    RestoreTopic {
        topic: Box<RestoredTopic>,
        validate_only: bool,
        reply: Reply<Result<Arc<Topic>, CreateTopicError>>,
    },
    DeleteTopics {
        topics: Vec<TopicSelector>,
        reply: Reply<Vec<Result<Arc<Topic>, DeleteTopicError>>>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
        validate_only: bool,
        reply: Reply<Vec<Result<(), CreatePartitionsError>>>,
    },
    AlterConfigs {
        changes: Vec<ConfigChange>,
        validate_only: bool,
        reply: Reply<Vec<Result<(), AlterConfigError>>>,
    },
    ElectLeaders {
        election: Election,
        partitions: Vec<TopicPartition>,
        reply: Reply<Vec<Result<(), ElectionError>>>,
    },
    Reassign {
        reassignments: Vec<Reassignment>,
        reply: Reply<Vec<Result<(), ReassignmentError>>>,
    },
    /// Partition changes that this broker's replicas request, like Kafka's AlterPartition, with at most one per partition. The reply
    /// carries no result: it only tells the replicas to check the metadata again.
    AlterPartitions {
        requests: Vec<PartitionRequest>,
        reply: Reply<()>,
    },
    /// Tiered storage requests: record a partition's new manifest (list of remote segments), or that a topic's deletion from the remote store
    /// has finished. The reply carries no result: the sender sees the outcome in the metadata.
    ChangeRemoteLogs {
        requests: Vec<RemoteRequest>,
        reply: Reply<()>,
    },
    /// Allocates a producer id that has never been used.
    AllocateProducerId {
        reply: Reply<Result<ProducerId, ProducerIdError>>,
    },
    /// Registers a new incarnation of a broker, which starts fenced. `broker` says how an earlier incarnation ended (such as a clean shutdown or
    /// a power loss) and carries that incarnation's broker epoch. The reply is the new broker epoch.
    Register {
        broker: Box<Registration>,
        /// See [`corelog_metadata::AclPolicy`].
        authorizer: Option<corelog_base::config::Overrides>,
        asks_for_login: bool,
        reply: Reply<Result<BrokerEpoch, NotStored>>,
    },
    ChangeMember {
        node: NodeId,
        change: MemberChange,
        reply: Reply<Result<(), MemberError>>,
    },
    /// Raises the cluster level (metadata version) at the operator's request. Succeeds without a change if the cluster is already at that level.
    RaiseLevel {
        level: u16,
        validate_only: bool,
        reply: Reply<Result<(), LevelError>>,
    },
    CreateAcls {
        acls: Vec<Acl>,
        reply: SecurityReply<()>,
    },
    /// Deletes the ACLs that match the filters. The result for each filter lists the ACLs that it deleted.
    DeleteAcls {
        filters: Vec<AclFilter>,
        reply: SecurityReply<Vec<Arc<Acl>>>,
    },
    AlterScramCredentials {
        changes: Vec<ScramChange>,
        reply: SecurityReply<()>,
    },
    AlterClientQuotas {
        changes: Vec<QuotaChange>,
        validate_only: bool,
        reply: SecurityReply<()>,
    },
    /// Catches up with the active controller's metadata. Also stores `identity`, the record that proves which remote store belongs to this
    /// cluster, if it is a valid successor of the stored one. The reply is the resulting metadata image, or `None` if the outcome is unknown.
    UpdateStoreIdentity {
        identity: Option<Box<StoreIdentity>>,
        reply: Reply<Option<Arc<MetadataImage>>>,
    },
    /// Records this broker's log directories and offline replicas in the metadata, unless the metadata already has the same report.
    ReportLogDirs {
        report: Box<LogDirReport>,
        reply: Reply<Result<(), NotStored>>,
    },
}

/// The maximum number of topics or resources in one command, as in Kafka. Larger commands are rejected, because validating them would block the
/// thread that runs Raft for too long.
pub(super) const COMMAND_ITEMS_MAX: usize = 10_000;

impl ControllerCommand {
    pub(super) fn item_count(&self) -> usize {
        match self {
            Self::CreateTopics { topics, .. } => topics.len(),
            Self::DeleteTopics { topics, .. } => topics.len(),
            Self::CreatePartitions { topics, .. } => topics.len(),
            Self::AlterConfigs { changes, .. } => changes.len(),
            Self::CreateAcls { acls, .. } => acls.len(),
            Self::DeleteAcls { filters, .. } => filters.len(),
            Self::AlterScramCredentials { changes, .. } => changes.len(),
            Self::AlterClientQuotas { changes, .. } => changes.len(),
            // These count as one item, even with a list of partitions: partitions are cheap to plan, and the cluster's partition count bounds
            // their number.
            Self::ElectLeaders { .. }
            | Self::RestoreTopic { .. }
            | Self::Reassign { .. }
            | Self::AlterPartitions { .. }
            | Self::ChangeRemoteLogs { .. }
            | Self::UpdateStoreIdentity { .. }
            | Self::ReportLogDirs { .. }
            | Self::AllocateProducerId { .. }
            | Self::Register { .. }
            | Self::RaiseLevel { .. }
            | Self::ChangeMember { .. } => 1,
        }
    }

    /// Fails every item of the command with `why`. Does not validate the items, because the local image may be stale.
    pub(super) fn refuse(self, why: NotStored) -> Execution {
        let count = self.item_count();
        let reply = move |_| match self {
            Self::CreateTopics { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::RestoreTopic { reply, .. } => reply(Err(why.into())),
            Self::DeleteTopics { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::CreatePartitions { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::AlterConfigs { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::CreateAcls { reply, .. }
            | Self::AlterScramCredentials { reply, .. }
            | Self::AlterClientQuotas { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::DeleteAcls { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::ElectLeaders {
                partitions, reply, ..
            } => reply(vec![Err(why.into()); partitions.len()]),
            Self::Reassign {
                reassignments,
                reply,
            } => reply(vec![Err(why.into()); reassignments.len()]),
            Self::AlterPartitions { reply, .. } | Self::ChangeRemoteLogs { reply, .. } => reply(()),
            Self::UpdateStoreIdentity { reply, .. } => reply(None),
            Self::ReportLogDirs { reply, .. } => reply(Err(why)),
            Self::AllocateProducerId { reply } => reply(Err(why.into())),
            Self::Register { reply, .. } => reply(Err(why)),
            Self::RaiseLevel { reply, .. } => reply(Err(why.into())),
            Self::ChangeMember { reply, .. } => reply(Err(why.into())),
        };
        Execution {
            awaits_shards: false,
            reply: Box::new(reply),
        }
    }

    /// Whether the command is a dry run.
    pub(super) fn is_validate_only(&self) -> bool {
        matches!(
            self,
            Self::CreateTopics {
                validate_only: true,
                ..
            } | Self::RestoreTopic {
                validate_only: true,
                ..
            } | Self::CreatePartitions {
                validate_only: true,
                ..
            } | Self::RaiseLevel {
                validate_only: true,
                ..
            } | Self::AlterClientQuotas {
                validate_only: true,
                ..
            } | Self::AlterConfigs {
                validate_only: true,
                ..
            }
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Asks the leader to transfer leadership to the preferred leader.
    Preferred,
    /// If the partition has no leader, elects an unfenced replica even if that replica is not in the ISR. After an unclean shutdown, a leader
    /// may be read-only until it can compare its log with a second replica. This election also ends that wait.
    Unclean,
    /// Makes the next replica in the ISR the leader immediately, in a new leader epoch.
    Next,
}

/// A request to move one partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    /// The new replicas, with the preferred leader first. `None` cancels the reassignment in progress.
    pub target: Option<Vec<NodeId>>,
    pub may_change_replication_factor: bool,
    /// Whether `target` may replace the target of a reassignment in progress, as in Kafka. If not, such a conflict rejects the whole request.
    pub may_replace: bool,
}

/// An operator's change to the controller quorum's voters or to the cluster's nodes. A voter is identified by node id and directory id (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    AddVoter(DirectoryId),
    RemoveVoter(DirectoryId),
    /// Removes a node that is permanently gone.
    Unregister,
}

/// A topic that a client asks to create. The name is as the client sent it, and the controller validates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub layout: NewTopicLayout,
    /// Config names and values as the client sent them. A null value is rejected.
    pub settings: Vec<(String, Option<String>)>,
}

/// A topic to create from data that is already in the remote store of tiered storage, under the topic id `id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    pub topic: NewTopic,
    pub id: TopicId,
    /// For each partition, a reference to its manifest (list of remote segments) and its offset range. Each index must be below the partition count.
    pub pointers: Vec<(PartitionIndex, RemotePointer)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewTopicLayout {
    /// The counts as the client sent them. A value of -1 selects the broker's default.
    Counts {
        partition_count: i32,
        replication_factor: i16,
    },
    /// The replicas of each partition, chosen by the client.
    Assigned(Vec<(PartitionIndex, Vec<NodeId>)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicSelector {
    Name(String),
    Id(TopicId),
}

/// A request to add partitions to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    pub name: String,
    /// The requested partition count, including the existing partitions.
    pub total_count: i32,
    /// The replicas of each new partition, if the client chose them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// The resource whose configs are changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    Topic(String),
    Broker(NodeId),
    /// The cluster-wide defaults, which apply to every broker that does not override them.
    AllBrokers,
    Group(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub settings: SettingsChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsChange {
    Incremental(Vec<Alteration>),
    /// Replaces all configs, as the legacy AlterConfigs API does. Configs that are not listed revert to their defaults.
    ReplaceAll(Vec<(String, Option<String>)>),
}

/// An atomic change to the credentials of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramChange {
    pub user: String,
    /// The new credential for each mechanism. `None` deletes the credential, which must exist.
    pub credentials: Vec<(ScramMechanism, Option<ScramCredential>)>,
    /// Set for a user of `sasl.scram.initial.users.file`. The change then does nothing if the cluster has ever had a SCRAM credential, so a
    /// deleted user stays deleted.
    pub is_initial: bool,
}

/// An atomic change to the quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// The new value for each quota key. `None` removes that quota.
    pub values: Vec<(String, Option<f64>)>,
}

/// The pending reply to a command that the controller has finished.
pub struct Execution {
    /// Whether the reply must wait until every shard has applied the controller's new image. A client that is told about a topic then finds
    /// the topic on every shard.
    pub awaits_shards: bool,
    pub reply: Reply<Followed>,
}
