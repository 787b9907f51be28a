//! When a producer gives up on a request, and which failed batches it sends again.

use std::time::Duration;

use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};

use crate::kafka::client::error::ErrorCode;
use crate::kafka::client::failure::Failure;

/// The default of `request.timeout.ms` in Kafka's Java client.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryPolicy {
    pub retries: Retries,
    /// The producer closes a connection whose oldest request is unanswered for this long. None: it waits until the load ends.
    pub request_timeout: Option<Duration>,
}

/// The failures that a producer without idempotence retries. An idempotent producer always behaves as `Retriable`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retries {
    Never,
    /// Retries only the batches that failed with NOT_LEADER_OR_FOLLOWER or LEADER_NOT_AVAILABLE.
    #[default]
    LeaderChanges,
    /// Every retriable error and every lost connection, like Kafka's Java client.
    Retriable,
}

impl Retries {
    pub fn covers(self, failure: Failure) -> bool {
        match (self, failure) {
            (Self::Retriable, Failure::ConnectionLost) => true,
            // Retry CONCURRENT_TRANSACTIONS: with `transaction.version` 2, a leader returns it if the previous transaction is slow to complete.
            (Self::Retriable, Failure::Code(ErrorCode::CONCURRENT_TRANSACTIONS)) => true,
            (Self::Retriable, Failure::Code(code)) => code.is_retriable(),
            (Self::LeaderChanges, Failure::Code(code)) => matches!(
                ResponseError::try_from_code(code.0),
                Some(ResponseError::NotLeaderOrFollower | ResponseError::LeaderNotAvailable)
            ),
            _ => false,
        }
    }
}
