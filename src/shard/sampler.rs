//! Collects the metrics of the shard's topics, replicas and groups when another thread asks for them. Without a request it never runs.

use std::rc::Weak;
use std::sync::Arc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::parts::Parts;
use corelog_base::metrics::{LeaderSample, ReplicaSample, ShardMetrics, ShardSample};
use corelog_io::executor;
use corelog_metadata::Partition;

/// Runs for the lifetime of the shard. `parts` is weak because the metrics hold this task's waker and outlive the shard.
pub async fn serve_samples(metrics: ShardMetrics, parts: Weak<Parts>) {
    loop {
        let replies = metrics.sample_requests().await;
        let Some(parts) = parts.upgrade() else {
            return;
        };
        let sample = Arc::new(sample(&parts).await);
        for reply in replies {
            reply(sample.clone());
        }
    }
}

async fn sample(parts: &Parts) -> ShardSample {
    let groups = parts.groups.sample().await;
    let mut replicas = Vec::with_capacity(parts.table.open_count());
    for partition in parts.table.all() {
        if !partition.is_gone() {
            replicas.push(ReplicaSample {
                partition: partition.id(),
                size_bytes: partition.replica().log().size_bytes(),
                leader: sample_leader(&partition, &parts.context),
            });
        }
        executor::yield_if_needed().await;
    }
    let tiered = match &parts.tiering {
        Some(tiering) => tiering.sample().await,
        None => Vec::new(),
    };
    ShardSample {
        traffic: parts.table.traffic().sample(),
        replicas,
        tiered,
        groups,
    }
}

fn sample_leader(partition: &HostedPartition, context: &ShardContext) -> Option<LeaderSample> {
    let replica = partition.replica();
    let followers = replica.leader().ok()?.followers();
    let in_sync_count = context.in_sync_count(followers);
    let replication_factor = context
        .newest_image()
        .partition(partition.id())
        .map_or(0, Partition::replication_factor);
    let is_replicated = partition.replication().is_replicated();
    Some(LeaderSample {
        log_start: replica.log().start(),
        high_watermark: replica
            .settled_high_watermark()
            .filter(|_| !partition.may_be_replaced(context)),
        is_under_replicated: is_replicated && in_sync_count < replication_factor,
        is_under_min_isr: is_replicated && in_sync_count < followers.min_in_sync_count(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, batch, sequenced};
    use corelog_base::metrics::{Counter, Traffic};
    use corelog_base::model::Offset;

    async fn traffic(shard: &TestShard) -> Vec<Traffic> {
        let sampled = sample(&shard.parts).await.traffic;
        sampled.into_iter().map(|(_, traffic)| traffic).collect()
    }

    #[test]
    fn traffic_outlives_the_leadership_and_ends_with_the_topic() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.produce(&partition, 10).await.unwrap();
            shard.offsets(&partition, 1).await.unwrap();
            let batch_bytes = batch(10).len() as u64;
            let expected = Traffic {
                bytes_in: 2 * batch_bytes,
                records_in: 2,
                bytes_out: batch_bytes,
            };
            assert_eq!(traffic(&shard).await, [expected]);
            let replica = sample(&shard.parts).await.replicas[0];
            assert_eq!(replica.size_bytes, 2 * batch_bytes);
            assert_eq!(replica.leader.unwrap().high_watermark, Some(Offset(2)));

            shard.elect(&partition, None).await;
            assert_eq!(traffic(&shard).await, [expected]);
            assert_eq!(sample(&shard.parts).await.replicas[0].leader, None);

            shard.delete(&partition).await;
            assert_eq!(sample(&shard.parts).await, ShardSample::default());
        });
    }

    #[test]
    fn a_duplicate_batch_is_not_counted() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            for _ in 0..2 {
                shard.append(&partition, sequenced(0, 10)).await.unwrap();
            }
            assert_eq!(traffic(&shard).await[0].records_in, 1);
            assert_eq!(shard.metrics.counter(Counter::RecordsAppended), 1);
        });
    }
}
