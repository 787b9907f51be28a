//! Has a transaction's batches synced on every in-sync replica, before its coordinator records the commit.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_lite::FutureExt;

use crate::transaction_calls::calls::TransactionCalls;
use crate::transaction_calls::link::Destination;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{NodeId, ProducerId, TopicPartition};
use corelog_coordinator::transaction::OngoingTransaction;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_peer::shard_call::{CommitSync, PartitionToSync, Request, Response, SyncOutcome};
use corelog_peer::transaction_message::PARTITIONS_PER_REQUEST_MAX;

/// After this time the outcome is `Retry`, and the producer repeats its commit.
pub const COMMIT_SYNC_TIMEOUT: Duration = Duration::from_secs(7);

/// How often a waiting commit looks for a new leader or ISR, so that a silent replica delays it only while that replica is in the ISR.
const METADATA_RECHECK: Duration = Duration::from_millis(50);

type Plan = BTreeMap<Destination, Vec<PartitionToSync>>;

/// FNV-1a. It is part of the peer protocol.
pub fn isr_hash(isr: &[NodeId]) -> u64 {
    isr.iter().fold(0xcbf2_9ce4_8422_2325, |hash, node| {
        (hash ^ node.0 as u64).wrapping_mul(0x100_0000_01b3)
    })
}

impl TransactionCalls {
    pub async fn sync_for_commit(
        &self,
        producer: ProducerId,
        transaction: &OngoingTransaction,
    ) -> SyncOutcome {
        if Planted::CommitWithoutSync.is_here() {
            return SyncOutcome::Synced;
        }
        let mut version = self.context().newest_image().version();
        let Some(plan) = self.plan_syncs(&transaction.partitions) else {
            return SyncOutcome::Retry;
        };
        let outdated = async {
            loop {
                executor::sleep(METADATA_RECHECK).await;
                let before =
                    std::mem::replace(&mut version, self.context().newest_image().version());
                if before != version
                    && self.plan_syncs(&transaction.partitions).as_ref() != Some(&plan)
                {
                    return SyncOutcome::Retry;
                }
            }
        };
        let outcome = self.ask_replicas(producer, transaction, &plan).or(outdated);
        executor::timeout(COMMIT_SYNC_TIMEOUT, outcome)
            .await
            .unwrap_or(SyncOutcome::Retry)
    }

    /// `None` if a partition has no leader. Deleted topics need no sync, and internal topics sync each transactional batch.
    fn plan_syncs(&self, partitions: &[TopicPartition]) -> Option<Plan> {
        let (image, mut plan) = (self.context().newest_image(), Plan::new());
        for &id in partitions {
            let topic = image
                .topic_by_id(id.topic)
                .filter(|topic| !is_internal(topic.name.as_str()));
            let Some((topic, state)) = topic.zip(image.partition(id)) else {
                continue;
            };
            if state.leader.is_none() {
                tracing::warn!(topic = %topic.name, partition = %id.partition, "a commit waits for a partition without a leader");
                return None;
            }
            let asked = PartitionToSync {
                id,
                leader_epoch: state.leader_epoch,
                isr_hash: isr_hash(&state.isr),
            };
            for &node in &state.isr {
                plan.entry(Destination::on(node, id, &image)?)
                    .or_default()
                    .push(asked);
            }
        }
        Some(plan)
    }

    async fn ask_replicas(
        &self,
        producer: ProducerId,
        transaction: &OngoingTransaction,
        plan: &Plan,
    ) -> SyncOutcome {
        let mut all_sent = Vec::new();
        for (&to, partitions) in plan {
            for partitions in partitions.chunks(PARTITIONS_PER_REQUEST_MAX) {
                let request = Request::CommitSync(Box::new(CommitSync {
                    producer_id: producer.0,
                    started_in: transaction.started_in,
                    partitions: partitions.to_vec(),
                }));
                all_sent.push(self.send(to, partitions[0].id, request).await);
            }
        }
        let mut outcome = SyncOutcome::Synced;
        for sent in all_sent {
            outcome = outcome.max(match sent.response().await {
                Some(Response::CommitSync(outcome)) => outcome,
                _ => SyncOutcome::Retry,
            });
        }
        outcome
    }
}
