//! Finds records by their timestamps, in the local log and in the remote store.

use std::ops::Range;
use std::sync::Arc;

use super::{LookUpError, Lookups};
use crate::hosted::partition::HostedPartition;
use crate::hosted::partition::damaged_segments::DamagedRange;
use crate::hosted::remote_log::remote_log_with;
use crate::partition_error::PartitionError;
use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::DecompressionLimits;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_storage::log::{Log, NewestOf, ReadPlan};
use corelog_storage::reading::batch_selection::Wanted;
use corelog_storage::reading::newest_record::newest_timestamp;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::{
    FoundByTime, ReadError, TimestampedOffset, find_by_time, read_batches,
};
use corelog_storage::segment::segment_key::SegmentKey;

/// A batch is misleading if its header's max timestamp is later than that of all its readable records. A MAX_TIMESTAMP lookup that meets more
/// than this many such batches returns no record.
const MISLEADING_BATCHES_MAX: usize = 8;

impl Lookups {
    /// Finds the first record at or after `timestamp`: first in the remote store, then in the local log. If local retention deletes segments
    /// meanwhile, the search returns to the remote store.
    pub(super) async fn first_in_both_tiers(
        &self,
        partition: &HostedPartition,
        timestamp: TimestampMs,
        deadline: Option<Monotonic>,
    ) -> Result<Option<TimestampedOffset>, LookUpError> {
        let mut searched = Offset::ZERO;
        loop {
            let Range { start, end } = partition.offsets_to_search_remotely(&self.context);
            if start.max(searched) < end {
                let search =
                    self.remote
                        .first_at(partition.id(), timestamp, start.max(searched)..end);
                if let Some(found) = self.until(deadline, Box::pin(search)).await? {
                    return Ok(Some(found));
                }
            }
            searched = end;
            let found = self.first_at(partition, timestamp, searched).await?.record;
            if let Some(missing) = self.hole_before(partition, found, searched).await
                && partition.report_read_damage(missing..missing, &self.context)
            {
                return Err(PartitionError::NotLeader.into());
            }
            let now = partition.offsets_to_search_remotely(&self.context);
            if now.start.max(searched) >= now.end {
                return Ok(found);
            }
        }
    }

    /// Detects a missing local segment before the record `found`: returns the preceding offset if the remote store has it and the local log does
    /// not. A log that was opened without one of its segment files has such a gap, which a search by time would skip without an error.
    async fn hole_before(
        &self,
        partition: &HostedPartition,
        found: Option<TimestampedOffset>,
        from: Offset,
    ) -> Option<Offset> {
        let (last, plan) = {
            let replica = partition.replica();
            let log = replica.log();
            let next = found.map_or(replica.high_watermark(), |found| found.offset);
            let last = Some(next.plus(-1)).filter(|last| *last >= from.max(log.local_start()))?;
            log.sealed()
                .find(last)
                .filter(|segment| segment.next_offset() == next)?;
            remote_log_with(&self.context.newest_image(), partition.id(), last)?;
            let wanted = Wanted {
                offset: last,
                max_bytes: 1,
                first_whole: true,
                below: next,
            };
            (
                last,
                log.plan_read(wanted, None, &mut ReadSteps::unbounded()),
            )
        };
        let ReadPlan::Disk(read) = plan else {
            return None;
        };
        let key = read.key;
        let is_missing = read_batches(read, self.context.read_ahead())
            .await
            .is_ok_and(|run| run.is_empty());
        (is_missing && partition.replica().log().has_segment(key)).then_some(last)
    }

    /// Finds the record with the largest timestamp. Searches the local log first, so that a segment deleted locally meanwhile is still found in
    /// the remote store.
    pub(super) async fn newest_in_both_tiers(
        &self,
        partition: &HostedPartition,
        deadline: Option<Monotonic>,
    ) -> Result<Option<TimestampedOffset>, LookUpError> {
        let local_from = partition.offsets_to_search_remotely(&self.context).end;
        let local = self.newest(partition, local_from).await?;
        let remote = partition.offsets_to_search_remotely(&self.context);
        if remote.is_empty() {
            return Ok(local);
        }
        let least = local.map_or(TimestampMs(0), |local| local.timestamp);
        let search = self.remote.newest(partition.id(), remote.start, least);
        Ok(self.until(deadline, Box::pin(search)).await?.or(local))
    }

    /// Runs a remote `search` until `deadline`. Callers box `search`, so that its large future does not enlarge that of local lookups.
    async fn until<T>(
        &self,
        deadline: Option<Monotonic>,
        search: impl Future<Output = Result<T, PartitionError>>,
    ) -> Result<T, PartitionError> {
        let deadline = deadline.unwrap_or_else(|| self.deadline_after(None));
        let result =
            executor::timeout(deadline.since(self.context.clock().monotonic()), search).await;
        result.unwrap_or(Err(PartitionError::TimedOut))
    }

    /// Finds the first local record at or after offset `from` that consumers may see and whose timestamp is `timestamp` or later.
    async fn first_at(
        &self,
        partition: &HostedPartition,
        timestamp: TimestampMs,
        from: Offset,
    ) -> Result<FoundByTime, LookUpError> {
        // Limit concurrent lookups: each holds a decompression window and its largest record in memory while it yields to other tasks.
        let _slot = self.slots.acquire(1).await;
        let bounds = self.context.decompression_limits();
        let found = self
            .first_within(bounds, partition, timestamp, from)
            .await?;
        // Retry with the larger decompression limits: a batch may have been skipped only because it exceeded the normal ones.
        if !found.misleading.is_empty()
            && let Some((bounds, _reservation)) =
                self.context.reserve_large_decompression_limits().await
        {
            return self.first_within(bounds, partition, timestamp, from).await;
        }
        Ok(found)
    }

