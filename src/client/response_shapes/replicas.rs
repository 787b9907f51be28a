//! The schemas of the responses that concern the placement and size of replicas.

use corelog_base::protocol::field::{BOOL, Field, INT16, INT32, INT64, Kind, array, field};

const ALTERED_PARTITION: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
]);

pub(super) const ALTER: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array(
        "Responses",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("Partitions", &ALTERED_PARTITION),
        ]),
    ),
];

const LISTED_PARTITION: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    array("Replicas", &INT32),
    array("AddingReplicas", &INT32),
    array("RemovingReplicas", &INT32),
]);

pub(super) const LIST: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("Partitions", &LISTED_PARTITION),
        ]),
    ),
];

const LOG_DIR_TOPIC: Kind = Kind::Struct(&[
    field("Name", Kind::String),
    array(
        "Partitions",
        &Kind::Struct(&[
            field("PartitionIndex", INT32),
            field("PartitionSize", INT64),
            field("OffsetLag", INT64),
            field("IsFutureKey", BOOL),
        ]),
    ),
]);

pub(super) const LOG_DIRS: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16).since(3),
    array(
        "Results",
        &Kind::Struct(&[
            field("ErrorCode", INT16),
            field("LogDir", Kind::String),
            array("Topics", &LOG_DIR_TOPIC),
            field("TotalBytes", INT64).since(4),
            field("UsableBytes", INT64).since(4),
        ]),
    ),
];

const MOVED_PARTITION: Kind =
    Kind::Struct(&[field("PartitionIndex", INT32), field("ErrorCode", INT16)]);

pub(super) const MOVE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Results",
        &Kind::Struct(&[
            field("TopicName", Kind::String),
            array("Partitions", &MOVED_PARTITION),
        ]),
    ),
];

const TRIMMED_PARTITION: Kind = Kind::Struct(&[
    field("PartitionIndex", INT32),
    field("LowWatermark", INT64),
    field("ErrorCode", INT16),
]);

pub(super) const DELETE_RECORDS: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("Partitions", &TRIMMED_PARTITION),
        ]),
    ),
];
