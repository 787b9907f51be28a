//! The errors that leave a run without a report.

use corelog_report::write::{OccupiedError, WriteError};

use super::brokers::BrokersError;
use crate::commands::worker::WorkerError;
use crate::kafka::client::error::ClientError;
use crate::load::payload::PayloadError;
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
    #[error(
        "topic '{topic}' {reason}. Its consumers would get the load's records, and retention or compaction \
         could delete its own to make room. Omit --topic for a temporary topic, or add --allow-data-loss"
    )]
    ForeignRecords { topic: String, reason: String },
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
            Self::Plan(_)
                | Self::Occupied(_)
                | Self::Brokers(_)
                | Self::Payload(_)
                | Self::ForeignRecords { .. }
        )
    }
}
