//! The answers and errors of a transaction coordinator.

use super::request::Producer;
use super::state::TransactionState;
use crate::WriteRefused;
use corelog_base::model::{ProducerId, TimestampMs, TopicPartition, TransactionalId};

pub type TransactionReply = Result<TransactionAnswer, TransactionError>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionAnswer {
    Done,
    Producer(Producer),
    /// The transactional id is new, or its producer epochs are exhausted. The caller must repeat the request with an unused producer id.
    NeedsProducerId,
    Described(DescribedTransaction),
    Listed(Vec<ListedTransaction>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedTransaction {
    pub producer: Producer,
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// The start of the open or last transaction.
    pub started: TimestampMs,
    /// The partitions of the open transaction, sorted.
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    pub id: TransactionalId,
    pub producer_id: ProducerId,
    pub state: TransactionState,
    pub started: TimestampMs,
}

/// After a retriable error the request may still take effect. After any other error the request has had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("this broker is not the coordinator of the transactional id")]
    NotCoordinator,
    #[error("the coordinator is loading")]
    Loading,
    #[error("the coordinator cannot write to __transaction_state")]
    Unavailable,
    #[error("the previous transaction is still being completed")]
    Concurrent,
    #[error("the coordinator does not know the topic")]
    UnknownTopic,
    #[error("the producer was fenced by a newer producer, or its transaction timed out")]
    Fenced,
    #[error("the producer id does not belong to the transactional id")]
    WrongProducerId,
    #[error("the partition was not added to the transaction")]
    NotInTransaction,
    #[error("no transaction is open, or it has ended with the other outcome")]
    InvalidState,
    #[error("the transaction timeout must be between 1 ms and transaction.max.timeout.ms")]
    InvalidTimeout,
    #[error("a transactional id must have 1 to 32,767 bytes")]
    InvalidId,
    #[error("the transactional id does not exist")]
    NotFound,
    #[error(transparent)]
    Limit(Limit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    #[error(
        "the memory for transactional ids is full, and none has been idle for its transaction.timeout.ms: reuse ids, lower that timeout, or give the broker more memory"
    )]
    Ids,
    #[error(
        "too many open transactions: the coordinator has reached transaction.max.open.per.coordinator or its memory limit"
    )]
    Open,
    #[error(
        "the transaction has more partitions than transaction.max.partitions, or more than 2,000 topics"
    )]
    Partitions,
}

impl TransactionError {
    pub fn is_retriable(self) -> bool {
        matches!(
            self,
            Self::NotCoordinator
                | Self::Loading
                | Self::Unavailable
                | Self::Concurrent
                | Self::UnknownTopic
        )
    }
}

impl From<WriteRefused> for TransactionError {
    fn from(why: WriteRefused) -> Self {
        match why {
            WriteRefused::Unavailable | WriteRefused::TooLarge => Self::Unavailable,
            WriteRefused::NotCoordinator => Self::NotCoordinator,
        }
    }
}
