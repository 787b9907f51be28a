//! The two ways in which transactions write to the offsets topic: offset commits and markers.

use std::rc::Rc;

use super::HostedGroups;
use super::late_commits::Commit;
use crate::command::{AppendReply, GroupReply, MarkerItem};
use crate::coordinators::batches::VerifiedProducer;
use crate::coordinators::writes::append_marker;
use crate::groups::batch::LogWrite;
use crate::partition_error::PartitionError;
use crate::reply_group::ReplySlot;
use crate::verification::{VerifyRefusal, VerifyRequest};
use corelog_coordinator::group::{CommitRequest, GroupError, OffsetTransaction};
use corelog_partition::producer_refusal::ProducerRefusal;

impl HostedGroups {
    /// Verifies the transaction and then executes the offset commit. In this order no rebalance can complete between the check of the member's
    /// generation and the write, so the next consumer that is assigned the partition sees the offset as pending.
    pub(super) async fn commit_in(
        self: Rc<Self>,
        transaction: OffsetTransaction,
        request: CommitRequest,
        slot: ReplySlot<GroupReply>,
    ) {
        match self.verify(transaction).await {
            Ok(producer) => self.commit(Commit {
                request,
                producer: Some(producer),
                slot,
            }),
            Err(error) => self.context.router().fill(slot, Err(error)),
        }
    }

    async fn verify(&self, transaction: OffsetTransaction) -> Result<VerifiedProducer, GroupError> {
        let (id, epoch, partition) = (
            transaction.producer_id,
            transaction.producer_epoch,
            self.tenure.partition(),
        );
        let request = VerifyRequest {
            transactional_id: transaction.id,
            producer_id: id,
            producer_epoch: epoch,
            partition: partition.id(),
            topic: partition.topic().clone(),
            flow: transaction.flow,
        };
        let verified = self.writer.intake().verify(partition, request).await;
        self.tenure.check_serving()?;
        if self.context.is_stopping() {
            return Err(GroupError::NotCoordinator);
        }
        let guard = verified.map_err(|error| group_error(&error))?;
        Ok(VerifiedProducer { id, epoch, guard })
    }

    /// Appends a transaction marker. Rejects it while the coordinator loads, because the load would miss it. The transaction
    /// coordinator then retries.
    pub fn write_marker(self: &Rc<Self>, item: MarkerItem, slot: ReplySlot<AppendReply>) {
        if self.is_loading() || self.tenure.has_resigned() || self.context.is_stopping() {
            return self
                .context
                .router()
                .fill(slot, Err(PartitionError::NotLeader));
        }
        let write = LogWrite::Marker(item.marker.producer_id, item.marker.outcome);
        append_marker(self, item, write, slot);
    }
}

fn group_error(error: &PartitionError) -> GroupError {
    match error {
        PartitionError::Producer(ProducerRefusal::Fenced { .. }) => GroupError::ProducerFenced,
        PartitionError::Unverified(refusal) => match refusal {
            VerifyRefusal::Fenced => GroupError::ProducerFenced,
            VerifyRefusal::WrongProducerId => GroupError::WrongProducerId,
            VerifyRefusal::NotInTransaction | VerifyRefusal::TooManyPartitions => {
                GroupError::NotInTransaction
            }
            // Use COORDINATOR_LOAD_IN_PROGRESS, because every client retries on it without looking for another group coordinator.
            VerifyRefusal::Concurrent | VerifyRefusal::CoordinatorUnavailable => {
                GroupError::CoordinatorLoading
            }
        },
        _ => GroupError::NotCoordinator,
    }
}
