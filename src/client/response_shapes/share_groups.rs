//! The schemas of the responses of share groups (KIP-932).

use kafka_protocol::messages::ApiKey;

use super::{SpokenApi, api, consumer_groups};
use corelog_base::protocol::field::{Field, INT16, INT32, INT64, Kind, UUID, array, field, one};

const THROTTLE_TIME: Field = field("ThrottleTimeMs", INT32);
const ERROR_CODE: Field = field("ErrorCode", INT16);
const ERROR_MESSAGE: Field = field("ErrorMessage", Kind::String).nullable();
const TOPIC_NAME: Field = field("TopicName", Kind::String);
const TOPIC_ID: Field = field("TopicId", UUID);
const PARTITION_INDEX: Field = field("PartitionIndex", INT32);

const CURRENT_LEADER: Field = one(
    "CurrentLeader",
    &[field("LeaderId", INT32), field("LeaderEpoch", INT32)],
);

const NODE_ENDPOINTS: Field = array(
    "NodeEndpoints",
    &Kind::Struct(&[
        field("NodeId", INT32),
        field("Host", Kind::String),
        field("Port", INT32),
        field("Rack", Kind::String).nullable(),
    ]),
);

pub(super) const HEARTBEAT: SpokenApi = api(
    ApiKey::ShareGroupHeartbeat,
    (1, 1),
    0,
    consumer_groups::HEARTBEAT.fields,
);

const MEMBER: Kind = Kind::Struct(&[
    field("MemberId", Kind::String),
    field("RackId", Kind::String).nullable(),
    field("MemberEpoch", INT32),
    field("ClientId", Kind::String),
    field("ClientHost", Kind::String),
    array("SubscribedTopicNames", &Kind::String),
    one(
        "Assignment",
        &[array(
            "TopicPartitions",
            &Kind::Struct(&[TOPIC_ID, TOPIC_NAME, array("Partitions", &INT32)]),
        )],
    ),
]);

pub(super) const DESCRIBE: SpokenApi = api(
    ApiKey::ShareGroupDescribe,
    (1, 1),
    0,
    &[
        THROTTLE_TIME,
        array(
            "Groups",
            &Kind::Struct(&[
                ERROR_CODE,
                ERROR_MESSAGE,
                field("GroupId", Kind::String),
                field("GroupState", Kind::String),
                field("GroupEpoch", INT32),
                field("AssignmentEpoch", INT32),
                field("AssignorName", Kind::String),
                array("Members", &MEMBER),
                field("AuthorizedOperations", INT32),
            ]),
        ),
    ],
);

const FETCHED_PARTITION: Kind = Kind::Struct(&[
    PARTITION_INDEX,
    ERROR_CODE,
    ERROR_MESSAGE,
    field("AcknowledgeErrorCode", INT16),
    field("AcknowledgeErrorMessage", Kind::String).nullable(),
    CURRENT_LEADER,
    field("Records", Kind::Records),
    array(
        "AcquiredRecords",
        &Kind::Struct(&[
            field("FirstOffset", INT64),
            field("LastOffset", INT64),
            field("DeliveryCount", INT16),
        ]),
    ),
]);

pub(super) const FETCH: SpokenApi = api(
    ApiKey::ShareFetch,
    (1, 1),
    0,
    &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        field("AcquisitionLockTimeoutMs", INT32),
        array(
            "Responses",
            &Kind::Struct(&[TOPIC_ID, array("Partitions", &FETCHED_PARTITION)]),
        ),
        NODE_ENDPOINTS,
    ],
);

const ACKNOWLEDGED_PARTITION: Kind =
    Kind::Struct(&[PARTITION_INDEX, ERROR_CODE, ERROR_MESSAGE, CURRENT_LEADER]);

pub(super) const ACKNOWLEDGE: SpokenApi = api(
    ApiKey::ShareAcknowledge,
    (1, 1),
    0,
    &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        array(
            "Responses",
            &Kind::Struct(&[TOPIC_ID, array("Partitions", &ACKNOWLEDGED_PARTITION)]),
        ),
        NODE_ENDPOINTS,
    ],
);

const DESCRIBED_PARTITION: Kind = Kind::Struct(&[
    PARTITION_INDEX,
    field("StartOffset", INT64),
    field("LeaderEpoch", INT32),
    field("Lag", INT64).since(1),
    ERROR_CODE,
    ERROR_MESSAGE,
]);

/// The codec lacks version 1, so `share_offsets` reads this response itself.
pub(super) const DESCRIBE_OFFSETS: SpokenApi = api(
    ApiKey::DescribeShareGroupOffsets,
    (0, 1),
    0,
    &[
        THROTTLE_TIME,
        array(
            "Groups",
            &Kind::Struct(&[
                field("GroupId", Kind::String),
                array(
                    "Topics",
                    &Kind::Struct(&[
                        TOPIC_NAME,
                        TOPIC_ID,
                        array("Partitions", &DESCRIBED_PARTITION),
                    ]),
                ),
                ERROR_CODE,
                ERROR_MESSAGE,
            ]),
        ),
    ],
);

const ALTERED_PARTITION: Kind = Kind::Struct(&[PARTITION_INDEX, ERROR_CODE, ERROR_MESSAGE]);

pub(super) const ALTER_OFFSETS: SpokenApi = api(
    ApiKey::AlterShareGroupOffsets,
    (0, 0),
    0,
    &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        array(
            "Responses",
            &Kind::Struct(&[
                TOPIC_NAME,
                TOPIC_ID,
                array("Partitions", &ALTERED_PARTITION),
            ]),
        ),
    ],
);

pub(super) const DELETE_OFFSETS: SpokenApi = api(
    ApiKey::DeleteShareGroupOffsets,
    (0, 0),
    0,
    &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        array(
            "Responses",
            &Kind::Struct(&[TOPIC_NAME, TOPIC_ID, ERROR_CODE, ERROR_MESSAGE]),
        ),
    ],
);
