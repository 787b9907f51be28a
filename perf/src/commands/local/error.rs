//! The errors of `corelog-perf local`.

use std::io;
use std::path::PathBuf;

use corelog_report::write::WriteError;
use serde::{Deserialize, Serialize};

use crate::commands::run::RunError;
use crate::commands::sizing::SizeError;

#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error(
        "--{0} works only with 'corelog-perf run'; 'local' starts its own brokers and writes one report directory"
    )]
    OnlyForRun(&'static str),
    #[error("'local' takes --runs only with --sweep")]
    RunsWithoutSweep,
    #[error("--dir {}: no such directory", .0.display())]
    NoDirectory(PathBuf),
    #[error(
        "'local' makes its own certificate, so --tls is its only security setting; remove the others from the flags and the driver"
    )]
    OnlyTls,
    #[error("--set {0}: 'local' sets this config itself")]
    ReservedConfig(String),
    #[error(
        "replication factor {replication} needs at least {replication} brokers, but --brokers is {brokers}"
    )]
    TooFewBrokers { replication: u16, brokers: u16 },
    #[error("cannot run the process that supervises the brokers: {0}")]
    Supervisor(#[from] io::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("interrupted before the brokers were ready")]
    Interrupted,
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("cannot size the reference estimate: {0}")]
    Size(#[from] SizeError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Why the brokers did not become ready. The supervisor sends it to its parent.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum StartError {
    /// A flag names a missing program or directory, or a broker refused a config.
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Failed(String),
}

impl LocalError {
    /// Whether the command line is at fault.
    pub fn is_usage(&self) -> bool {
        match self {
            Self::OnlyForRun(_)
            | Self::RunsWithoutSweep
            | Self::NoDirectory(_)
            | Self::OnlyTls
            | Self::ReservedConfig(_)
            | Self::TooFewBrokers { .. } => true,
            Self::Start(error) => matches!(error, StartError::Usage(_)),
            Self::Run(error) => error.is_usage(),
            Self::Supervisor(_) | Self::Interrupted | Self::Size(_) | Self::Write(_) => false,
        }
    }
}
