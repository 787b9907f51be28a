//! The shapes of the requests of share groups.

use crate::protocol::field::{BOOL, Field, INT8, INT32, INT64, Kind, UUID, array, field};

pub(super) const HEARTBEAT: &[Field] = &[
    field("GroupId", Kind::String),
    field("MemberId", Kind::String),
    field("MemberEpoch", INT32),
    field("RackId", Kind::String).nullable(),
    array("SubscribedTopicNames", &Kind::String).nullable(),
];

const PARTITION: &[Field] = &[
    field("PartitionIndex", INT32),
    array(
        "AcknowledgementBatches",
        &Kind::Struct(&[
            field("FirstOffset", INT64),
            field("LastOffset", INT64),
            array("AcknowledgeTypes", &INT8),
        ]),
    ),
];

const TOPICS: Field = array(
    "Topics",
    &Kind::Struct(&[
        field("TopicId", UUID),
        array("Partitions", &Kind::Struct(PARTITION)),
    ]),
);

pub(super) const FETCH: &[Field] = &[
    field("GroupId", Kind::String).nullable(),
    field("MemberId", Kind::String).nullable(),
    field("ShareSessionEpoch", INT32),
    field("MaxWaitMs", INT32),
    field("MinBytes", INT32),
    field("MaxBytes", INT32),
    field("MaxRecords", INT32),
    field("BatchSize", INT32),
    field("ShareAcquireMode", INT8).since(2),
    field("IsRenewAck", BOOL).since(2),
    TOPICS,
    array(
        "ForgottenTopicsData",
        &Kind::Struct(&[field("TopicId", UUID), array("Partitions", &INT32)]),
    ),
];

pub(super) const ACKNOWLEDGE: &[Field] = &[
    field("GroupId", Kind::String).nullable(),
    field("MemberId", Kind::String).nullable(),
    field("ShareSessionEpoch", INT32),
    field("IsRenewAck", BOOL).since(2),
    TOPICS,
];

pub(super) const DESCRIBE_OFFSETS: &[Field] = &[array(
    "Groups",
    &Kind::Struct(&[
        field("GroupId", Kind::String),
        array(
            "Topics",
            &Kind::Struct(&[
                field("TopicName", Kind::String),
                array("Partitions", &INT32),
            ]),
        )
        .nullable(),
    ]),
)];

pub(super) const ALTER_OFFSETS: &[Field] = &[
    field("GroupId", Kind::String),
    array(
        "Topics",
        &Kind::Struct(&[
            field("TopicName", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[field("PartitionIndex", INT32), field("StartOffset", INT64)]),
            ),
        ]),
    ),
];

pub(super) const DELETE_OFFSETS: &[Field] = &[
    field("GroupId", Kind::String),
    array("Topics", &Kind::Struct(&[field("TopicName", Kind::String)])),
];
