//! Finds records in the remote store by their timestamps.

use std::ops::Range;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::remote::objects::RemoteObjects;
use crate::remote::scan::{Scan, Window};
use corelog_base::model::{IsolationLevel, Offset, TimestampMs, TopicPartition};
use corelog_base::record::records::{RecordReader, RecordsError};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader};
use corelog_io::executor;
use corelog_io::semaphore::Semaphore;
use corelog_storage::reading::reader::TimestampedOffset;
use corelog_storage::reading::record_steps::decompress_next;
use corelog_tiering::{Manifest, SegmentEntry};

/// Timestamp lookups have their own download memory, so that they never wait for a consumer. It is the consumers' limit divided by this number.
const BUDGET_PART: usize = 4;

/// The size of a lookup's first download. The segment's index locates a timestamp to within 64 KiB and one batch.
const FIRST_READ_BYTES: usize = 128 * 1024;

type Found = Result<Option<TimestampedOffset>, PartitionError>;

pub struct RemoteLookups {
    context: Rc<ShardContext>,
    objects: Rc<RemoteObjects>,
    budget: Semaphore,
    /// Limits concurrent decompression. It is shared with local lookups, and a permit is held only while a batch is decompressed.
    slots: Semaphore,
}

/// What a pass over a segment's records looks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// The first record with at least the given timestamp.
    First,
    /// The first record with the largest timestamp, if that is at least the given one.
    Newest,
}

impl RemoteLookups {
    pub fn new(context: &Rc<ShardContext>, objects: &Rc<RemoteObjects>, slots: Semaphore) -> Self {
        Self {
            context: context.clone(),
            objects: objects.clone(),
            budget: Semaphore::with_soft_limit(context.cache_loans().download_bytes / BUDGET_PART),
            slots,
        }
    }

    /// The first record in `offsets` whose timestamp is `timestamp` or later.
    pub async fn first_at(
        &self,
        partition: TopicPartition,
        timestamp: TimestampMs,
        offsets: Range<Offset>,
    ) -> Found {
        let pointer = self
            .objects
            .pointer(partition)
            .filter(|pointer| pointer.end >= offsets.end);
        if pointer
            .ok_or(PartitionError::OffsetNotAvailable)?
            .max_timestamp
            < timestamp
        {
            return Ok(None);
        }
        let mut from = offsets.start;
        while from < offsets.end
            && let Some(segment) = self.segment_by_time(partition, timestamp, from).await?
            && segment.span.start < offsets.end
        {
            let found = self
                .search(partition, &segment, (Goal::First, timestamp), from)
                .await?;
            if found.is_some() {
                return Ok(found.filter(|found| found.offset < offsets.end));
            }
            from = segment.span.end;
        }
        Ok(None)
    }

    /// The first record with the largest timestamp from `start` on, if that timestamp is at least `least`.
    pub async fn newest(
        &self,
        partition: TopicPartition,
        start: Offset,
        least: TimestampMs,
    ) -> Found {
        let pointer = self.objects.pointer(partition);
        if pointer
            .ok_or(PartitionError::OffsetNotAvailable)?
            .max_timestamp
            < least
        {
            return Ok(None);
        }
        let Some(first) = self.newest_segment(partition, start).await? else {
            return Ok(None);
        };
        let mut best = self.newest_in(partition, &first, start, least).await?;
        if first.span.max_timestamp < least
            || best.is_some_and(|best| best.timestamp == first.span.max_timestamp)
        {
            return Ok(best);
        }
        // Segment `first` claims the largest timestamp but has no such record: it is deleted, or a batch header is wrong. So search the other
        // segments. Start with the one after `first` that has the largest timestamp, which lets the loop skip most of the rest.
        let mut candidate = self.newest_segment(partition, first.span.end).await?;
        let mut from = start;
        loop {
            if let Some(segment) = candidate.filter(|segment| *segment != first) {
                let least = least_to_beat(best, least, segment.span.start);
                best = self
                    .newest_in(partition, &segment, start, least)
                    .await?
                    .or(best);
            }
            candidate = self
                .segment_by_time(partition, least_to_beat(best, least, from), from)
                .await?;
            match candidate {
                Some(segment) => from = segment.span.end,
                None => return Ok(best),
            }
        }
    }

    async fn newest_in(
        &self,
        partition: TopicPartition,
        segment: &SegmentEntry,
        start: Offset,
        least: TimestampMs,
    ) -> Found {
        let largest = segment.span.max_timestamp;
        if largest < least {
            return Ok(None);
        }
        match self
            .search(partition, segment, (Goal::First, largest), start)
            .await?
        {
            None => {
                self.search(partition, segment, (Goal::Newest, least), start)
                    .await
            }
            found => Ok(found),
        }
    }

