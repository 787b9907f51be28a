//! Asks the leaders of partitions what their logs have lost in crashes.

use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::losses::{Losses, ReplicaLosses};
use corelog_base::model::{ImageVersion, TopicPartition};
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

    /// Returns the losses of each partition, or `None` if its leader does not answer. Another broker cannot be asked below
    /// `ClusterLevel::LossReports`, so its partitions then count as having lost nothing.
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
                all_sent.push(if self.may_ask_leader(id) {
                    Some(self.send_to_leader(id, request(id)).await)
                } else {
                    None
                });
                executor::yield_if_needed().await;
            }
            for sent in all_sent {
                let Some(sent) = sent else {
                    all.push(Some(ReplicaLosses::default()));
                    continue;
                };
                all.push(match sent.response().await {
                    Some(Response::Losses(losses)) => {
                        losses.map(|losses| self.with_ordered_damage(*losses).into())
                    }
                    Some(Response::ReplicaLosses(losses)) => losses.map(|losses| *losses),
                    _ => None,
                });
            }
        }
        all
    }

    /// A leader of release 0.4.0 reports only the time of a loss. It has found the loss at a start, so no later than in the newest
    /// registration of any broker.
    fn with_ordered_damage(&self, mut losses: Losses) -> Losses {
        let image = self.context().newest_image();
        let may_lack_batches = losses.damaged_at.is_some()
            || !losses.tails.is_empty() && !self.context().config().syncs_transactions();
        if may_lack_batches && image.level() < ClusterLevel::RisingBounds {
            let registrations = image
                .nodes()
                .brokers()
                .map(|broker| ImageVersion(broker.epoch.0));
            losses.unsynced_before = losses.unsynced_before.max(registrations.max());
        }
        losses
    }

    /// Whether the partition's leader can be sent the requests of `ClusterLevel::LossReports`.
    pub(super) fn may_ask_leader(&self, id: TopicPartition) -> bool {
        let image = self.context().newest_image();
        let leader = image.partition(id).and_then(|state| state.leader);
        image.level() >= ClusterLevel::LossReports
            || leader.is_none_or(|leader| leader == self.context().me())
    }
}
