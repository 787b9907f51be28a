//! Writes the markers of one transaction to the leaders of its partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::context::ShardContext;
use crate::transaction_calls::calls::{Sent, TransactionCalls};
use crate::transaction_calls::link::Destination;
use corelog_base::model::{
    LeaderEpoch, Marker, TopicPartition, TransactionFlow, TransactionOutcome,
};
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_peer::shard_call::{Request, Response};
use corelog_peer::transaction_message::{MarkerResult, PARTITIONS_PER_REQUEST_MAX, WriteMarkers};

/// The pause before the failed markers are sent again. It doubles after each round.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Markers that are still missing after this time are logged, once for each transaction.
const WARN_AFTER: Duration = Duration::from_secs(5);
const PARTITIONS_LOGGED_MAX: usize = 10;

/// The error when a partition rejects a marker because a newer coordinator has written one for the producer. That coordinator takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a later coordinator has taken over the transaction")]
pub struct CoordinatorFenced;

/// One attempt to write the missing markers.
#[derive(Default)]
struct Round {
    sent: Vec<(Vec<TopicPartition>, Sent)>,
    leaderless: Vec<TopicPartition>,
}

impl TransactionCalls {
    /// Completes when each partition has the marker on its whole ISR, or has been deleted. Retries without limit: drop the future to
    /// cancel it.
    pub async fn write_markers(
        &self,
        marker: Marker,
        flow: TransactionFlow,
        mut partitions: Vec<TopicPartition>,
    ) -> Result<(), CoordinatorFenced> {
        let began_at = self.context().clock().monotonic();
        let mut pause = RETRY_PAUSE_MIN;
        let mut has_warned = false;
        loop {
            let round = self.send_markers(marker, flow, partitions).await;
            partitions = round.missing(marker).await?;
            drop_deleted(self.context(), &mut partitions, began_at);
            if partitions.is_empty() || Planted::MarkerNotRetried.is_here() {
                return Ok(());
            }
            if !has_warned && self.context().clock().monotonic().since(began_at) >= WARN_AFTER {
                has_warned = true;
                warn_of_missing(self.context(), marker, &partitions);
            }
            executor::sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }

    async fn send_markers(
        &self,
        marker: Marker,
        flow: TransactionFlow,
        partitions: Vec<TopicPartition>,
    ) -> Round {
        let mut round = Round::default();
        let mut by_leader = BTreeMap::<_, Vec<(TopicPartition, LeaderEpoch)>>::new();
        let image = self.context().newest_image();
        for partition in partitions {
            match Destination::of(partition, &image).zip(image.partition(partition)) {
                Some((to, state)) => {
                    let led = by_leader.entry(to).or_default();
                    led.push((partition, state.leader_epoch));
                }
                None => round.leaderless.push(partition),
            }
        }
        drop(image);
        for (to, led) in by_leader {
            for led in led.chunks(PARTITIONS_PER_REQUEST_MAX) {
                let request = Request::WriteMarkers(WriteMarkers {
                    producer_id: marker.producer_id.0,
                    producer_epoch: marker.producer_epoch.0,
                    coordinator_epoch: marker.coordinator_epoch.0,
                    is_commit: marker.outcome == TransactionOutcome::Commit,
                    is_v2: flow == TransactionFlow::V2,
                    partitions: led.to_vec(),
                });
                let partitions: Vec<_> = led.iter().map(|(partition, _)| *partition).collect();
                let sent = self.send(to, partitions[0], request).await;
                round.sent.push((partitions, sent));
            }
        }
        round
    }
}

impl Round {
    /// Waits for all responses, and returns the partitions that still need the marker.
    async fn missing(self, marker: Marker) -> Result<Vec<TopicPartition>, CoordinatorFenced> {
        let mut missing = self.leaderless;
        for (partitions, sent) in self.sent {
            let results = match sent.response().await {
                Some(Response::WriteMarkers(results)) if results.len() == partitions.len() => {
                    results
                }
                _ => vec![MarkerResult::Retry; partitions.len()],
            };
            for (partition, result) in partitions.into_iter().zip(results) {
                match result {
                    MarkerResult::Replicated => {}
                    MarkerResult::Retry => missing.push(partition),
                    // Do not retry: the transaction has already ended in this partition, and no retry could succeed.
                    MarkerResult::ProducerFenced => tracing::warn!(
                        %partition,
                        producer_id = %marker.producer_id,
                        producer_epoch = %marker.producer_epoch,
                        "a transaction marker was skipped: the partition has a later producer epoch"
                    ),
                    MarkerResult::CoordinatorFenced => return Err(CoordinatorFenced),
                }
            }
        }
        Ok(missing)
    }
}

fn warn_of_missing(context: &ShardContext, marker: Marker, missing: &[TopicPartition]) {
    let image = context.newest_image();
    let name = |id: &TopicPartition| match image.topic_by_id(id.topic) {
        Some(topic) => format!("{}-{}", topic.name, id.partition),
        None => id.to_string(),
    };
    let names: Vec<_> = missing
        .iter()
        .take(PARTITIONS_LOGGED_MAX)
        .map(name)
        .collect();
    tracing::warn!(
        producer_id = %marker.producer_id,
        partition_count = missing.len(),
        partitions = %names.join(","),
        "a transaction waits for partitions that cannot take its marker; retrying"
    );
}

/// Removes the partitions of deleted topics from `partitions`, because they need no marker.
///
/// A topic may also be missing because this broker's metadata is stale, so nothing is removed until the metadata is known to be recent. Every
/// topic of the transaction existed at `began_at`. If the broker holds its lease from the controller one session timeout later, its metadata is
/// newer than `began_at`.
fn drop_deleted(context: &ShardContext, partitions: &mut Vec<TopicPartition>, began_at: Monotonic) {
    if partitions.is_empty() {
        return;
    }
    let cluster = &context.config().cluster;
    let waited = context.clock().monotonic().since(began_at);
    if cluster.is_single
        || waited >= Duration::from_millis(cluster.session_timeout_ms) && context.holds_lease()
    {
        let image = context.committed_image();
        partitions.retain(|partition| image.partition(*partition).is_some());
    }
}
