//! Command outcomes and errors, and their exit codes.

use std::io;
use std::process::ExitCode;

use corelog_base::config::LoadError;
use corelog_broker::{StartError, StopError};
use corelog_client::error::ClientError;
use corelog_client::security::SecurityFailure;

use super::escape::{printable, printable_lines};
use super::log_dump::DumpError;
use super::log_files::LogFilesError;

pub(super) const USAGE_CODE: u8 = 2;

/// The result of a command that ran to completion. `corelog --help` documents the exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The command ran, and found a problem in the cluster or files that it checked.
    FoundFault,
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Done => Self::SUCCESS,
            Outcome::FoundFault => Self::from(3),
        }
    }
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    #[error(transparent)]
    Config(#[from] LoadError),
    #[error("a broker cannot run here:\n{0}\nsee all checks with: corelog preflight {1}")]
    Preflight(String, String),
    #[error("cannot start logging: {0}")]
    Logging(#[source] io::Error),
    #[error("cannot install signal handlers: {0}")]
    Signals(#[source] io::Error),
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Stop(#[from] StopError),
    #[error(transparent)]
    LogFiles(#[from] LogFilesError),
    #[error(transparent)]
    Dump(#[from] DumpError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Mirror(#[from] corelog_mirror::MirrorError),
    #[error(transparent)]
    Store(#[from] corelog_tiering::StoreError),
    #[error("{}", _0.iter().map(|error| printable(&error.to_string())).collect::<Vec<_>>().join("\ncorelog: "))]
    Refused(Vec<ClientError>),
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Input(String),
    #[error("cannot write to stdout: {0}")]
    Output(#[source] io::Error),
}

impl CliError {
    /// The error message, with terminal control characters escaped. Line feeds are kept, except in `Client`, `Mirror`, `Usage` and `Input` errors.
    pub(super) fn message(&self) -> String {
        match self {
            Self::Client(_) | Self::Mirror(_) | Self::Usage(_) | Self::Input(_) => {
                printable(&self.to_string())
            }
            _ => printable_lines(&self.to_string()),
        }
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Config(_) | Self::Usage(_) => ExitCode::from(USAGE_CODE),
            Self::Client(error)
                if matches!(error.security_failure(), Some(SecurityFailure::Settings(_))) =>
            {
                ExitCode::from(USAGE_CODE)
            }
            Self::Preflight(..)
            | Self::Logging(_)
            | Self::Signals(_)
            | Self::Thread(_)
            | Self::Start(_)
            | Self::Stop(_)
            | Self::LogFiles(_)
            | Self::Dump(_)
            | Self::Client(_)
            | Self::Mirror(_)
            | Self::Store(_)
            | Self::Refused(_)
            | Self::Input(_)
            | Self::Output(_) => ExitCode::FAILURE,
        }
    }
}
