//! The shapes of AlterPartitionReassignments, ListPartitionReassignments and AlterReplicaLogDirs.

use crate::protocol::field::{BOOL, Field, INT32, Kind, array, field};

pub(super) const ALTER: &[Field] = &[
    field("TimeoutMs", INT32),
    field("AllowReplicationFactorChange", BOOL).since(1),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array(
                "Partitions",
                &Kind::Struct(&[
                    field("PartitionIndex", INT32),
                    array("Replicas", &INT32).nullable(),
                ]),
            ),
        ]),
    ),
];

pub(super) const LIST: &[Field] = &[
    field("TimeoutMs", INT32),
    array(
        "Topics",
        &Kind::Struct(&[
            field("Name", Kind::String),
            array("PartitionIndexes", &INT32),
        ]),
    )
    .nullable(),
];

pub(super) const ALTER_DIRS: &[Field] = &[array(
    "Dirs",
    &Kind::Struct(&[
        field("Path", Kind::String),
        array(
            "Topics",
            &Kind::Struct(&[field("Name", Kind::String), array("Partitions", &INT32)]),
        ),
    ]),
)];
