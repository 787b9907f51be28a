//! The errors of calls to the object store. None of them contains credentials.

use corelog_io::checksum_frame::FrameDamage;

use crate::format::Damage;

/// A call that failed. After a failed write or deletion, the change may still have happened, or happen later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {operation} {object}: {failure}")]
pub struct StoreError {
    pub operation: &'static str,
    /// The object's URL.
    pub object: String,
    pub failure: Failure,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("the object does not exist")]
    NotFound,
    #[error("the object is damaged: {0}")]
    Damaged(#[from] Damage),
    #[error("access is denied ({0}); check the credentials and their permissions")]
    Denied(String),
    #[error("the store has not answered within {seconds} s")]
    TimedOut { seconds: u64 },
    #[error("too many calls are waiting for the store")]
    Busy,
    /// The store has rejected the request, and would reject a retry too.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    /// Whether a retry may succeed.
    pub fn may_pass(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Busy | Self::Other(_))
    }
}

impl StoreError {
    pub fn is_not_found(&self) -> bool {
        self.failure == Failure::NotFound
    }

    /// Whether the object is missing or damaged. An intact object in a later release's format is not lost, and must not be replaced.
    pub fn is_lost(&self) -> bool {
        match self.failure {
            Failure::Damaged(Damage::Frame(FrameDamage::Version { .. })) => false,
            _ => self.is_not_found() || self.is_damage(),
        }
    }

    pub fn is_damage(&self) -> bool {
        matches!(self.failure, Failure::Damaged(_))
    }
}

/// Converts the error for a missing or damaged object into `None`.
pub(crate) fn unless_lost<T>(read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(error) if error.is_lost() => Ok(None),
        read => read.map(Some),
    }
}

/// Why the store's client cannot be set up. Opening sends no request, so an outage of the store is not among the reasons.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the environment variable {name} {reason}")]
    Variable { name: String, reason: String },
    #[error("the endpoint is not a valid URL")]
    Endpoint,
    #[error("cannot set up the client: {0}")]
    Client(String),
    #[error("cannot start the store's threads: {0}")]
    Thread(#[from] std::io::Error),
}
