//! Why `reproduce` did not start, and why it stopped early.

use std::path::PathBuf;

use corelog_client::security::SecurityConfigError;

use corelog_report::write::{OccupiedError, WriteError};

use crate::kafka::client::error::ClientError;
use crate::probe::broker_metrics::MetricsError;

/// An error that prevents `reproduce` from writing any report.
#[derive(Debug, thiserror::Error)]
pub enum ReproduceError {
    #[error(transparent)]
    Occupied(#[from] OccupiedError),
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error("--unit-costs {}: {reason}", path.display())]
    UnitCosts { path: PathBuf, reason: String },
    #[error("--full-load-from {}: {reason}", path.display())]
    FullLoadFrom { path: PathBuf, reason: String },
    #[error("the run cannot start, and nothing was changed:\n  {}", .0.join("\n  "))]
    NotReady(Vec<String>),
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl ReproduceError {
    pub fn is_usage(&self) -> bool {
        !matches!(self, Self::Write(_))
    }
}

/// An error that stops `reproduce` early. A partial report is still written.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("interrupted")]
    Interrupted,
    #[error("unit costs: {0}")]
    UnitCosts(String),
    #[error("topic {0} was created by another client during the run")]
    TopicExists(String),
    #[error("timed out while {0}")]
    TimedOut(String),
    #[error("a load failed or reached its time limit while {0}")]
    LoadEnded(String),
    #[error("the load on {topic} failed: {reason}")]
    Load { topic: String, reason: String },
    #[error("{flag} for brokers {brokers} {reason}; see commands.log")]
    Command {
        flag: &'static str,
        brokers: String,
        reason: String,
    },
    #[error("broker {0} restarted unexpectedly; look for a crash in its log")]
    Restarted(i32),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    #[error(transparent)]
    Write(#[from] WriteError),
}
