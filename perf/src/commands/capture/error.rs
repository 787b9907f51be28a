//! Why there is no capture.

use corelog_client::security::SecurityConfigError;
use corelog_report::write::{OccupiedError, WriteError};

use crate::kafka::client::error::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    #[error("--topics is not a valid regular expression: {0}")]
    Pattern(String),
    #[error(
        "--topics '{0}' matches no topic that this user may describe; the pattern must match the whole name, as 'orders.*' does"
    )]
    NoMatch(String),
    #[error("the cluster has no topic that this user may describe")]
    NoTopics,
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error(transparent)]
    Occupied(#[from] OccupiedError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl CaptureError {
    /// Whether the arguments are at fault.
    pub fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::Pattern(_)
                | Self::NoMatch(_)
                | Self::Security(_)
                | Self::Occupied(_)
                | Self::Client(ClientError::Address { .. })
        )
    }
}
