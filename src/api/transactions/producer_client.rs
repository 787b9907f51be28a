//! Chooses the error code for a refused transaction. No code lets all clients continue:
//!
//! | Code | Kafka Streams | Java | librdkafka | franz-go | sarama |
//! |---|---|---|---|---|---|
//! | PRODUCER_FENCED | continues | fatal | fatal | fatal | fatal |
//! | TRANSACTION_ABORTABLE | exits | aborts | aborts | aborts, but fatal in the classic flow | aborts |
//! | UNKNOWN_PRODUCER_ID | exits at a commit | aborts | aborts | aborts | aborts |

use kafka_protocol::ResponseError;

use corelog_base::model::TransactionFlow;

/// Kafka Streams puts this into the client id of each producer, whatever the application's `client.id` is.
const STREAMS_CLIENT_ID_PART: &str = "-StreamThread-";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerClient {
    /// Replaces a fenced producer, whose successor aborts the transaction, and repeats the work.
    Streams,
    Other,
}

impl ProducerClient {
    pub fn of(client_id: &str) -> Self {
        if client_id.contains(STREAMS_CLIENT_ID_PART) {
            Self::Streams
        } else {
            Self::Other
        }
    }

    /// The error that this client gets in place of `error`. Every version of every API knows INVALID_PRODUCER_EPOCH as a fencing.
    pub fn recoverable(self, error: ResponseError) -> ResponseError {
        use ResponseError::{
            InvalidCommitOffsetSize, InvalidProducerIdMapping, InvalidTxnState, PolicyViolation,
            TransactionAbortable, UnknownProducerId,
        };
        let ends_transaction = matches!(
            error,
            TransactionAbortable
                | UnknownProducerId
                | InvalidTxnState
                | InvalidProducerIdMapping
                | PolicyViolation
                | InvalidCommitOffsetSize
        );
        if self == Self::Streams && ends_transaction {
            if matches!(error, PolicyViolation | InvalidCommitOffsetSize) {
                tracing::warn!(
                    ?error,
                    "a limit refuses a transaction of Kafka Streams, which sees only a fencing"
                );
            }
            ResponseError::InvalidProducerEpoch
        } else {
            error
        }
    }
}

/// The error for a commit that the coordinator has turned into an abort. A classic abort keeps the epoch, so the producer's sequences would
/// stay ahead of the log. UNKNOWN_PRODUCER_ID makes it take a new epoch.
pub fn refused_commit(flow: TransactionFlow) -> ResponseError {
    match flow {
        TransactionFlow::Classic => ResponseError::UnknownProducerId,
        TransactionFlow::V2 => ResponseError::TransactionAbortable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kafka_streams_is_fenced_by_a_refusal_and_never_by_a_retriable_error() {
        let streams = ProducerClient::of("orders-5c1d-StreamThread-1-producer");
        for flow in [TransactionFlow::Classic, TransactionFlow::V2] {
            let error = refused_commit(flow);
            assert_eq!(
                streams.recoverable(error),
                ResponseError::InvalidProducerEpoch
            );
            assert_eq!(ProducerClient::of("producer-1").recoverable(error), error);
        }
        for error in (1..=133).filter_map(ResponseError::try_from_code) {
            assert!(
                !error.is_retriable() || streams.recoverable(error) == error,
                "{error:?}"
            );
        }
    }
}
