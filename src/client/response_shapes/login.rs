//! The schemas of the responses in a SASL login.

use corelog_base::protocol::field::{Field, INT16, INT64, Kind, array, field};

pub(super) const HANDSHAKE: &[Field] = &[
    field("ErrorCode", INT16),
    array("Mechanisms", &Kind::String),
];

pub(super) const AUTHENTICATE: &[Field] = &[
    field("ErrorCode", INT16),
    field("ErrorMessage", Kind::String).nullable(),
    field("AuthBytes", Kind::Bytes),
    field("SessionLifetimeMs", INT64).since(1),
];
