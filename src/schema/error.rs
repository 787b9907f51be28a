//! Why a schema or a record was refused.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum SchemaError {
    /// The schema or one of its imports breaks the rules of its format.
    #[error("{0}")]
    Invalid(String),
    /// The input exceeds one of the [limits](crate::limits), or has crashed the worker process. The same input would fail again.
    #[error("{0}")]
    OverLimit(String),
    /// The record does not match its schema.
    #[error("{0}")]
    BadRecord(String),
    /// The worker process is busy or cannot start. The input is not at fault, so the caller may retry.
    #[error("{0}")]
    Unavailable(String),
}

/// Error messages are truncated to this length, because they quote their input, which can be as long as a whole schema.
const MESSAGE_CHARS_MAX: usize = 1_000;

impl SchemaError {
    pub(crate) fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(shortened(reason.to_string()))
    }

    pub(crate) fn bad_record(reason: impl ToString) -> Self {
        Self::BadRecord(shortened(reason.to_string()))
    }

    /// Adds the name of the invalid import to the message.
    pub(crate) fn in_import(self, name: &str) -> Self {
        match self {
            Self::Invalid(reason) => Self::invalid(format!("in the reference {name}: {reason}")),
            other => other,
        }
    }
}

pub(crate) fn shortened(mut message: String) -> String {
    if let Some((end, _)) = message.char_indices().nth(MESSAGE_CHARS_MAX) {
        message.truncate(end);
        message.push('…');
    }
    message
}
