//! Why a schema or a record was refused.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum SchemaError {
    /// The schema or one of its imports breaks the rules of its format.
    #[error("{0}")]
    Invalid(String),
    /// The input exceeds one of the [limits](crate::limits), or ended the worker process. The same input would fail again.
    #[error("{0}")]
    OverLimit(String),
    /// The record does not match its schema.
    #[error("{0}")]
    BadRecord(String),
    /// The worker process is busy or cannot start. The input is not at fault, so the caller may retry.
    #[error("{0}")]
    Unavailable(String),
}
