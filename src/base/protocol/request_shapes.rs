//! Lists the shape of each supported request: the fields of each version, in wire order.
//!
//! The field names come from Kafka's message schemas, and a test compares every field with those schemas. Unsupported versions are omitted.

use kafka_protocol::messages::ApiKey;

use super::field::{BOOL, Field, INT8, INT16, INT32, INT64, Kind, UINT16, UUID, array, field, one};

mod consumer_groups;
mod groups;
mod quotas;
mod reassignments;
mod sasl;
mod share_groups;
mod transactions;
mod write_txn_markers;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestShape {
    pub key: ApiKey,
    pub flexible_since: i16,
    pub fields: &'static [Field],
}

const fn request(key: ApiKey, flexible_since: i16, fields: &'static [Field]) -> RequestShape {
    RequestShape {
        key,
        flexible_since,
        fields,
    }
}

const PRODUCE: &[Field] = &[
    field("TransactionalId", Kind::String).nullable(),
    field("Acks", INT16),
    field("TimeoutMs", INT32),
    array(
        "TopicData",
        &Kind::Struct(&[
            field("Name", Kind::String).until(12),
            field("TopicId", UUID).since(13),
            array(
                "PartitionData",
                &Kind::Struct(&[
                    field("Index", INT32),
                    field("Records", Kind::Records).nullable(),
                ]),
            ),
        ]),
    ),
];

const FETCH: &[Field] = &[
    field("ClusterId", Kind::String).since(12).nullable().tag(0),
    field("ReplicaId", INT32).until(14),
    one(
        "ReplicaState",
        &[field("ReplicaId", INT32), field("ReplicaEpoch", INT64)],
    )
    .since(15)
    .tag(1),
    field("MaxWaitMs", INT32),
    field("MinBytes", INT32),
    field("MaxBytes", INT32),
    field("IsolationLevel", INT8),
    field("SessionId", INT32).since(7),
    field("SessionEpoch", INT32).since(7),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Topic", Kind::String).until(12),
            field("TopicId", UUID).since(13),
            array(
                "Partitions",
                &Kind::Struct(&[
                    field("Partition", INT32),
                    field("CurrentLeaderEpoch", INT32).since(9),
                    field("FetchOffset", INT64),
                    field("LastFetchedEpoch", INT32).since(12),
                    field("LogStartOffset", INT64).since(5),
                    field("PartitionMaxBytes", INT32),
                    field("ReplicaDirectoryId", UUID).since(17).tag(0),
                    field("HighWatermark", INT64).since(18).tag(1),
                ]),
            ),
        ]),
    ),
    array(
        "ForgottenTopicsData",
        &Kind::Struct(&[
            field("Topic", Kind::String).until(12),
            field("TopicId", UUID).since(13),
            array("Partitions", &INT32),
        ]),
    )
    .since(7),
    field("RackId", Kind::String).since(11),
];

const LIST_OFFSETS: &[Field] = &[
    field("ReplicaId", INT32),
    field("IsolationLevel", INT8).since(2),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[
                    field("PartitionIndex", INT32),
                    field("CurrentLeaderEpoch", INT32).since(4),
                    field("Timestamp", INT64),
                ]),
            ),
        ]),
    ),
    field("TimeoutMs", INT32).since(10),
];

const METADATA: &[Field] = &[
    array(
        "Topics",
        &Kind::Struct(&[
            field("TopicId", UUID).since(10),
            field("Name", Kind::String).nullable_since(10),
        ]),
    )
    .nullable_since(1),
    field("AllowAutoTopicCreation", BOOL).since(4),
    field("IncludeClusterAuthorizedOperations", BOOL)
        .since(8)
        .until(10),
    field("IncludeTopicAuthorizedOperations", BOOL).since(8),
];

const OFFSET_COMMIT: &[Field] = &[
    field("GroupId", Kind::String),
    field("GenerationIdOrMemberEpoch", INT32),
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(7).nullable(),
    field("RetentionTimeMs", INT64).until(4),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[
                    field("PartitionIndex", INT32),
                    field("CommittedOffset", INT64),
                    field("CommittedLeaderEpoch", INT32).since(6),
                    field("CommittedMetadata", Kind::String).nullable(),
                ]),
            ),
        ]),
    ),
];

