//! Tracks the transactions that were ongoing while a broker restarted. Only a restart can lose acknowledged batches of a partition, so only these
//! transactions must ask their partitions before they commit.

use super::{Coordinator, Time};
use crate::transaction::{DescribedTransaction, Effects, Producer, TransactionState};
use corelog_base::model::{ProducerId, TopicPartition, TransactionalId};

/// Extends the released `Coordinator`.
pub trait TracksRestarts<T> {
    /// Reports that a broker has restarted since the last request.
    fn on_broker_restart(&mut self);

    /// The ongoing transaction of `producer`, if a broker may have restarted since it began.
    fn spanning_restart(
        &self,
        id: &TransactionalId,
        producer: Producer,
    ) -> Option<DescribedTransaction>;

    /// The open transaction of a producer id, if it includes `partition`.
    fn open_in(
        &self,
        producer_id: ProducerId,
        partition: TopicPartition,
    ) -> Option<(TransactionalId, DescribedTransaction)>;

    /// Aborts an ongoing transaction of which a partition may have lost a part. Its producer is fenced as after a timeout.
    fn abort_incomplete(&mut self, id: &TransactionalId, time: Time) -> Effects<T>;
}

impl<T> TracksRestarts<T> for Coordinator<T> {
    fn on_broker_restart(&mut self) {
        for id in self.open.keys() {
            let entry = self.entries.get_mut(id).expect("an open id never expires");
            entry.spans_restart = entry.transaction.state == TransactionState::Ongoing;
        }
    }

    fn spanning_restart(
        &self,
        id: &TransactionalId,
        producer: Producer,
    ) -> Option<DescribedTransaction> {
        let entry = self.entries.get(id)?;
        (entry.spans_restart && entry.transaction.producer == producer)
            .then(|| entry.transaction.describe())
    }

    fn open_in(
        &self,
        producer_id: ProducerId,
        partition: TopicPartition,
    ) -> Option<(TransactionalId, DescribedTransaction)> {
        self.open.keys().find_map(|id| {
            let transaction = &self.entries.get(id)?.transaction;
            (transaction.producer.id == producer_id && transaction.partitions.contains(&partition))
                .then(|| (id.clone(), transaction.describe()))
        })
    }

    fn abort_incomplete(&mut self, id: &TransactionalId, time: Time) -> Effects<T> {
        let entry = self.entries.get_mut(id).expect("an open id never expires");
        let producer = entry.transaction.producer;
        entry.transaction.abort(Some(producer), time.wall);
        self.store(id, time.now);
        self.assert_invariants();
        Effects::default()
    }
}