    async fn segment_by_time(
        &self,
        partition: TopicPartition,
        timestamp: TimestampMs,
        from: Offset,
    ) -> Result<Option<SegmentEntry>, PartitionError> {
        let search = async |manifest: &Manifest| {
            let load = async |entry| self.objects.page(partition, entry).await;
            manifest.segment_by_time(timestamp, from, load).await
        };
        let found = self.objects.search(partition, search).await;
        found.map_err(|error| self.objects.report(partition, from, error))
    }

    async fn newest_segment(
        &self,
        partition: TopicPartition,
        from: Offset,
    ) -> Result<Option<SegmentEntry>, PartitionError> {
        let search = async |manifest: &Manifest| {
            let load = async |entry| self.objects.page(partition, entry).await;
            manifest.segment_with_max_timestamp(from, load).await
        };
        let found = self.objects.search(partition, search).await;
        found.map_err(|error| self.objects.report(partition, from, error))
    }

    /// Searches one remote segment from offset `start` on, and stops as soon as the record that `goal` asks for is certain.
    async fn search(
        &self,
        partition: TopicPartition,
        segment: &SegmentEntry,
        (goal, mut least): (Goal, TimestampMs),
        start: Offset,
    ) -> Found {
        let (start, end) = (start.max(segment.span.start), segment.span.end);
        let index = self.objects.index(partition, segment).await;
        let index = index.map_err(|error| self.objects.report(partition, start, error))?;
        let from = index.floor_by_time(least).offset.max(start);
        drop(index);
        let mut scan = Scan::new(
            &self.objects,
            &self.budget,
            partition,
            from,
            IsolationLevel::ReadUncommitted,
        );
        let (mut found, mut taken_bytes) = (None, 0);
        while scan.offset() < end {
            let window = Window::new(FIRST_READ_BYTES, taken_bytes, self.budget.limit() / 4);
            let Some(batches) = scan.next(window, end).await? else {
                continue;
            };
            taken_bytes += batches.run.len();
            let bytes = batches.run.to_contiguous();
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                let (batch, after) = rest.split_at(header.size_bytes());
                rest = after;
                if header.max_timestamp >= least
                    && let Some(record) = self.search_batch(batch, (goal, least), start).await
                {
                    if goal == Goal::First {
                        return Ok(Some(record));
                    }
                    (found, least) = (Some(record), later_than(record.timestamp));
                }
                executor::yield_if_needed().await;
            }
        }
        Ok(found)
    }

    /// Searches one batch for the record that `goal` asks for. As in the local log, a batch whose records cannot be decoded is skipped.
    async fn search_batch(
        &self,
        batch: &[u8],
        goal: (Goal, TimestampMs),
        start: Offset,
    ) -> Option<TimestampedOffset> {
        let _slot = self.slots.acquire(1).await;
        if let Ok(found) =
            search_records(batch, goal, start, self.context.decompression_limits()).await
        {
            return found;
        }
        let (bounds, _reservation) = self.context.reserve_large_decompression_limits().await?;
        search_records(batch, goal, start, bounds).await.ok()?
    }
}

async fn search_records(
    batch: &[u8],
    (goal, mut least): (Goal, TimestampMs),
    start: Offset,
    bounds: DecompressionLimits,
) -> Result<Option<TimestampedOffset>, RecordsError> {
    let (mut records, mut found) = (RecordReader::new(batch, bounds)?, None);
    while goal == Goal::Newest || found.is_none() {
        decompress_next(&mut records).await?;
        let Some(record) = records.next_record()? else {
            break;
        };
        let (timestamp, offset) = (record.timestamp, record.offset);
        if timestamp >= least && offset >= start {
            (found, least) = (
                Some(TimestampedOffset { timestamp, offset }),
                later_than(timestamp),
            );
        }
    }
    Ok(found)
}

/// The lowest timestamp with which a record at or after `offset` would replace `best` as the result. On a tie, the earlier record wins.
fn least_to_beat(
    best: Option<TimestampedOffset>,
    least: TimestampMs,
    offset: Offset,
) -> TimestampMs {
    match best {
        Some(best) if offset < best.offset => best.timestamp,
        Some(best) => later_than(best.timestamp),
        None => least,
    }
}

fn later_than(timestamp: TimestampMs) -> TimestampMs {
    TimestampMs(timestamp.0.saturating_add(1))
}
