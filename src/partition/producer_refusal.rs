//! The reasons to refuse a batch of an idempotent or transactional producer, each with Kafka's error code.

use corelog_base::model::{CoordinatorEpoch, ProducerEpoch, Sequence};
use corelog_storage::transactions::transaction_state::OPEN_TRANSACTIONS_PER_PARTITION_MAX;

/// Why an idempotent producer's batch is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerRefusal {
    /// DUPLICATE_SEQUENCE_NUMBER
    #[error("sequence {0} is a duplicate that is too old for its offset to be known")]
    DuplicateForgotten(Sequence),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    #[error("out-of-order sequence {given}, expected {expected}")]
    OutOfOrder { given: Sequence, expected: Sequence },
    /// NOT_ENOUGH_REPLICAS. This code is used only because every client retries after it.
    #[error(
        "the producer is unknown, and sequence {0} may not be its oldest open batch; retry in order"
    )]
    MustRepeat(Sequence),
    /// NOT_ENOUGH_REPLICAS, for the same reason.
    #[error(
        "the partition's memory for idempotent producers is full of recent ones; retry later, and reuse producers"
    )]
    TooManyProducers,
    /// INVALID_PRODUCER_EPOCH
    #[error("producer epoch {given} is fenced by epoch {current}")]
    Fenced {
        given: ProducerEpoch,
        current: ProducerEpoch,
    },
    /// TRANSACTION_COORDINATOR_FENCED
    #[error("coordinator epoch {given} is fenced by epoch {current}")]
    CoordinatorFenced {
        given: CoordinatorEpoch,
        current: CoordinatorEpoch,
    },
    /// INVALID_TXN_STATE
    #[error("the batch is not a part of the producer's ongoing transaction")]
    NotInTransaction,
    /// INVALID_TXN_STATE
    #[error("the producer has an open transaction, but the batch is not transactional")]
    PlainInTransaction,
    /// TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    #[error("the batch is transactional, but the request has no transactional id")]
    NoTransactionalId,
    /// POLICY_VIOLATION
    #[error(
        "the partition has {OPEN_TRANSACTIONS_PER_PARTITION_MAX} open transactions, which is the limit, or its memory for transactional producers or aborted transactions is full"
    )]
    TooManyTransactions,
    /// UNKNOWN_PRODUCER_ID. librdkafka then aborts and takes a new epoch, whereas OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal.
    #[error("a crash or damage has taken the producer's batches before sequence {0}")]
    SequenceLost(Sequence),
}
