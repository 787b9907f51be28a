//! The shapes of DescribeClientQuotas and AlterClientQuotas.

use crate::protocol::field::{BOOL, FLOAT64, Field, INT8, Kind, QUOTA_ENTITY, array, field};

pub(super) const DESCRIBE: &[Field] = &[
    array(
        "Components",
        &Kind::Struct(&[
            field("EntityType", Kind::String),
            field("MatchType", INT8),
            field("Match", Kind::String).nullable(),
        ]),
    ),
    field("Strict", BOOL),
];

pub(super) const ALTER: &[Field] = &[
    array(
        "Entries",
        &Kind::Struct(&[
            QUOTA_ENTITY,
            array(
                "Ops",
                &Kind::Struct(&[
                    field("Key", Kind::String),
                    field("Value", FLOAT64),
                    field("Remove", BOOL),
                ]),
            ),
        ]),
    ),
    field("ValidateOnly", BOOL),
];