    async fn first_within(
        &self,
        bounds: DecompressionLimits,
        partition: &HostedPartition,
        timestamp: TimestampMs,
        from: Offset,
    ) -> Result<FoundByTime, LookUpError> {
        let (mut from, mut misleading) = (from, Vec::new());
        loop {
            let (view, below) = {
                let replica = partition.replica();
                let (log, end) = (replica.log(), replica.committed_mark());
                from = from.max(log.start());
                let view = log.next_by_time(timestamp, from, end);
                (view.filter(|_| from < end.offset), end.offset)
            };
            // The timestamps of a segment that has lost its end are unknown, so the record may be in the damaged segment before `view`.
            let passed = view.as_ref().map_or(below, |view| view.key.segment);
            let is_passed = |range: &DamagedRange| from < passed && range.offsets.end == passed;
            let damaged = partition.damaged_ranges().into_iter().find(is_passed);
            let Some(view) = view else {
                return unless_after(
                    damaged,
                    FoundByTime {
                        record: None,
                        misleading,
                    },
                );
            };
            let (key, next) = (view.key, view.readable.segment_next.min(below));
            let found = find_by_time(
                vec![view],
                timestamp,
                from,
                below,
                bounds,
                self.context.read_ahead(),
            );
            let found = found
                .await
                .map_err(|error| self.lookup_failed(partition, vec![key], error))?;
            misleading.extend(found.misleading);
            if found.record.is_some() || next >= below {
                return unless_after(
                    damaged,
                    FoundByTime {
                        misleading,
                        ..found
                    },
                );
            }
            from = next;
        }
    }

    /// Finds the local record with the largest timestamp among those that consumers may see. On a tie the first wins. `None` if it is below `from`.
    async fn newest(
        &self,
        partition: &HostedPartition,
        from: Offset,
    ) -> Result<Option<TimestampedOffset>, LookUpError> {
        // The log's max timestamp is the answer, unless its record is deleted or not committed yet.
        let of_log = partition.replica().log().max_timestamp();
        if of_log == TimestampMs::NONE {
            return Ok(None);
        }
        let mut found = self.first_at(partition, of_log, from).await?;
        let mut misleading = Vec::new();
        while found.record.is_none() {
            misleading.append(&mut found.misleading);
            if misleading.len() > MISLEADING_BATCHES_MAX {
                break;
            }
            let slot = self.slots.acquire(1).await;
            let large = self.context.reserve_large_decompression_limits().await;
            let bounds = large
                .as_ref()
                .map_or(self.context.decompression_limits(), |(bounds, _)| *bounds);
            let (segments, start, below) = {
                let replica = partition.replica();
                let (log, end) = (replica.log(), replica.committed_mark());
                let mut segments = log.plan_newest(end, &misleading);
                segments
                    .retain(|segment| segment.key().is_none_or(|key| reaches_past(log, key, from)));
                (segments, from.max(log.start()), end.offset)
            };
            let keys = segments.iter().filter_map(NewestOf::key).collect();
            let newest = newest_timestamp(
                segments,
                start,
                below,
                &misleading,
                bounds,
                self.context.read_ahead(),
            );
            let newest = newest.await;
            drop((large, slot));
            let newest = newest.map_err(|error| self.lookup_failed(partition, keys, error))?;
            if newest == TimestampMs::NONE {
                break;
            }
            found = self.first_at(partition, newest, from).await?;
            found.misleading.retain(|it| !misleading.contains(it));
            if found.misleading.is_empty() {
                // Stop, with or without a record. Without one, the log start offset has passed the newest record meanwhile.
                break;
            }
        }
        Ok(found.record)
    }

    fn lookup_failed(
        &self,
        partition: &HostedPartition,
        keys: Vec<SegmentKey>,
        error: ReadError,
    ) -> LookUpError {
        if let Some(key) = keys
            .iter()
            .copied()
            .find(|key| self.context.files().is_retired(*key))
        {
            return LookUpError::SegmentReplaced(key);
        }
        tracing::error!(topic = %partition.topic(), partition = %partition.id().partition, %error, "timestamp lookup failed");
        let start = partition.replica().log().start();
        let is_named = |key: &&SegmentKey| matches!(&error, ReadError::Corrupt { path, .. } if *path == partition.replica().log().segment_path(key.segment));
        let from = keys
            .iter()
            .find(is_named)
            .or(keys.first())
            .map_or(start, |it| it.segment.max(start));
        if error.shortage().is_none() && partition.report_read_damage(from..from, &self.context) {
            return LookUpError::Refused(PartitionError::NotLeader);
        }
        LookUpError::Refused(PartitionError::Read(Arc::new(error)))
    }
}

/// Refuses a result that directly follows `damaged`.
fn unless_after(
    damaged: Option<DamagedRange>,
    found: FoundByTime,
) -> Result<FoundByTime, LookUpError> {
    match damaged {
        Some(range)
            if found
                .record
                .is_none_or(|record| record.offset == range.offsets.end) =>
        {
            Err(PartitionError::NotLeader.into())
        }
        _ => Ok(found),
    }
}

/// Whether the segment has offsets at or above `offset`. A search skips the earlier segments, because they may be damaged.
fn reaches_past(log: &Log, key: SegmentKey, offset: Offset) -> bool {
    let sealed = log.sealed().find(key.segment);
    sealed.is_none_or(|segment| segment.next_offset() > offset)
}
