//! The question that a partition leader asks a transaction coordinator before a transaction's first batch (KIP-890).

use std::future::Future;
use std::pin::Pin;

use corelog_base::model::{
    ProducerEpoch, ProducerId, TopicName, TopicPartition, TransactionFlow, TransactionalId,
};

/// Asks whether the partition is in the producer's transaction. Under `TransactionFlow::V2` the coordinator adds the partition.
#[derive(Clone, Debug)]
pub struct VerifyRequest {
    pub transactional_id: TransactionalId,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub partition: TopicPartition,
    pub topic: TopicName,
    pub flow: TransactionFlow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyRefusal {
    #[error("the partition has not been added to the transaction")]
    NotInTransaction,
    #[error("a newer instance of the producer has fenced this epoch")]
    Fenced,
    #[error("the producer id does not belong to the transactional id")]
    WrongProducerId,
    #[error("the producer's previous transaction has not completed yet")]
    Concurrent,
    #[error("the transaction coordinator is not available to verify the transaction")]
    CoordinatorUnavailable,
    #[error("the transaction coordinator's limit on partitions or open transactions is reached")]
    TooManyPartitions,
}

impl VerifyRefusal {
    /// Whether the producer retries the batch after this error.
    pub fn is_retriable(self) -> bool {
        matches!(self, Self::Concurrent | Self::CoordinatorUnavailable)
    }
}

pub trait TransactionVerifier {
    /// Asks the coordinator once. The future must always complete: after a timeout, it returns `CoordinatorUnavailable`.
    fn verify(
        &self,
        request: VerifyRequest,
    ) -> Pin<Box<dyn Future<Output = Result<(), VerifyRefusal>>>>;
}
