//! The errors that leave a run without a report.

use super::brokers::BrokersError;
use crate::commands::worker::WorkerError;
use crate::kafka::client::error::ClientError;
use crate::load::payload::PayloadError;
use crate::results::report::{OccupiedError, WriteError};
use crate::setup::plan::PlanError;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Occupied(#[from] OccupiedError),
    #[error(transparent)]
    Brokers(#[from] BrokersError),
    #[error(transparent)]
    Payload(#[from] PayloadError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Worker(#[from] WorkerError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl RunError {
    /// Whether the arguments are at fault.
    pub fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::Plan(_) | Self::Occupied(_) | Self::Brokers(_) | Self::Payload(_)
        )
    }
}
