//! Tracks the transactions that were ongoing while a broker restarted. Only a restart can lose acknowledged batches of a partition.

use super::{Coordinator, Time};
use crate::transaction::{
    DescribedTransaction, Effects, Producer, TransactionRequest, TransactionState,
};
use corelog_base::model::{
    ImageVersion, ProducerId, TimestampMs, TopicPartition, TransactionOutcome, TransactionalId,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingTransaction {
    pub started: TimestampMs,
    pub started_in: ImageVersion,
    /// A broker may have restarted since the transaction began.
    pub spans_restart: bool,
    pub partitions: Vec<TopicPartition>,
}

impl<T> Coordinator<T> {
    /// The abort that replaces `request`, if that is a refused commit.
    pub(super) fn replacing_abort(
        &self,
        request: &TransactionRequest,
    ) -> Option<TransactionRequest> {
        let TransactionRequest::End {
            ref id,
            producer,
            outcome: TransactionOutcome::Commit,
            flow,
            unused_id,
        } = *request
        else {
            return None;
        };
        (self.entries.get(id)?.transaction.refused_commit == Some(producer)).then(|| {
            TransactionRequest::End {
                id: id.clone(),
                producer,
                outcome: TransactionOutcome::Abort,
                flow,
                unused_id,
            }
        })
    }
}

impl<T> Coordinator<T> {
    /// Reports that a broker has restarted since the last request.
    pub fn on_broker_restart(&mut self) {
        for id in self.open.keys() {
            let entry = self.entries.get_mut(id).expect("an open id never expires");
            entry.spans_restart = entry.transaction.state == TransactionState::Ongoing;
        }
    }

    /// Sets the version of the metadata in which new transactions begin.
    pub fn set_image_version(&mut self, version: ImageVersion) {
        self.image_version = Some(version);
    }

    pub fn ongoing(&self, id: &TransactionalId, producer: Producer) -> Option<OngoingTransaction> {
        let entry = self.entries.get(id)?;
        let transaction = &entry.transaction;
        (transaction.state == TransactionState::Ongoing && transaction.producer == producer).then(
            || OngoingTransaction {
                started: transaction.started,
                started_in: transaction.started_in.unwrap_or(ImageVersion(0)),
                spans_restart: entry.spans_restart,
                partitions: transaction.partitions.iter().copied().collect(),
            },
        )
    }

    /// The open transaction of a producer id, if it includes `partition`.
    pub fn open_in(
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

    /// Makes the commit of the ongoing transaction abort it, and fail with `NotInTransaction`, also when it is repeated at a later
    /// coordinator. The producer's own abort is then a retry, so it can continue.
    pub fn refuse_commit(&mut self, id: &TransactionalId) {
        let entry = self.entries.get_mut(id).expect("an open id never expires");
        entry.transaction.refused_commit = Some(entry.transaction.producer);
    }

    /// Aborts an ongoing transaction of which an operator aborts a part. Its producer is fenced as after a timeout.
    pub fn abort_incomplete(&mut self, id: &TransactionalId, time: Time) -> Effects<T> {
        let entry = self.entries.get_mut(id).expect("an open id never expires");
        let producer = entry.transaction.producer;
        entry.transaction.abort(Some(producer), time.wall);
        self.store(id, time.now);
        self.assert_invariants();
        Effects::default()
    }
}
