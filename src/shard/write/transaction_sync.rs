//! A replica's part in making a transaction durable: whether its batches may wait for the commit, and their sync at the commit.

use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::table::PartitionTable;
use crate::partition_error::PartitionError;
use crate::transaction_calls::commit_sync::{COMMIT_SYNC_TIMEOUT, isr_hash};
use corelog_base::config::transaction_defer_bytes_per_s;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorState};
use corelog_base::model::{ImageVersion, Offset, ProducerId};
use corelog_base::record::RecordBatchHeader;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_metadata::ClusterLevel;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::replica::TransactionSync;
use corelog_peer::shard_call::{CommitSync, PartitionToSync, SyncOutcome};

pub(super) struct SyncChoice {
    is_enabled: bool,
    defer_bytes_per_s: Option<u64>,
}

impl SyncChoice {
    pub fn new(context: &ShardContext) -> Self {
        let config = &context.config();
        Self {
            is_enabled: config.syncs_transactions(),
            defer_bytes_per_s: transaction_defer_bytes_per_s(config),
        }
    }

    /// Call this before each append that has transactional batches or markers among its `headers`.
    pub fn apply(
        &self,
        partition: &Rc<HostedPartition>,
        headers: &[RecordBatchHeader],
        context: &ShardContext,
        now: Monotonic,
    ) {
        let image = context.newest_image();
        let mirror_state = image
            .topic_by_id(partition.id().topic)
            .and_then(|topic| MirrorState::of_config(topic.overrides.get(MIRROR_CONFIG)?));
        // A replica outside the ISR may join it between a commit and its marker.
        let is_asked_at_commit = image.level() >= ClusterLevel::SafeDefaults
            && !is_internal(partition.topic().as_str())
            && image
                .partition(partition.id())
                .is_some_and(|state| state.isr.contains(&context.me()));

        // A mirror copies again what a power loss takes.
        let sync = if !self.is_enabled || mirror_state == Some(MirrorState::Copying) {
            TransactionSync::Never
        } else if is_asked_at_commit
            && partition.config().flush_message_count > 1
            && !partition.replica().is_only_replica()
            && let Some(rate) = self.defer_bytes_per_s
            && partition.count_transactional(headers, rate, now)
        {
            TransactionSync::AtCommit
        } else {
            TransactionSync::EachBatch
        };
        partition.replica_mut().set_transaction_sync(sync);
    }
}

/// Tells a gap that a loss of batches has left from a batch that has overtaken another: the producer has written nothing since the loss.
pub(super) fn explain_gap(
    why: ProducerRefusal,
    header: &RecordBatchHeader,
    replica: &HostedReplica,
) -> ProducerRefusal {
    let (ProducerRefusal::OutOfOrder { given, .. }, Ok(leader)) = (why, replica.leader()) else {
        return why;
    };
    let losses = replica.losses(leader.epoch());
    let may_lack_batches = losses.of_log.unsynced_before.is_some()
        || (losses.of_producers.iter()).any(|lost| lost.producer == header.producer_id);
    if !header.attributes.is_transactional() || !may_lack_batches {
        return why;
    }
    let last_offset = replica
        .producers()
        .last_offsets()
        .remove(&header.producer_id);
    if (losses.of_log.tails.iter()).any(|tail| last_offset.is_none_or(|last| last < tail.end)) {
        ProducerRefusal::SequenceLost(given)
    } else {
        why
    }
}

/// A producer commits only after its batches are acknowledged, so every in-sync replica has them already, and the request needs no offsets.
/// A request without partitions succeeds: with it, 0.5.0 asks whether this broker syncs at commits.
pub async fn sync_for_commit(
    request: CommitSync,
    table: &PartitionTable,
    context: &ShardContext,
) -> SyncOutcome {
    let producer = ProducerId(request.producer_id);
    let mut started = Vec::with_capacity(request.partitions.len());
    for asked in request.partitions {
        let Some(partition) = table
            .get(asked.id)
            .filter(|partition| is_as_asked(partition, asked, context))
        else {
            return SyncOutcome::Retry;
        };
        if may_lack_batches(&partition, producer, request.started_in) {
            return SyncOutcome::Incomplete;
        }
        let end = partition.replica().end_of_transaction(producer);
        partition.writer().sync_up_to(end);
        started.push((partition, end));
    }
    match executor::timeout(COMMIT_SYNC_TIMEOUT, await_syncs(started, context)).await {
        Ok(Ok(())) => SyncOutcome::Synced,
        Ok(Err(_)) | Err(_) => SyncOutcome::Retry,
    }
}

fn is_as_asked(
    partition: &HostedPartition,
    asked: PartitionToSync,
    context: &ShardContext,
) -> bool {
    let image = context.newest_image();
    let Some(state) = image
        .partition(asked.id)
        .filter(|_| partition.check_usable().is_ok())
    else {
        return false;
    };
    match partition.follower() {
        Some(role) => role.epoch() == asked.leader_epoch && state.isr.contains(&context.me()),
        None => {
            partition.leader_epoch() == Ok(asked.leader_epoch)
                && !partition.is_unverified_leader()
                && isr_hash(&state.isr) == asked.isr_hash
        }
    }
}

/// Only the leader's log counts: an in-sync follower has the same records.
fn may_lack_batches(
    partition: &HostedPartition,
    producer: ProducerId,
    started_in: ImageVersion,
) -> bool {
    partition.leader_epoch().is_ok()
        && partition.replica().may_lack_batches(producer, started_in)
        && !Planted::LostBatchesCommitted.is_here()
}

async fn await_syncs(
    started: Vec<(Rc<HostedPartition>, Offset)>,
    context: &ShardContext,
) -> Result<(), PartitionError> {
    // A successor that the coordinator does not know yet may have acknowledged further batches.
    let led: Vec<_> = started
        .iter()
        .map(|(partition, _)| partition)
        .filter(|partition| partition.leader_epoch().is_ok() && partition.may_be_replaced(context))
        .collect();
    for partition in led {
        partition.check_knows_end(context).await?;
    }
    for (partition, end) in started {
        partition.until_synced(end).await?;
    }
    Ok(())
}
