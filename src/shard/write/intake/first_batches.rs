//! Admits the first batch of an idempotent producer that the partition does not know.

use super::Intake;
use crate::continuing_producers::FirstBatch;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::{ProducerId, TopicPartition};
use corelog_base::record::header::{ParsedHeader, RecordBatchHeader};
use corelog_io::clock::Monotonic;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::recovery::standing;
use corelog_storage::producers::stored_batches::ProducerBatch;

impl Intake {
    /// Notes the sequence of an unknown producer's batch, which need not be valid.
    pub(super) fn note_arrival(
        &self,
        id: TopicPartition,
        led: Option<&HostedPartition>,
        header: &ParsedHeader,
        now: Monotonic,
    ) {
        let header = header.as_ref().ok();
        let Some(header) = header.filter(|header| header.producer_id.is_some()) else {
            return;
        };
        let Some(partition) = led else {
            return self.continuing.on_unnoted_arrival(id);
        };
        if let Some(first) = first_batch(partition, header) {
            self.continuing.on_arrival(&first, now);
        }
    }

    /// Succeeds also for a batch that is not a first one. No replica may be borrowed.
    pub(super) fn admit_first_batch(
        &self,
        partition: &HostedPartition,
        header: &RecordBatchHeader,
    ) -> Result<(), ProducerRefusal> {
        let expiry = || self.context.producer_expiry();
        let has_expired = partition.producers_mut().forget_if_expired(header, expiry);
        let Some(first) = first_batch(partition, header) else {
            return Ok(());
        };
        if has_expired {
            // The batch was not noted at its arrival, when the producer was still known.
            (self.continuing).on_arrival(&first, self.context.clock().monotonic());
        }
        let may_have_written = self.may_have_written(partition, header.producer_id);
        self.continuing.check(&first, may_have_written)?;
        (self.producer_memory.make_room_for_idempotent(partition))
            .then_some(())
            .ok_or(ProducerRefusal::TooManyProducers)
    }

    /// Whether earlier batches of the producer may be forgotten, lost, or deleted with their topic.
    fn may_have_written(&self, partition: &HostedPartition, producer: ProducerId) -> bool {
        let (replica, image) = (partition.replica(), self.context.newest_image());
        let state = image.partition(partition.id());
        (replica.producers()).may_have_forgotten(producer, replica.log().end().offset)
            || replica.loss_marks().iter().any(|mark| !mark.is_deferral())
            || state.is_some_and(standing::has_had_unclean_election)
            || (self.continuing).may_continue_deleted(partition.topic(), producer)
    }
}

/// `None` unless this replica leads, and does not know the batch's producer.
fn first_batch(partition: &HostedPartition, header: &RecordBatchHeader) -> Option<FirstBatch> {
    let batch = ProducerBatch::of(header)?;
    let replica = partition.replica();
    let leader_epoch = replica.leader().ok()?.epoch();
    (!replica.producers().knows(batch.producer_id)).then(|| FirstBatch {
        partition: partition.id(),
        leader_epoch,
        batch,
    })
}
