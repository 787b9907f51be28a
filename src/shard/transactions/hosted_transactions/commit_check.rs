//! Makes a transaction durable before its commit, and refuses the commit if a partition may have lost a part of it.
//!
//! A crash can take batches that are not synced yet, which the partition reports when it is asked to sync. A log can also lose synced batches to
//! damage on every replica, and an only replica's salvage may abort the open transactions. A broker finds that at a restart. So a transaction
//! that spans the restart of any broker also asks its partitions for damage.

use std::rc::Rc;

use super::{HostedTransactions, Slot};

use corelog_base::model::{TransactionOutcome, TransactionalId};
use corelog_coordinator::transaction::OngoingTransaction;
use corelog_coordinator::transaction::{Producer, TransactionError, TransactionRequest};
use corelog_io::planted::Planted;
use corelog_peer::shard_call::SyncOutcome;

pub(super) struct CommitCheck {
    id: TransactionalId,
    producer: Producer,
    transaction: OngoingTransaction,
    needs_sync: bool,
}

impl HostedTransactions {
    pub(super) fn note_broker_restarts(&self) {
        let image = self.context().committed_image();
        self.coordinator
            .borrow_mut()
            .set_image_version(image.version());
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
        let (context, transaction) = (self.context(), self.coordinator().ongoing(id, *producer)?);
        let needs_sync = context.config().syncs_transactions();
        (needs_sync || transaction.spans_restart).then(|| CommitCheck {
            id: id.clone(),
            producer: *producer,
            transaction,
            needs_sync,
        })
    }

    /// `None` if no partition reports damage, but one has not answered.
    async fn is_damaged(&self, transaction: &OngoingTransaction) -> Option<bool> {
        if !transaction.spans_restart {
            return Some(false);
        }
        let mut partitions = transaction.partitions.clone();
        // The coordinator's own log may have lost the record that added a partition.
        partitions.push(self.tenure.partition().id());
        partitions.retain(|id| self.context().committed_image().partition(*id).is_some());
        let losses = self.calls.losses(&partitions).await;
        let is_damaged = (losses.iter().flatten())
            .any(|losses| losses.unsynced_before > Some(transaction.started_in))
            && !Planted::LostBatchesCommitted.is_here();
        (is_damaged || !losses.contains(&None)).then_some(is_damaged)
    }

    pub(super) async fn commit_if_whole(
        self: Rc<Self>,
        check: CommitCheck,
        request: TransactionRequest,
        slot: Slot,
    ) {
        let (id, router) = (&check.id, self.context().router());
        let broker_epoch = self.broker_epoch.get();
        let is_damaged = self.is_damaged(&check.transaction).await;
        let synced = if check.needs_sync && is_damaged == Some(false) {
            self.calls
                .sync_for_commit(check.producer.id, &check.transaction)
                .await
        } else {
            SyncOutcome::Synced
        };
        if self.tenure.check_serving().is_err() || self.context().is_stopping() {
            return router.fill(slot, Err(TransactionError::NotCoordinator));
        }
        self.note_broker_restarts();
        // If the transaction has ended meanwhile, this request must not end the producer's next one.
        let is_current = self.coordinator().ongoing(id, check.producer) == Some(check.transaction)
            && self.broker_epoch.get() == broker_epoch;
        if !is_current || is_damaged.is_none() || synced == SyncOutcome::Retry {
            return router.fill(slot, Err(TransactionError::Concurrent));
        }
        if is_damaged == Some(true) || synced == SyncOutcome::Incomplete {
            tracing::warn!(transactional_id = ?id.as_str(), "aborting a transaction instead of committing it: one of its partitions may have lost records");
            self.coordinator.borrow_mut().refuse_commit(id);
        }
        self.run(|coordinator, time| coordinator.execute(request, slot, time));
    }
}
