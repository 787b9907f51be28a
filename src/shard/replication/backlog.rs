//! Reads older batches from memory or disk, for catch-up and repair. Offset gaps are filled with empty batches, because a follower
//! appends only contiguous offsets. The blocks that this module reads from disk do not stay in the cache.

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log_with;
use corelog_base::model::{FilePosition, LogMark, Offset};
use corelog_io::blocking;
use corelog_partition::replication::gapless::Gapless;
use corelog_storage::cleaner;
use corelog_storage::log::ReadPlan;
use corelog_storage::reading::batch_selection::Wanted;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::read_batches;
use corelog_storage::recovery::sealed_scan::has_compaction_gaps;

/// The offset at which a new replica starts. It is a batch boundary at or before the log start offset.
pub fn first_offset(partition: &HostedPartition) -> Offset {
    partition
        .replica()
        .log()
        .base()
        .max(partition.health().readable_from())
}

/// Why batches cannot be read from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// The cause is temporary: the batches are not written yet, their segment is being replaced, or the system is out of resources.
    Retry,
    /// The records have been deleted, or the log has been closed.
    Gone,
    /// The log is damaged at this offset. The damage has been reported.
    Damaged,
}

/// Reads at least one batch, starting at `from`, which must be in the written part of the log.
pub async fn read(
    context: &ShardContext,
    partition: &HostedPartition,
    from: Offset,
    max_bytes: usize,
) -> Result<Gapless, Unreadable> {
    let (run, end) = read_stored(context, partition, from, max_bytes).await?;
    let made = Gapless::of(&run, from, end, partition.replica().log().epochs());
    if let Some(made) = made
        && (!made.had_gap || was_compacted(partition, from).await?)
    {
        return Ok(made);
    }
    if from < partition.replica().log().base() && partition.has_evicted() {
        return Err(Unreadable::Gone);
    }
    let start = partition.replica().log().start();
    if from < start {
        partition
            .health()
            .set_readable_from(batch_of(context, partition, start).await?);
        return Err(Unreadable::Gone);
    }
    partition.report_unreadable(from, context);
    Err(Unreadable::Damaged)
}

/// Like `read`, for a follower's catch-up. With `unclean.leader.election.enable`, it returns an empty batch in place of a lost record: one
/// that this replica has failed to read twice, while no other replica is eligible and the remote store lacks the record.
pub async fn read_or_give_up(
    context: &ShardContext,
    partition: &HostedPartition,
    from: Offset,
    max_bytes: usize,
) -> Result<Gapless, Unreadable> {
    match read(context, partition, from, max_bytes).await {
        Err(Unreadable::Damaged) if partition.config().unclean_leader_election => {}
        other => return other,
    }
    let (again, end) = read_stored(context, partition, from, max_bytes).await?;
    let replica = partition.replica();
    let (start, epochs) = (replica.log().local_start(), replica.log().epochs());
    let is_lost = from >= start
        && Gapless::of(&again, from, end, epochs).is_none()
        && !partition.report_unreadable(from, context)
        && remote_log_with(&context.newest_image(), partition.id(), from).is_none();
    Gapless::without(from, epochs)
        .filter(|_| is_lost)
        .ok_or(Unreadable::Damaged)
}

/// Returns the base offset of the batch that contains `offset`. Returns `offset` itself if no batch contains it or the batch is damaged.
pub async fn batch_of(
    context: &ShardContext,
    partition: &HostedPartition,
    offset: Offset,
) -> Result<Offset, Unreadable> {
    if offset == partition.replica().log().durable().offset {
        return Ok(offset);
    }
    let (run, _) = read_stored(context, partition, offset, 1).await?;
    Ok(run
        .first_header()
        .map_or(offset, |header| header.base_offset.min(offset)))
}

/// The position of `offset` in the log. `None` unless a readable batch starts there, or the log ends there.
pub async fn mark_of(
    context: &ShardContext,
    partition: &HostedPartition,
    offset: Offset,
) -> Option<LogMark> {
    let key = {
        let replica = partition.replica();
        let log = replica.log();
        if offset == log.end().offset {
            return Some(log.end());
        }
        let sealed = log.sealed().find(offset);
        sealed.map_or(log.active_key(), |segment| segment.key(log.id()))
    };
    let (run, _) = read_stored(context, partition, offset, 1).await.ok()?;
    let is_found =
        run.first_header()?.base_offset == offset && partition.replica().log().has_segment(key);
    is_found.then_some(LogMark {
        segment: key.segment,
        position: run.start(),
        offset,
    })
}

