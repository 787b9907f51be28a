//! The schemas of the responses that concern SCRAM credentials.

use corelog_base::protocol::field::{Field, INT8, INT16, INT32, Kind, array, field};

pub const DESCRIBE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array(
        "Results",
        &Kind::Struct(&[
            field("User", Kind::String),
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
            array(
                "CredentialInfos",
                &Kind::Struct(&[field("Mechanism", INT8), field("Iterations", INT32)]),
            ),
        ]),
    ),
];

pub const ALTER: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Results",
        &Kind::Struct(&[
            field("User", Kind::String),
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
        ]),
    ),
];
