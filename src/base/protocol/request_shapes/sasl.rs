//! The shapes of the requests for SASL logins and SCRAM credentials.

use crate::protocol::field::{Field, INT8, INT32, Kind, array, field};

pub(super) const HANDSHAKE: &[Field] = &[field("Mechanism", Kind::String)];

pub(super) const AUTHENTICATE: &[Field] = &[field("AuthBytes", Kind::Bytes)];

pub(super) const DESCRIBE_CREDENTIALS: &[Field] =
    &[array("Users", &Kind::Struct(&[field("Name", Kind::String)])).nullable()];

pub(super) const ALTER_CREDENTIALS: &[Field] = &[
    array(
        "Deletions",
        &Kind::Struct(&[field("Name", Kind::String), field("Mechanism", INT8)]),
    ),
    array(
        "Upsertions",
        &Kind::Struct(&[
            field("Name", Kind::String),
            field("Mechanism", INT8),
            field("Iterations", INT32),
            field("Salt", Kind::Bytes),
            field("SaltedPassword", Kind::Bytes),
        ]),
    ),
];
