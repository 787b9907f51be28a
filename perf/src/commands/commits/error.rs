use corelog_client::security::SecurityConfigError;

use crate::kafka::client::error::ClientError;
use crate::setup::run_flags::ArgvError;

#[derive(Debug, thiserror::Error)]
pub enum CommitsError {
    #[error("--{flag} must be greater than 0")]
    Zero { flag: &'static str },
    #[error(
        "--groups {groups} is less than --connections {connections} times --in-flight {in_flight}: each commit in flight needs its own group"
    )]
    TooFewGroups {
        groups: u32,
        connections: u32,
        in_flight: u32,
    },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Arguments(#[from] ArgvError),
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
}

impl CommitsError {
    /// Whether the arguments are at fault.
    pub fn is_usage(&self) -> bool {
        !matches!(self, Self::Client(_))
    }
}
