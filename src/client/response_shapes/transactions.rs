//! The schemas of the responses about transactions.

use corelog_base::protocol::field::{Field, INT16, INT32, INT64, Kind, array, field};

const MARKED_TOPIC: Kind = Kind::Struct(&[
    field("Name", Kind::String),
    array(
        "Partitions",
        &Kind::Struct(&[field("PartitionIndex", INT32), field("ErrorCode", INT16)]),
    ),
]);

pub(super) const WRITE_MARKERS: &[Field] = &[array(
    "Markers",
    &Kind::Struct(&[field("ProducerId", INT64), array("Topics", &MARKED_TOPIC)]),
)];

const PRODUCER: Kind = Kind::Struct(&[
    field("ProducerId", INT64),
    field("ProducerEpoch", INT32),
    field("LastSequence", INT32),
    field("LastTimestamp", INT64),
    field("CoordinatorEpoch", INT32),
    field("CurrentTxnStartOffset", INT64),
]);

const PARTITION_PRODUCERS: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array("ActiveProducers", &PRODUCER),
]);

pub(super) const DESCRIBE_PRODUCERS: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("Partitions", &PARTITION_PRODUCERS),
        ]),
    ),
];

const DESCRIBED: Kind = Kind::Struct(&[
    field("ErrorCode", INT16),
    field("TransactionalId", Kind::String),
    field("TransactionState", Kind::String),
    field("TransactionTimeoutMs", INT32),
    field("TransactionStartTimeMs", INT64),
    field("ProducerId", INT64),
    field("ProducerEpoch", INT16),
    array(
        "Topics",
        &Kind::Struct(&[field("Topic", Kind::String), array("Partitions", &INT32)]),
    ),
]);

pub(super) const DESCRIBE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array("TransactionStates", &DESCRIBED),
];

const LISTED: Kind = Kind::Struct(&[
    field("TransactionalId", Kind::String),
    field("ProducerId", INT64),
    field("TransactionState", Kind::String),
]);

pub(super) const LIST: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    array("UnknownStateFilters", &Kind::String),
    array("TransactionStates", &LISTED),
];
