//! The schemas of the responses that concern a cluster's nodes.

use corelog_base::protocol::field::{
    BOOL, Field, INT8, INT16, INT32, INT64, Kind, UINT16, UUID, array, field,
};

const REPLICA_STATE: Kind = Kind::Struct(&[
    field("ReplicaId", INT32),
    field("ReplicaDirectoryId", UUID),
    field("LogEndOffset", INT64),
    field("LastFetchTimestamp", INT64),
    field("LastCaughtUpTimestamp", INT64),
]);

const QUORUM_PARTITION: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    field("LeaderId", INT32),
    field("LeaderEpoch", INT32),
    field("HighWatermark", INT64),
    array("CurrentVoters", &REPLICA_STATE),
    array("Observers", &REPLICA_STATE),
]);

const LISTENER: Kind = Kind::Struct(&[
    field("Name", Kind::String),
    field("Host", Kind::String),
    field("Port", UINT16),
]);

pub const DESCRIBE_QUORUM: &[Field] = &[
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array(
        "Topics",
        &Kind::Struct(&[
            field("TopicName", Kind::String),
            array("Partitions", &QUORUM_PARTITION),
        ]),
    ),
    array(
        "Nodes",
        &Kind::Struct(&[field("NodeId", INT32), array("Listeners", &LISTENER)]),
    ),
];

pub const DESCRIBE_CLUSTER: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    field("EndpointType", INT8),
    field("ClusterId", Kind::String),
    field("ControllerId", INT32),
    array(
        "Brokers",
        &Kind::Struct(&[
            field("BrokerId", INT32),
            field("Host", Kind::String),
            field("Port", INT32),
            field("Rack", Kind::String).nullable(),
            field("IsFenced", BOOL),
        ]),
    ),
    field("ClusterAuthorizedOperations", INT32),
];

pub const VOTER_CHANGE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
];

const ELECTION_RESULT: Kind = Kind::Struct(&[
    field("PartitionId", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
]);

pub(super) const ELECT_LEADERS: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    array(
        "ReplicaElectionResults",
        &Kind::Struct(&[
            field("Topic", Kind::String),
            array("PartitionResult", &ELECTION_RESULT),
        ]),
    ),
];
