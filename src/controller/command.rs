use std::sync::Arc;

use super::error::{
    AlterConfigError, CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectionError,
    MemberError, NotStored, ProducerIdError,
};
use super::followed::Followed;
use crate::config::Alteration;
use crate::metadata::{DirectoryId, Petition, Registration, Topic};
use crate::model::{BrokerEpoch, NodeId, PartitionIndex, ProducerId, TopicId, TopicPartition};

/// Takes a result to whoever waits for it, on whatever core that is.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

/// What can be asked of the controller. Each list is answered by a list of the same length and order.
pub enum ControllerCommand {
    CreateTopics {
        topics: Vec<NewTopic>,
        validate_only: bool,
        reply: Reply<Vec<Result<Arc<Topic>, CreateTopicError>>>,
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
    /// What this broker's copies ask for, each partition once. The reply only says that it is time to look again.
    Petitions {
        petitions: Vec<Petition>,
        reply: Reply<()>,
    },
    /// A producer id that was never handed out.
    AllocateProducerId {
        reply: Reply<Result<ProducerId, ProducerIdError>>,
    },
    /// A broker begins a life, fenced. It comes with the epoch of the life whose ending it tells, and gets a new one.
    Register {
        broker: Box<Registration>,
        reply: Reply<Result<BrokerEpoch, NotStored>>,
    },
    ChangeMember {
        node: NodeId,
        change: MemberChange,
        reply: Reply<Result<(), MemberError>>,
    },
}

/// Topics or resources in one command (Kafka's number). One with more is refused: while it is planned Raft stands still.
pub(super) const COMMAND_ITEMS_MAX: usize = 10_000;

impl ControllerCommand {
    pub(super) fn item_count(&self) -> usize {
        match self {
            Self::CreateTopics { topics, .. } => topics.len(),
            Self::DeleteTopics { topics, .. } => topics.len(),
            Self::CreatePartitions { topics, .. } => topics.len(),
            Self::AlterConfigs { changes, .. } => changes.len(),
            // Partitions are quick to plan, and bounded by those of the cluster.
            Self::ElectLeaders { .. }
            | Self::Petitions { .. }
            | Self::AllocateProducerId { .. }
            | Self::Register { .. }
            | Self::ChangeMember { .. } => 1,
        }
    }

    /// Answers all of it with `why`, without a look at an image, which may be an old one.
    pub(super) fn refuse(self, why: NotStored) -> Execution {
        let count = self.item_count();
        let reply = move |_| match self {
            Self::CreateTopics { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::DeleteTopics { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::CreatePartitions { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::AlterConfigs { reply, .. } => reply(vec![Err(why.into()); count]),
            Self::ElectLeaders {
                partitions, reply, ..
            } => reply(vec![Err(why.into()); partitions.len()]),
            Self::Petitions { reply, .. } => reply(()),
            Self::AllocateProducerId { reply } => reply(Err(why.into())),
            Self::Register { reply, .. } => reply(Err(why)),
            Self::ChangeMember { reply, .. } => reply(Err(why.into())),
        };
        Execution {
            awaits_shards: false,
            reply: Box::new(reply),
        }
    }

    /// It only asks what would be.
    pub(super) fn is_validate_only(&self) -> bool {
        matches!(
            self,
            Self::CreateTopics {
                validate_only: true,
                ..
            } | Self::CreatePartitions {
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
    /// The leader is asked to hand over to the first replica.
    Preferred,
    /// A partition without a leader gets any replica that serves.
    Unclean,
    /// The next replica in sync leads at once, in a new epoch.
    Next,
}

/// What an operator wants of a node. A voter is named with its directory (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    AddVoter(DirectoryId),
    RemoveVoter(DirectoryId),
    /// It is gone for good.
    Unregister,
}

/// A topic as a client wants it. The name is as it was sent; the controller checks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub layout: NewTopicLayout,
    /// Settings with values, as sent. A null value is refused.
    pub settings: Vec<(String, Option<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewTopicLayout {
    /// Numbers as sent: -1 stands for the broker's default.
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

/// A topic that is to have more partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    pub name: String,
    /// How many it is to have in all.
    pub total_count: i32,
    /// The replicas of each new partition, if the client chose them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Whose settings are changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    Topic(String),
    Broker(NodeId),
    /// What holds for every broker that does not say otherwise.
    AllBrokers,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub settings: SettingsChange,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsChange {
    Incremental(Vec<Alteration>),
    /// What is not named here goes back to its default (the older AlterConfigs).
    ReplaceAll(Vec<(String, Option<String>)>),
}

/// What a command led to, beside the controller's new image.
pub struct Execution {
    /// The reply is to wait until every shard has followed that image, so that a client that was told of a topic finds it everywhere.
    pub awaits_shards: bool,
    pub reply: Reply<Followed>,
}
