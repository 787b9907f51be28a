//! Decides whether a consumer's error is a normal retry after a leader or coordinator change, or a failure.

use std::time::Duration;

use crate::kafka::client::error::{ClientError, ErrorCode};

/// The back-off after an error.
pub const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The most consecutive errors that count as normal retries. With `RETRY_DELAY` between them they take one second, the shortest interruption
/// that counts as an outage. Every further error is a failure.
const RETRIES_MAX: u32 = 10;

/// Counts the errors since the last successful request.
#[derive(Default)]
pub struct RetryStreak(u32);

impl RetryStreak {
    /// Counts the error. Returns true if it is part of a normal leadership change, which Kafka's clients would hide from the application.
    pub fn absorbs(&mut self, error: &ClientError) -> bool {
        self.0 = self.0.saturating_add(1);
        let is_move = match error {
            // A timeout is always a failure: the consumer has already waited for the whole request timeout.
            ClientError::Silent { .. } => false,
            // ILLEGAL_GENERATION is normal only after another error: a member that lost its coordinator may have missed a generation.
            _ if error.code() == Some(ErrorCode::ILLEGAL_GENERATION) => self.0 > 1,
            _ => error.is_outage() || error.is_transient(),
        };
        is_move && self.0 <= RETRIES_MAX
    }

    pub fn end(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;

    fn refused(code: i16) -> ClientError {
        ClientError::Refused {
            address: "a:1".to_owned(),
            api: ApiKey::Fetch,
            about: "t-0".to_owned(),
            code: ErrorCode(code),
            message: None,
        }
    }

    #[test]
    fn a_retriable_error_is_a_failure_only_when_it_lasts() {
        let (not_leader, out_of_range) = (refused(6), refused(1));
        let mut streak = RetryStreak::default();
        assert!((0..RETRIES_MAX).all(|_| streak.absorbs(&not_leader)));
        assert!(!streak.absorbs(&not_leader));
        streak.end();
        assert!(streak.absorbs(&not_leader));
        assert!(!streak.absorbs(&out_of_range));
    }
}