const OFFSET_FETCH: &[Field] = &[
    field("GroupId", Kind::String).until(7),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("PartitionIndexes", &INT32),
        ]),
    )
    .until(7)
    .nullable_since(2),
    array(
        "Groups",
        &Kind::Struct(&[
            field("GroupId", Kind::String),
            field("MemberId", Kind::String).since(9).nullable(),
            field("MemberEpoch", INT32).since(9),
            array(
                "Topics",
                &Kind::Struct(&[
                    field("Name", Kind::String),
                    array("PartitionIndexes", &INT32),
                ]),
            )
            .nullable(),
        ]),
    )
    .since(8),
    field("RequireStable", BOOL).since(7),
];

const OFFSET_DELETE: &[Field] = &[
    field("GroupId", Kind::String),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[field("PartitionIndex", INT32)]),
            ),
        ]),
    ),
];

const API_VERSIONS: &[Field] = &[
    field("ClientSoftwareName", Kind::String).since(3),
    field("ClientSoftwareVersion", Kind::String).since(3),
];

const CREATE_TOPICS: &[Field] = &[
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            field("NumPartitions", INT32),
            field("ReplicationFactor", INT16),
            array(
                "Assignments",
                &Kind::Struct(&[field("PartitionIndex", INT32), array("BrokerIds", &INT32)]),
            ),
            array(
                "Configs",
                &Kind::Struct(&[
                    field("Name", Kind::String),
                    field("Value", Kind::String).nullable(),
                ]),
            ),
        ]),
    ),
    field("timeoutMs", INT32),
    field("validateOnly", BOOL),
];

const DELETE_TOPICS: &[Field] = &[
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String).nullable(),
            field("TopicId", UUID),
        ]),
    )
    .since(6),
    array("TopicNames", &Kind::String).until(5),
    field("TimeoutMs", INT32),
];

const DELETE_RECORDS: &[Field] = &[
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[field("PartitionIndex", INT32), field("Offset", INT64)]),
            ),
        ]),
    ),
    field("TimeoutMs", INT32),
];

const OFFSET_FOR_LEADER_EPOCH: &[Field] = &[
    field("ReplicaId", INT32).since(3),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Topic", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[
                    field("Partition", INT32),
                    field("CurrentLeaderEpoch", INT32),
                    field("LeaderEpoch", INT32),
                ]),
            ),
        ]),
    ),
];

const DESCRIBE_CONFIGS: &[Field] = &[
    array(
        "Resources",
        &Kind::Struct(&[
            field("ResourceType", INT8),
            field("ResourceName", Kind::String),
            array("ConfigurationKeys", &Kind::String).nullable(),
        ]),
    ),
    field("IncludeSynonyms", BOOL),
    field("IncludeDocumentation", BOOL).since(3),
];

const ALTER_CONFIGS: &[Field] = &[
    array(
        "Resources",
        &Kind::Struct(&[
            field("ResourceType", INT8),
            field("ResourceName", Kind::String),
            array(
                "Configs",
                &Kind::Struct(&[
                    field("Name", Kind::String),
                    field("Value", Kind::String).nullable(),
                ]),
            ),
        ]),
    ),
    field("ValidateOnly", BOOL),
];

const ACL_FILTER: &[Field] = &[
    field("ResourceTypeFilter", INT8),
    field("ResourceNameFilter", Kind::String).nullable(),
    field("PatternTypeFilter", INT8),
    field("PrincipalFilter", Kind::String).nullable(),
    field("HostFilter", Kind::String).nullable(),
    field("Operation", INT8),
    field("PermissionType", INT8),
];

const CREATE_ACLS: &[Field] = &[array(
    "Creations",
    &Kind::Struct(&[
        field("ResourceType", INT8),
        field("ResourceName", Kind::String),
        field("ResourcePatternType", INT8),
        field("Principal", Kind::String),
        field("Host", Kind::String),
        field("Operation", INT8),
        field("PermissionType", INT8),
    ]),
)];

const DELETE_ACLS: &[Field] = &[array("Filters", &Kind::Struct(ACL_FILTER))];

const DESCRIBE_LOG_DIRS: &[Field] = &[array(
    "Topics",
    &Kind::Struct(&[field("Topic", Kind::String), array("Partitions", &INT32)]),
)
.nullable()];

const CREATE_PARTITIONS: &[Field] = &[
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            field("Count", INT32),
            array("Assignments", &Kind::Struct(&[array("BrokerIds", &INT32)])).nullable(),
        ]),
    ),
    field("TimeoutMs", INT32),
    field("ValidateOnly", BOOL),
];

const INCREMENTAL_ALTER_CONFIGS: &[Field] = &[
    array(
        "Resources",
        &Kind::Struct(&[
            field("ResourceType", INT8),
            field("ResourceName", Kind::String),
            array(
                "Configs",
                &Kind::Struct(&[
                    field("Name", Kind::String),
                    field("ConfigOperation", INT8),
                    field("Value", Kind::String).nullable(),
                ]),
            ),
        ]),
    ),
    field("ValidateOnly", BOOL),
];

