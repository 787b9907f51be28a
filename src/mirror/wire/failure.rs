//! The error of one request, or of one of its partitions.

use std::fmt::Display;
use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_client::error::{ClientError, ErrorCode};

pub(crate) const INVALID_PARTITIONS: ErrorCode = ErrorCode(37);
pub(crate) const INVALID_REPLICATION_FACTOR: ErrorCode = ErrorCode(38);
pub(crate) const INVALID_CONFIG: ErrorCode = ErrorCode(40);

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Unlike a `ClientError`, it can be cloned for each partition of a failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub(crate) code: Option<ErrorCode>,
    pub(crate) is_retriable: bool,
    message: String,
}

impl Failure {
    pub(crate) fn retriable(message: impl Display) -> Self {
        Self {
            code: None,
            is_retriable: true,
            message: message.to_string(),
        }
    }

    pub(crate) fn lasting(message: impl Display) -> Self {
        Self {
            is_retriable: false,
            ..Self::retriable(message)
        }
    }

    /// Turns an error code other than 0 into a failure.
    pub(crate) fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        let code = ErrorCode(code);
        if code.is_ok() {
            return Ok(());
        }
        let reason = message
            .filter(|text| !text.is_empty())
            .or(code.explanation());
        Err(Self {
            code: Some(code),
            is_retriable: code.is_retriable() && code != ErrorCode::CORRUPT_MESSAGE,
            message: reason.map_or_else(|| code.to_string(), |reason| format!("{code}: {reason}")),
        })
    }

    /// Like `check`, for a copy or a probe. There, INVALID_CONFIG only means that the leader and
    /// the mirror have not seen the same state of the topic yet.
    pub(crate) fn check_copy(code: i16, message: Option<&str>) -> Result<(), Self> {
        Self::check(code, message).map_err(|failure| Self {
            is_retriable: failure.is_retriable || failure.is(INVALID_CONFIG),
            ..failure
        })
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    /// Whether an ACL for a topic, a group or the cluster is missing.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self.code, Some(ErrorCode(29..=31)))
    }

    pub(crate) fn advising(self, remedy: impl Display) -> Self {
        Self {
            message: format!("{}; {remedy}", self.message),
            ..self
        }
    }

    pub(crate) fn about(self, subject: impl Display) -> Self {
        Self {
            message: format!("{subject}: {}", self.message),
            ..self
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self {
            code: error.code(),
            is_retriable: !error.is_final(),
            message: error.to_string(),
        }
    }
}

/// Repeats `attempt` after retriable failures, for up to `limit`.
pub(crate) fn retry<T>(
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(failure) if failure.is_retriable && began.elapsed() < limit => {
                sleep(RETRY_INTERVAL)
            }
            result => return result,
        }
    }
}
