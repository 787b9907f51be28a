//! The schemas of the ACL responses.

use corelog_base::protocol::field::{Field, INT8, INT16, INT32, Kind, array, field};

const DESCRIBED_PATTERN: Kind = Kind::Struct(&[
    field("ResourceType", INT8),
    field("ResourceName", Kind::String),
    field("PatternType", INT8).since(1),
    array(
        "Acls",
        &Kind::Struct(&[
            field("Principal", Kind::String),
            field("Host", Kind::String),
            field("Operation", INT8),
            field("PermissionType", INT8),
        ]),
    ),
]);

pub(super) const DESCRIBE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    array("Resources", &DESCRIBED_PATTERN),
];

pub(super) const CREATE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "Results",
        &Kind::Struct(&[
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
        ]),
    ),
];

const DELETED_ACL: Kind = Kind::Struct(&[
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    field("ResourceType", INT8),
    field("ResourceName", Kind::String),
    field("PatternType", INT8).since(1),
    field("Principal", Kind::String),
    field("Host", Kind::String),
    field("Operation", INT8),
    field("PermissionType", INT8),
]);

pub(super) const DELETE: &[Field] = &[
    field("ThrottleTimeMs", INT32),
    array(
        "FilterResults",
        &Kind::Struct(&[
            field("ErrorCode", INT16),
            field("ErrorMessage", Kind::String).nullable(),
            array("MatchingAcls", &DELETED_ACL),
        ]),
    ),
];
