//! The actions that a transaction coordinator asks its host (the shard that runs it) to perform.

use bytes::Bytes;

use super::answer::TransactionReply;
use super::request::Producer;
use corelog_base::model::{TopicPartition, TransactionFlow, TransactionOutcome, TransactionalId};

/// Identifies one write of a coordinator. Later writes have higher numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionWriteId(pub u64);

/// A record of `__transaction_state`.
#[derive(Clone, Debug)]
pub struct TransactionWrite {
    pub id: TransactionWriteId,
    pub key: Bytes,
    /// `None`: a tombstone.
    pub value: Option<Bytes>,
}

/// A transaction whose PrepareCommit or PrepareAbort record is replicated. The shard writes its markers and then calls `on_markers_written`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreparedTransaction {
    pub id: TransactionalId,
    pub producer: Producer,
    pub outcome: TransactionOutcome,
    pub flow: TransactionFlow,
    pub partitions: Vec<TopicPartition>,
}

/// The results of one call. `T` is a token that identifies a pending request.
#[derive(Debug)]
pub struct Effects<T> {
    pub answers: Vec<(T, TransactionReply)>,
    pub prepared: Vec<PreparedTransaction>,
    /// Transactions that were aborted because they exceeded their timeout.
    pub timed_out: Vec<TransactionalId>,
}

impl<T> Default for Effects<T> {
    fn default() -> Self {
        Self {
            answers: Vec::new(),
            prepared: Vec::new(),
            timed_out: Vec::new(),
        }
    }
}
