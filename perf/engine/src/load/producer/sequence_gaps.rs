//! How an idempotent producer continues after a batch has failed permanently and left a gap in the sequence numbers.
//!
//! The leader still expects the failed batch's sequence, and answers all later batches with OUT_OF_ORDER_SEQUENCE_NUMBER. Like Kafka's Java
//! client (KIP-360), the producer starts the partition's sequences again at 0 in a higher epoch. The other partitions keep their epoch, so that
//! their leaders still recognize a batch that is sent again.

use super::Producer;
use super::batch::ProducerIdentity;
use crate::kafka::client::cluster::Cluster;

impl Producer {
    /// Starts a new producer epoch for each partition with a sequence gap. Returns false if a gap remains. No request may be in flight.
    pub(super) fn close_sequence_gaps(&mut self) -> bool {
        while let Some(partition) = self.outcomes.partition_with_gap() {
            let Some(identity) = self.next_identity(partition) else {
                return false;
            };
            let first_sequence = self.outcomes.close_gap(partition);
            let header = self.encoder.header();
            header.begin_partition_epoch(partition, identity, first_sequence);
        }
        true
    }

    /// Returns the partition's next producer epoch or, if the epochs are exhausted, a new producer id. None if InitProducerId fails.
    fn next_identity(&mut self, partition: usize) -> Option<ProducerIdentity> {
        let ProducerIdentity { id, epoch } = self.encoder.header().identity_in(partition);
        let (id, epoch) = epoch.checked_add(1).map(|next| (id, next)).or_else(|| {
            let leader = &self.routes.addresses()[self.routes.leader_of(partition)];
            Cluster::connect(&leader.0).ok()?.init_producer_id().ok()
        })?;
        Some(ProducerIdentity { id, epoch })
    }
}
