//! The requests that a transaction coordinator executes.

use corelog_base::model::{
    ProducerEpoch, ProducerId, TopicPartition, TransactionFlow, TransactionOutcome, TransactionalId,
};

/// One incarnation of a transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

#[derive(Clone, Debug)]
pub enum TransactionRequest {
    /// Fences earlier producers of the id and aborts their open transaction. The answer is `Producer` or `NeedsProducerId`.
    Init(InitRequest),
    /// Adds partitions to the transaction, and begins one if none is open. The answer is `Done`.
    Add {
        id: TransactionalId,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        flow: TransactionFlow,
    },
    /// Asks whether the partition is in the open transaction. The answer is `Done`.
    Verify {
        id: TransactionalId,
        producer: Producer,
        partition: TopicPartition,
    },
    /// Commits or aborts. The answer is the `Producer` of the next transaction, or `NeedsProducerId`.
    End {
        id: TransactionalId,
        producer: Producer,
        outcome: TransactionOutcome,
        flow: TransactionFlow,
        /// A fresh producer id. The caller sets it when it repeats the request after the answer `NeedsProducerId`.
        unused_id: Option<ProducerId>,
    },
    Describe(TransactionalId),
    List,
}

#[derive(Clone, Debug)]
pub struct InitRequest {
    pub id: TransactionalId,
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it only wants an epoch bump (KIP-360).
    pub present: Option<Producer>,
    /// A fresh producer id. The caller sets it when it repeats the request after the answer `NeedsProducerId`.
    pub unused_id: Option<ProducerId>,
}

impl TransactionRequest {
    /// The request's transactional id. `None` for `List`, which concerns all ids.
    pub fn id(&self) -> Option<&TransactionalId> {
        match self {
            Self::Init(InitRequest { id, .. })
            | Self::Add { id, .. }
            | Self::Verify { id, .. }
            | Self::End { id, .. }
            | Self::Describe(id) => Some(id),
            Self::List => None,
        }
    }
}