const FIND_COORDINATOR: &[Field] = &[
    field("Key", Kind::String).until(3),
    field("KeyType", INT8).since(1),
    array("CoordinatorKeys", &Kind::String).since(4),
];

const DESCRIBE_QUORUM: &[Field] = &[array(
    "Topics",
    &Kind::Struct(&[
        field("TopicName", Kind::String),
        array(
            "Partitions",
            &Kind::Struct(&[field("PartitionIndex", INT32)]),
        ),
    ]),
)];

const ELECT_LEADERS: &[Field] = &[
    field("ElectionType", INT8).since(1),
    array(
        "TopicPartitions",
        &Kind::Struct(&[field("Topic", Kind::String), array("Partitions", &INT32)]),
    )
    .nullable(),
    field("TimeoutMs", INT32),
];

const UPDATE_FEATURES: &[Field] = &[
    field("timeoutMs", INT32),
    array(
        "FeatureUpdates",
        &Kind::Struct(&[
            field("Feature", Kind::String),
            field("MaxVersionLevel", INT16),
            field("AllowDowngrade", BOOL).until(0),
            field("UpgradeType", INT8).since(1),
        ]),
    ),
    field("ValidateOnly", BOOL).since(1),
];

const UNREGISTER_BROKER: &[Field] = &[field("BrokerId", INT32)];

const ADD_RAFT_VOTER: &[Field] = &[
    field("ClusterId", Kind::String).nullable(),
    field("TimeoutMs", INT32),
    field("VoterId", INT32),
    field("VoterDirectoryId", UUID),
    array(
        "Listeners",
        &Kind::Struct(&[
            field("Name", Kind::String),
            field("Host", Kind::String),
            field("Port", UINT16),
        ]),
    ),
];

const REMOVE_RAFT_VOTER: &[Field] = &[
    field("ClusterId", Kind::String).nullable(),
    field("VoterId", INT32),
    field("VoterDirectoryId", UUID),
];

const DESCRIBE_CLUSTER: &[Field] = &[
    field("IncludeClusterAuthorizedOperations", BOOL),
    field("EndpointType", INT8).since(1),
    field("IncludeFencedBrokers", BOOL).since(2),
];

const LIST_CONFIG_RESOURCES: &[Field] = &[array("ResourceTypes", &INT8).since(1)];

const DESCRIBE_TOPIC_PARTITIONS: &[Field] = &[
    array("Topics", &Kind::Struct(&[field("Name", Kind::String)])),
    field("ResponsePartitionLimit", INT32),
    one(
        "Cursor",
        &[
            field("TopicName", Kind::String),
            field("PartitionIndex", INT32),
        ],
    )
    .nullable(),
];

