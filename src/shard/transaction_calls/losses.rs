//! Asks the leaders of partitions what their logs have lost in crashes.

use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::TopicPartition;
use corelog_base::model::losses::{Losses, ReplicaLosses};
use corelog_io::executor;
use corelog_metadata::ClusterLevel;
use corelog_peer::shard_call::{Request, Response};

/// The most requests that one caller has in flight.
const IN_FLIGHT_MAX: usize = 256;

impl TransactionCalls {
    /// The part of [`Self::replica_losses`] that concerns every group and transaction.
    pub async fn losses(&self, partitions: &[TopicPartition]) -> Vec<Option<Losses>> {
        let all = self.replica_losses(partitions).await.into_iter();
        all.map(|losses| Some(losses?.of_log)).collect()
    }

    /// Returns the losses of each partition, or `None` if its leader does not answer.
    pub async fn replica_losses(
        &self,
        partitions: &[TopicPartition],
    ) -> Vec<Option<ReplicaLosses>> {
        let request = if self.context().newest_image().level() >= ClusterLevel::SafeDefaults {
            Request::ReplicaLosses
        } else {
            Request::Losses
        };
        let mut all = Vec::new();
        for chunk in partitions.chunks(IN_FLIGHT_MAX) {
            let mut all_sent = Vec::new();
            for &id in chunk {
                all_sent.push(self.send_to_leader(id, request(id)).await);
                executor::yield_if_needed().await;
            }
            for sent in all_sent {
                all.push(match sent.response().await {
                    Some(Response::Losses(losses)) => losses.map(|losses| (*losses).into()),
                    Some(Response::ReplicaLosses(losses)) => losses.map(|losses| *losses),
                    _ => None,
                });
            }
        }
        all
    }
}
