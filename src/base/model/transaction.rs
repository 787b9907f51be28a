//! The vocabulary of transactions (KIP-98, KIP-890).

use std::fmt;
use std::sync::Arc;

use super::{ProducerEpoch, ProducerId};

/// A producer's `transactional.id`. Clones share the text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionalId(Arc<str>);

impl TransactionalId {
    pub fn new(id: &str) -> Self {
        Self(id.into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::borrow::Borrow<str> for TransactionalId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The leader epoch of the `__transaction_state` partition whose coordinator wrote a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CoordinatorEpoch(pub i32);

impl CoordinatorEpoch {
    /// The placeholder for a producer of which no transaction marker has been seen yet.
    pub const NONE: Self = Self(-1);
}

impl fmt::Display for CoordinatorEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionOutcome {
    Abort,
    Commit,
}

/// The protocol that a transaction follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionFlow {
    /// The client adds partitions to the transaction, and keeps its epoch from one transaction to the next.
    Classic,
    /// `transaction.version` 2 (KIP-890): partition leaders add their partitions to the transaction, and each commit or abort bumps
    /// the producer epoch.
    V2,
}

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum IsolationLevel {
    #[default]
    ReadUncommitted,
    ReadCommitted,
}

/// The content of the control batch that ends a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub coordinator_epoch: CoordinatorEpoch,
    pub outcome: TransactionOutcome,
}