/// Returns the stored batches and the end offset of their segment. The returned `ByteRun` is empty if the log is damaged at `from`.
async fn read_stored(
    context: &ShardContext,
    partition: &HostedPartition,
    from: Offset,
    max_bytes: usize,
) -> Result<(ByteRun, Offset), Unreadable> {
    let (plan, end) = {
        let replica = partition.replica();
        let (log, written) = (replica.log(), replica.log().durable().offset);
        if partition.is_gone() || from < log.base() {
            return Err(Unreadable::Gone);
        }
        if from >= written {
            return Err(Unreadable::Retry);
        }
        let wanted = Wanted {
            offset: from,
            max_bytes,
            first_whole: true,
            below: written,
        };
        (
            log.plan_read(wanted, None, &mut ReadSteps::unbounded()),
            log.sealed()
                .find(from)
                .map_or(written, |it| it.next_offset()),
        )
    };

    let run = match plan {
        ReadPlan::Memory { run, .. } => Some(run),
        ReadPlan::Nothing | ReadPlan::Corrupt { .. } => None,
        ReadPlan::Disk(read) => {
            let key = read.key;
            match read_batches(read, &context.read_ahead().transient()).await {
                _ if context.files().is_retired(key) => return Err(Unreadable::Retry),
                Ok(run) => Some(run),
                Err(error) if error.shortage().is_some() => return Err(Unreadable::Retry),
                Err(error) => {
                    if partition.health().damage().is_none()
                        && partition.repair_state(from).is_none()
                    {
                        tracing::warn!(%error, "cannot read batches for a follower");
                    }
                    None
                }
            }
        }
    };
    Ok((run.unwrap_or(ByteRun::starting_at(FilePosition::ZERO)), end))
}

/// Whether compaction explains a gap in the segment that holds `offset`.
///
/// If `cleaner.checkpoint` is missing, the segment itself is scanned. Earlier releases left logs with gaps and no such file when their first
/// compaction was interrupted, and a truncation on a full disk removes the file.
pub(super) async fn was_compacted(
    partition: &HostedPartition,
    offset: Offset,
) -> Result<bool, Unreadable> {
    let health = partition.health();
    if partition.config().cleanup_policy.compact || health.is_known_compacted() {
        return Ok(true);
    }
    let segment = {
        let replica = partition.replica();
        let sealed = replica.log().sealed().find(offset);
        sealed.map(|it| (it.path().to_owned(), it.base_offset()..it.next_offset()))
    };
    // A segment that is known to be damaged is not scanned again at every retry.
    let segment = segment.filter(|(_, offsets)| {
        health
            .damage()
            .is_none_or(|damage| !offsets.contains(&damage.from))
            && partition.repair_state(offset).is_none()
    });
    let directory = partition.directory().path().to_owned();
    let found = blocking::run(move || {
        if cleaner::checkpoint::read(&directory)?.is_some() {
            return Ok(true);
        }
        segment.map_or(Ok(false), |(path, offsets)| {
            has_compaction_gaps(&path, offsets)
        })
    });
    match found.await {
        Ok(true) => {
            health.set_known_compacted();
            Ok(true)
        }
        Ok(false) => Ok(false),
        Err(error) => {
            tracing::warn!(%error, "cannot determine whether a gap in the log comes from compaction");
            Err(Unreadable::Retry)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::metrics::Counter;
    use corelog_base::model::NodeId;
    use corelog_io::{executor, fs};
    use corelog_storage::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;

    #[test]
    fn a_missing_segment_is_damage_for_replication_and_for_lookups() {
        TestShard::run(async |shard| {
            let written = shard.create("t", &[]).await;
            shard.fill_segments(&written, 3).await;
            let shard = shard.restart().await;
            let partition = shard.parts.table.get(written.id()).unwrap();
            shard
                .change_partition(&partition, |it| it.replicas.push(NodeId(2)))
                .await;
            for segment in [Offset(0), Offset(1)] {
                fs::remove_file(partition.replica().log().segment_path(segment)).unwrap();
            }
            let failure = async |offset| {
                let context = &shard.parts.context;
                read(context, &partition, Offset(offset), 1).await.err()
            };
            assert_eq!(failure(-1).await, Some(Unreadable::Gone));
            assert_eq!(failure(99).await, Some(Unreadable::Retry));
            assert_eq!(failure(1).await, Some(Unreadable::Damaged));
            assert_eq!(partition.damaged_ranges()[0].offsets.start, Offset(1));
            assert!(shard.offsets(&partition, 0).await.is_err());
            assert_eq!(partition.damaged_ranges()[0].offsets.start, Offset(0));
        });
    }

    #[test]
    fn gaps_of_a_compaction_that_left_no_checkpoint_are_not_damage() {
        TestShard::run(async |shard| {
            let written = shard.create("t", &[("cleanup.policy", "compact")]).await;
            for _ in 0..3 {
                shard.produce(&written, 10).await.unwrap();
            }
            shard.fill_segments(&written, 3).await;
            let cleaner = executor::spawn_local(shard.parts.cleaner.clone().run());
            while shard.metrics.counter(Counter::CleanerRuns) == 0 {
                shard.pass(1).await;
            }
            drop(cleaner);
            shard.configure(&written, &[]).await;
            fs::remove_file(written.directory().path().join(CLEANER_CHECKPOINT_FILE)).unwrap();

            let shard = shard.restart().await;
            let partition = shard.parts.table.get(written.id()).unwrap();
            shard
                .change_partition(&partition, |it| it.replicas.push(NodeId(2)))
                .await;
            // Read from offset 1, because compaction keeps an empty batch at offset 0 to mark the start of its leader epoch.
            let first = read(&shard.parts.context, &partition, Offset(1), 1).await;
            assert!(first.unwrap().had_gap);
            assert!(partition.health().damage().is_none() && partition.damaged_ranges().is_empty());
        });
    }
}
