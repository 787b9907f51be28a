//! Refuses to commit a transaction of which a partition may have lost a part.
//!
//! A log can lose acknowledged batches to damage on every replica, and an only replica's salvage may abort the open transactions. A broker finds
//! that at a restart. So a transaction that spans the restart of any broker asks its partitions before it commits. No other commit waits.

use std::rc::Rc;

use super::{HostedTransactions, Slot};
use corelog_base::model::{TimestampMs, TopicPartition, TransactionOutcome, TransactionalId};
use corelog_coordinator::transaction::TracksRestarts;
use corelog_coordinator::transaction::{Producer, TransactionError, TransactionRequest};

/// How long before a transaction's start a loss still counts against it, if the loss was timed by another broker's clock.
const CLOCK_SKEW_MS_MAX: i64 = 5_000;

pub(super) struct CommitCheck {
    id: TransactionalId,
    producer: Producer,
    started: TimestampMs,
    partitions: Vec<TopicPartition>,
}

impl HostedTransactions {
    pub(super) fn note_broker_restarts(&self) {
        let image = self.context().committed_image();
        let newest = image.nodes().brokers().map(|broker| broker.epoch).max();
        if self.broker_epoch.replace(newest) != newest {
            self.coordinator.borrow_mut().on_broker_restart();
        }
    }

    /// `None` unless `request` is a commit that must ask partitions first.
    pub(super) fn commit_check(&self, request: &TransactionRequest) -> Option<CommitCheck> {
        let TransactionRequest::End {
            id,
            producer,
            outcome: TransactionOutcome::Commit,
            ..
        } = request
        else {
            return None;
        };
        let transaction = self.coordinator().spanning_restart(id, *producer)?;
        let (image, mut partitions) = (self.context().committed_image(), transaction.partitions);
        // The coordinator's own log may have lost the record that added a partition.
        partitions.push(self.tenure.partition().id());
        partitions.retain(|id| image.partition(*id).is_some());
        Some(CommitCheck {
            id: id.clone(),
            producer: *producer,
            started: transaction.started,
            partitions,
        })
    }

    /// The time of the earliest loss in `partition` that counts against a transaction.
    fn earliest_loss(&self, partition: TopicPartition, started: TimestampMs) -> TimestampMs {
        let image = self.context().committed_image();
        // The leader of a replicated partition may have inherited the loss from another broker.
        let state = image
            .partition(partition)
            .filter(|state| !state.is_replicated());
        let leader = state.and_then(|state| state.leader);
        if leader == Some(self.context().me()) {
            started
        } else {
            TimestampMs(started.0.saturating_sub(CLOCK_SKEW_MS_MAX))
        }
    }

    pub(super) async fn commit_if_whole(
        self: Rc<Self>,
        check: CommitCheck,
        request: TransactionRequest,
        slot: Slot,
    ) {
        let (id, router) = (&check.id, self.context().router());
        let broker_epoch = self.broker_epoch.get();
        let losses = self.calls.losses(&check.partitions).await;
        if self.tenure.check_serving().is_err() || self.context().is_stopping() {
            return router.fill(slot, Err(TransactionError::NotCoordinator));
        }
        self.note_broker_restarts();
        // If the transaction has ended meanwhile, this request must not end the producer's next one.
        let transaction = self.coordinator().spanning_restart(id, check.producer);
        let is_current = transaction
            .is_some_and(|transaction| transaction.started == check.started)
            && self.broker_epoch.get() == broker_epoch;
        // Without `transaction.flush.enable`, a power loss can take a transaction's batches like any others.
        let is_unsynced = !self.context().config().syncs_transactions();
        let mut reports = check.partitions.iter().zip(&losses);
        let is_damaged = reports.any(|(partition, losses)| {
            let Some(losses) = losses else {
                return false;
            };
            let earliest = self.earliest_loss(*partition, check.started);
            losses.damaged_at >= Some(earliest)
                || is_unsynced && losses.tails.iter().any(|tail| tail.found_at >= earliest)
        });
        if is_current && is_damaged {
            tracing::warn!(transactional_id = ?id.as_str(), "aborting a transaction instead of committing it: one of its partitions may have lost records");
            self.run(|coordinator, time| coordinator.abort_incomplete(id, time));
        } else if !is_current || losses.contains(&None) {
            return router.fill(slot, Err(TransactionError::Concurrent));
        }
        self.run(|coordinator, time| coordinator.execute(request, slot, time));
    }
}
