//! The shapes of the classic group protocol, and of the requests that list, describe and delete groups.

use crate::protocol::field::{BOOL, Field, INT32, Kind, array, field};

pub(super) const JOIN_GROUP: &[Field] = &[
    field("GroupId", Kind::String),
    field("SessionTimeoutMs", INT32),
    field("RebalanceTimeoutMs", INT32).since(1),
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(5).nullable(),
    field("ProtocolType", Kind::String),
    array(
        "Protocols",
        &Kind::Struct(&[field("Name", Kind::String), field("Metadata", Kind::Bytes)]),
    ),
    field("Reason", Kind::String).since(8).nullable(),
];

pub(super) const SYNC_GROUP: &[Field] = &[
    field("GroupId", Kind::String),
    field("GenerationId", INT32),
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(3).nullable(),
    field("ProtocolType", Kind::String).since(5).nullable(),
    field("ProtocolName", Kind::String).since(5).nullable(),
    array(
        "Assignments",
        &Kind::Struct(&[
            field("MemberId", Kind::String),
            field("Assignment", Kind::Bytes),
        ]),
    ),
];

pub(super) const HEARTBEAT: &[Field] = &[
    field("GroupId", Kind::String),
    field("GenerationId", INT32),
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(3).nullable(),
];

pub(super) const LEAVE_GROUP: &[Field] = &[
    field("GroupId", Kind::String),
    field("MemberId", Kind::String).until(2),
    array(
        "Members",
        &Kind::Struct(&[
            field("MemberId", Kind::String),
            field("GroupInstanceId", Kind::String).nullable(),
            field("Reason", Kind::String).since(5).nullable(),
        ]),
    )
    .since(3),
];

pub(super) const DESCRIBE_GROUPS: &[Field] = &[
    array("Groups", &Kind::String),
    field("IncludeAuthorizedOperations", BOOL).since(3),
];

pub(super) const LIST_GROUPS: &[Field] = &[
    array("StatesFilter", &Kind::String).since(4),
    array("TypesFilter", &Kind::String).since(5),
];

pub(super) const DELETE_GROUPS: &[Field] = &[array("GroupsNames", &Kind::String)];