/// One shape for each row of [`super::versions::SERVED`].
pub const REQUEST_SHAPES: &[RequestShape] = &[
    request(ApiKey::Produce, 9, PRODUCE),
    request(ApiKey::Fetch, 12, FETCH),
    request(ApiKey::ListOffsets, 6, LIST_OFFSETS),
    request(ApiKey::Metadata, 9, METADATA),
    request(ApiKey::OffsetCommit, 8, OFFSET_COMMIT),
    request(ApiKey::OffsetFetch, 6, OFFSET_FETCH),
    request(ApiKey::FindCoordinator, 3, FIND_COORDINATOR),
    request(ApiKey::JoinGroup, 6, groups::JOIN_GROUP),
    request(ApiKey::Heartbeat, 4, groups::HEARTBEAT),
    request(ApiKey::LeaveGroup, 4, groups::LEAVE_GROUP),
    request(ApiKey::SyncGroup, 4, groups::SYNC_GROUP),
    request(ApiKey::DescribeGroups, 5, groups::DESCRIBE_GROUPS),
    request(ApiKey::ListGroups, 3, groups::LIST_GROUPS),
    request(ApiKey::SaslHandshake, i16::MAX, sasl::HANDSHAKE),
    request(ApiKey::ApiVersions, 3, API_VERSIONS),
    request(ApiKey::CreateTopics, 5, CREATE_TOPICS),
    request(ApiKey::DeleteTopics, 4, DELETE_TOPICS),
    request(ApiKey::DeleteRecords, 2, DELETE_RECORDS),
    request(ApiKey::InitProducerId, 2, transactions::INIT_PRODUCER_ID),
    request(ApiKey::OffsetForLeaderEpoch, 4, OFFSET_FOR_LEADER_EPOCH),
    request(ApiKey::AddPartitionsToTxn, 3, transactions::ADD_PARTITIONS),
    request(ApiKey::AddOffsetsToTxn, 3, transactions::ADD_OFFSETS),
    request(ApiKey::EndTxn, 3, transactions::END),
    request(ApiKey::WriteTxnMarkers, 1, write_txn_markers::FIELDS),
    request(ApiKey::TxnOffsetCommit, 3, transactions::COMMIT_OFFSETS),
    request(ApiKey::DescribeAcls, 2, ACL_FILTER),
    request(ApiKey::CreateAcls, 2, CREATE_ACLS),
    request(ApiKey::DeleteAcls, 2, DELETE_ACLS),
    request(ApiKey::DescribeConfigs, 4, DESCRIBE_CONFIGS),
    request(ApiKey::AlterConfigs, 2, ALTER_CONFIGS),
    request(ApiKey::AlterReplicaLogDirs, 2, reassignments::ALTER_DIRS),
    request(ApiKey::DescribeLogDirs, 2, DESCRIBE_LOG_DIRS),
    request(ApiKey::SaslAuthenticate, 2, sasl::AUTHENTICATE),
    request(ApiKey::CreatePartitions, 2, CREATE_PARTITIONS),
    request(ApiKey::DeleteGroups, 2, groups::DELETE_GROUPS),
    request(ApiKey::ElectLeaders, 2, ELECT_LEADERS),
    request(
        ApiKey::IncrementalAlterConfigs,
        1,
        INCREMENTAL_ALTER_CONFIGS,
    ),
    request(ApiKey::AlterPartitionReassignments, 0, reassignments::ALTER),
    request(ApiKey::ListPartitionReassignments, 0, reassignments::LIST),
    // Never flexible.
    request(ApiKey::OffsetDelete, i16::MAX, OFFSET_DELETE),
    request(ApiKey::DescribeClientQuotas, 1, quotas::DESCRIBE),
    request(ApiKey::AlterClientQuotas, 1, quotas::ALTER),
    request(
        ApiKey::DescribeUserScramCredentials,
        0,
        sasl::DESCRIBE_CREDENTIALS,
    ),
    request(
        ApiKey::AlterUserScramCredentials,
        0,
        sasl::ALTER_CREDENTIALS,
    ),
    request(ApiKey::DescribeQuorum, 0, DESCRIBE_QUORUM),
    request(ApiKey::UpdateFeatures, 0, UPDATE_FEATURES),
    request(ApiKey::DescribeCluster, 0, DESCRIBE_CLUSTER),
    request(ApiKey::DescribeProducers, 0, transactions::PRODUCERS),
    request(ApiKey::UnregisterBroker, 0, UNREGISTER_BROKER),
    request(ApiKey::DescribeTransactions, 0, transactions::DESCRIBE),
    request(ApiKey::ListTransactions, 0, transactions::LIST),
    request(
        ApiKey::ConsumerGroupHeartbeat,
        0,
        consumer_groups::HEARTBEAT,
    ),
    request(ApiKey::ConsumerGroupDescribe, 0, consumer_groups::DESCRIBE),
    request(ApiKey::ListConfigResources, 0, LIST_CONFIG_RESOURCES),
    request(
        ApiKey::DescribeTopicPartitions,
        0,
        DESCRIBE_TOPIC_PARTITIONS,
    ),
    request(ApiKey::ShareGroupHeartbeat, 0, share_groups::HEARTBEAT),
    request(ApiKey::ShareGroupDescribe, 0, consumer_groups::DESCRIBE),
    request(ApiKey::ShareFetch, 0, share_groups::FETCH),
    request(ApiKey::ShareAcknowledge, 0, share_groups::ACKNOWLEDGE),
    request(ApiKey::AddRaftVoter, 0, ADD_RAFT_VOTER),
    request(ApiKey::RemoveRaftVoter, 0, REMOVE_RAFT_VOTER),
    request(
        ApiKey::DescribeShareGroupOffsets,
        0,
        share_groups::DESCRIBE_OFFSETS,
    ),
    request(
        ApiKey::AlterShareGroupOffsets,
        0,
        share_groups::ALTER_OFFSETS,
    ),
    request(
        ApiKey::DeleteShareGroupOffsets,
        0,
        share_groups::DELETE_OFFSETS,
    ),
];

pub fn shape_of(key: ApiKey) -> Option<&'static RequestShape> {
    REQUEST_SHAPES.iter().find(|shape| shape.key == key)
}
