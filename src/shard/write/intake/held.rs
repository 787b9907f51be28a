//! Holds producers' batches while their partition switches to another log directory, so that a producer without retries sees no error.
//!
//! The queues belong to the shard and not to the partition, because the switch closes the partition and opens a new one. The connections'
//! limits on requests in flight bound them, and `lifecycle::moving` bounds the wait.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Intake;
use crate::command::ProducerTransaction;
use crate::hosted::parked::UncheckedBatch;
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use crate::write::at_once::AtOnce;
use corelog_base::model::TopicPartition;

/// Each held partition's batches, in arrival order.
#[derive(Default)]
pub(super) struct HeldBatches(RefCell<BTreeMap<TopicPartition, Vec<HeldBatch>>>);

struct HeldBatch {
    batch: UncheckedBatch,
    transaction: Option<ProducerTransaction>,
}

impl HeldBatches {
    /// Keeps the batch if its partition is held, and otherwise returns it.
    #[inline]
    pub fn keep_if_held(
        &self,
        id: TopicPartition,
        batch: UncheckedBatch,
        transaction: Option<&ProducerTransaction>,
    ) -> Option<UncheckedBatch> {
        let mut queues = self.0.borrow_mut();
        let Some(queue) = queues.get_mut(&id) else {
            return Some(batch);
        };
        let transaction = transaction.cloned();
        queue.push(HeldBatch { batch, transaction });
        None
    }
}

impl Intake {
    /// Holds the partition's new batches from producers until [`Self::release`].
    pub fn hold(&self, id: TopicPartition) {
        let before = self.held.0.borrow_mut().insert(id, Vec::new());
        assert!(before.is_none(), "a partition has one switch at a time");
    }

    /// Handles the held batches as if they arrived now. Does nothing unless the partition is held.
    pub fn release(self: &Rc<Self>, id: TopicPartition) {
        let queue = self.held.0.borrow_mut().remove(&id);
        let mut at_once = AtOnce::begin(&self.context);
        for HeldBatch { batch, transaction } in queue.into_iter().flatten() {
            self.accept(id, batch, transaction.as_ref(), &mut at_once);
        }
    }

    /// Whether a batch that arrived before the hold still waits for its validation, its verification or room in the log.
    pub fn has_unappended(&self, partition: &HostedPartition) -> bool {
        !partition.parked().is_empty() || self.verifications.has_waiting(partition.id())
    }

    /// Drops the held batches whose connections have closed.
    pub(super) fn drop_abandoned_held(&self) {
        let is_abandoned = |held: &mut HeldBatch| held.batch.token.is_abandoned();
        let mut abandoned = Vec::new();
        for queue in self.held.0.borrow_mut().values_mut() {
            abandoned.extend(queue.extract_if(.., is_abandoned));
        }
        for held in abandoned {
            self.replies
                .refuse(held.batch.token, PartitionError::TimedOut);
        }
    }
}
