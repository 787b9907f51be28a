//! The schemas of the responses to DescribeClientQuotas and AlterClientQuotas.

use corelog_base::protocol::field::{
    FLOAT64, Field, INT16, INT32, Kind, QUOTA_ENTITY, array, field,
};

pub(super) const DESCRIBE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array(
        "Entries",
        &Kind::Struct(&[
            QUOTA_ENTITY,
            array(
                "Values",
                &Kind::Struct(&[field("Key", Kind::String), field("Value", FLOAT64)]),
            ),
        ]),
    )
    .nullable(),
];

pub(super) const ALTER: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Entries",
        &Kind::Struct(&[
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
            QUOTA_ENTITY,
        ]),
    ),
];
