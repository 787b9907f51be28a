//! Decides whether a leader may append a transactional batch or a marker.
//!
//! A batch that lands after its transaction's marker would open a transaction that no coordinator ends. So the coordinator verifies a
//! transaction before its first batch (KIP-890), and the append checks that no marker has arrived since the verification began.

use crate::producer_refusal::ProducerRefusal;
use corelog_base::model::{
    CoordinatorEpoch, LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId, TransactionFlow,
};
use corelog_io::planted::Planted;
use corelog_storage::transactions::transaction_state::{
    OPEN_TRANSACTIONS_PER_PARTITION_MAX, TransactionState,
};

/// Shows that a transaction was verified (KIP-890), like Kafka's `VerificationGuard`. It permits the batches of one producer epoch to be
/// appended in one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionGuard {
    pub leader_epoch: LeaderEpoch,
    pub flow: TransactionFlow,
    /// The log end offset when the coordinator's verification began. `None` if no verification was needed, because the transaction was open already.
    pub verified_at: Option<Offset>,
}

impl TransactionGuard {
    /// Whether a marker that may have ended the verified transaction has arrived since the verification began.
    pub fn is_voided(self, state: &TransactionState, id: ProducerId) -> bool {
        let marker_offset = state.producer(id).map(|producer| match self.flow {
            TransactionFlow::Classic => producer.marker_offset,
            TransactionFlow::V2 if Planted::ClassicMarkerIgnored.is_here() => Offset::UNKNOWN,
            // Under transaction version 2, only markers of the classic (older) protocol matter. A V2 marker either ends an earlier transaction, or
            // has a higher epoch and fences the batch. But a client may also end the transaction with a classic EndTxn.
            TransactionFlow::V2 => producer.classic_marker_offset,
        });
        self.verified_at.is_some() && marker_offset >= self.verified_at
    }
}

/// A batch's role in a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionalAppend {
    #[default]
    None,
    Produced(TransactionGuard),
    /// A group coordinator wrote the batch, so its sequence is not checked.
    Own(TransactionGuard),
    Marker(TransactionFlow),
}

impl TransactionalAppend {
    pub fn guard(self) -> Option<TransactionGuard> {
        match self {
            Self::Produced(guard) | Self::Own(guard) => Some(guard),
            Self::None | Self::Marker(_) => None,
        }
    }
}

/// Refuses a producer epoch that is older than the epoch of the producer's latest marker or transactional batch.
pub fn check_epoch(
    state: &TransactionState,
    id: ProducerId,
    given: ProducerEpoch,
) -> Result<(), ProducerRefusal> {
    match state.producer(id).map(|producer| producer.epoch) {
        Some(current) if given < current => Err(ProducerRefusal::Fenced { given, current }),
        _ => Ok(()),
    }
}

/// Whether the producer has an open transaction in this epoch, so that its batches need no verification.
pub fn continues(state: &TransactionState, id: ProducerId, epoch: ProducerEpoch) -> bool {
    state
        .producer(id)
        .is_some_and(|producer| producer.open.is_some() && producer.epoch == epoch)
}

/// Checks a transactional batch that has passed [`check_epoch`].
pub fn check_batch(
    state: &TransactionState,
    id: ProducerId,
    epoch: ProducerEpoch,
    guard: TransactionGuard,
) -> Result<(), ProducerRefusal> {
    if continues(state, id, epoch) {
        return Ok(());
    }
    // An open transaction of an older epoch must end first, or the next commit would cover its records.
    if guard.verified_at.is_none() || state.is_open(id) || guard.is_voided(state, id) {
        return Err(ProducerRefusal::NotInTransaction);
    }
    if state.open_transactions().len() >= OPEN_TRANSACTIONS_PER_PARTITION_MAX {
        return Err(ProducerRefusal::TooManyTransactions);
    }
    Ok(())
}

/// The marker to append when an operator forces a transaction to end. Its coordinator epoch is capped at the one that the partition knows.
/// With a higher one, the partition would refuse the real coordinator's markers, and the producer's next transaction would hang.
pub fn forced_marker(state: &TransactionState, asked: Marker) -> Marker {
    let first = CoordinatorEpoch(LeaderEpoch::FIRST.0);
    let producer = state.producer(asked.producer_id);
    let known = producer.map_or(first, |producer| producer.coordinator_epoch.max(first));
    Marker {
        coordinator_epoch: asked.coordinator_epoch.min(known),
        ..asked
    }
}

pub fn check_marker(
    state: &TransactionState,
    marker: &Marker,
    flow: TransactionFlow,
) -> Result<(), ProducerRefusal> {
    let (id, given) = (marker.producer_id, marker.producer_epoch);
    check_epoch(state, id, given)?;
    // KIP-1228: a V2 marker bumps the epoch, so one with the epoch of the open transaction is a late duplicate of the previous marker.
    if flow == TransactionFlow::V2 && continues(state, id, given) && given.0 < i16::MAX {
        let current = given;
        return Err(ProducerRefusal::Fenced { given, current });
    }
    let given = marker.coordinator_epoch;
    match state.producer(id).map(|row| row.coordinator_epoch) {
        Some(current) if given < current => {
            Err(ProducerRefusal::CoordinatorFenced { given, current })
        }
        _ => Ok(()),
    }
}
