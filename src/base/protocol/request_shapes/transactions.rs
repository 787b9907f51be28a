//! The shapes of the requests about transactions.

use crate::protocol::field::{BOOL, Field, INT16, INT32, INT64, Kind, array, field};

pub(super) const INIT_PRODUCER_ID: &[Field] = &[
    field("TransactionalId", Kind::String).nullable(),
    field("TransactionTimeoutMs", INT32),
    field("ProducerId", INT64).since(3),
    field("ProducerEpoch", INT16).since(3),
];

pub(super) const ADD_PARTITIONS: &[Field] = &[
    field("V3AndBelowTransactionalId", Kind::String),
    field("V3AndBelowProducerId", INT64),
    field("V3AndBelowProducerEpoch", INT16),
    array(
        "V3AndBelowTopics",
        &Kind::Struct(&[field("Name", Kind::String), array("Partitions", &INT32)]),
    ),
];

pub(super) const ADD_OFFSETS: &[Field] = &[
    field("TransactionalId", Kind::String),
    field("ProducerId", INT64),
    field("ProducerEpoch", INT16),
    field("GroupId", Kind::String),
];

pub(super) const END: &[Field] = &[
    field("TransactionalId", Kind::String),
    field("ProducerId", INT64),
    field("ProducerEpoch", INT16),
    field("Committed", BOOL),
];

pub(super) const DESCRIBE: &[Field] = &[array("TransactionalIds", &Kind::String)];

pub(super) const LIST: &[Field] = &[
    array("StateFilters", &Kind::String),
    array("ProducerIdFilters", &INT64),
    field("DurationFilter", INT64).since(1),
    field("TransactionalIdPattern", Kind::String)
        .since(2)
        .nullable_since(2),
];

const COMMITTED_PARTITION: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    field("CommittedOffset", INT64),
    field("CommittedLeaderEpoch", INT32).since(2),
    field("CommittedMetadata", Kind::String).nullable(),
]);

pub(super) const COMMIT_OFFSETS: &[Field] = &[
    field("TransactionalId", Kind::String),
    field("GroupId", Kind::String),
    field("ProducerId", INT64),
    field("ProducerEpoch", INT16),
    field("GenerationIdOrMemberEpoch", INT32).since(3),
    field("MemberId", Kind::String).since(3),
    field("GroupInstanceId", Kind::String).since(3).nullable(),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("Partitions", &COMMITTED_PARTITION),
        ]),
    ),
];

pub(super) const PRODUCERS: &[Field] = &[array(
    "Topics",
    &Kind::Struct(&[
        field("Name", Kind::String),
        array("PartitionIndexes", &INT32),
    ]),
)];
