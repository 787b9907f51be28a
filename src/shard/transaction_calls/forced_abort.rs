//! Turns an operator's abort in one partition into an abort of the whole transaction, if a coordinator still tracks it. Otherwise the producer
//! could commit the rest. The operator names no transactional id, so every coordinator is asked.

use std::time::Duration;

use crate::command::MarkerItem;
use crate::partition_error::PartitionError;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::internal_topic::TRANSACTION_STATE_TOPIC;
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{PartitionIndex, TopicPartition, TransactionOutcome};
use corelog_io::executor;
use corelog_peer::shard_call::{ForcedAbort, Request, Response, Tracking};

/// How long the operator waits for the coordinators' answers, and for the markers of the abort.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The pause before a coordinator is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

impl TransactionCalls {
    /// Returns whether a coordinator has aborted the transaction. Fails if a coordinator is silent, or is committing the transaction.
    pub async fn abort_if_tracked(&self, item: MarkerItem) -> Result<bool, PartitionError> {
        // A copied transaction is not that of the local producer with the same id.
        let is_mirror = self
            .context()
            .newest_image()
            .partition(item.partition)
            .is_some_and(|state| is_mirror_epoch(state.leader_epoch));
        if is_mirror || item.marker.outcome == TransactionOutcome::Commit {
            return Ok(false);
        }
        let asked = executor::timeout(WAIT_MAX, self.ask_all_to_abort(item)).await;
        asked.unwrap_or(Err(PartitionError::TimedOut))
    }

    async fn ask_all_to_abort(&self, item: MarkerItem) -> Result<bool, PartitionError> {
        let mut unfinished = self.coordinator_partitions();
        let mut is_aborted = false;
        while !unfinished.is_empty() {
            for coordinator in std::mem::take(&mut unfinished) {
                let request = Request::ForcedAbort(Box::new(ForcedAbort {
                    coordinator,
                    partition: item.partition,
                    producer_id: item.marker.producer_id.0,
                    producer_epoch: item.marker.producer_epoch.0,
                }));
                let sent = self.send_to_leader(coordinator, request).await;
                let tracking = match sent.response().await {
                    Some(Response::ForcedAbort(tracking)) => tracking,
                    _ => Tracking::CoordinatorUnavailable,
                };
                match tracking {
                    Tracking::Untracked => {}
                    Tracking::Committing => return Err(PartitionError::TimedOut),
                    Tracking::Aborting | Tracking::CoordinatorUnavailable => {
                        is_aborted |= tracking == Tracking::Aborting;
                        unfinished.push(coordinator);
                    }
                }
            }
            if !unfinished.is_empty() {
                executor::sleep(RETRY_PAUSE).await;
            }
        }
        Ok(is_aborted)
    }

    fn coordinator_partitions(&self) -> Vec<TopicPartition> {
        let image = self.context().newest_image();
        let Some(topic) = image.topic(TRANSACTION_STATE_TOPIC) else {
            return Vec::new();
        };
        let ids = (0..topic.partitions.len()).map(|index| TopicPartition {
            topic: topic.id,
            partition: PartitionIndex(index as i32),
        });
        ids.collect()
    }
}
