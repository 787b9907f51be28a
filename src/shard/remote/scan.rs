//! Reads a partition's remote log forward from an offset. A scan downloads ahead of its position, also across segments, and returns only
//! batches whose offsets and CRCs it has checked.

use std::collections::VecDeque;
use std::rc::Rc;

use futures_lite::future::poll_once;

use super::extent::Extent;
use super::objects::RemoteObjects;
use crate::partition_error::PartitionError;
use corelog_base::model::limits::{READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{FilePosition, IsolationLevel, Offset, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_io::semaphore::{Permit, Semaphore};
use corelog_storage::reading::batch_selection::{Selection, Wanted, select, select_in_order};
use corelog_storage::reading::byte_run::ByteRun;
use corelog_storage::reading::offset_order::OffsetOrder;
use corelog_storage::reading::read_ahead::SourceBlocks;
use corelog_storage::reading::read_steps::ReadSteps;
use corelog_storage::reading::reader::intact_end;
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;
use corelog_tiering::{Damage, IndexPoint, SegmentEntry, StoreError};

/// The smallest and the largest size of one download.
const EXTENT_BYTES_MIN: usize = 64 * 1024;
const EXTENT_BYTES_MAX: usize = 8 << 20;

/// The most that one scan prefetches ahead of its position. With 30 ms for each request, that is enough for about 4 GB/s.
const WINDOW_BYTES_MAX: usize = 128 << 20;
const WINDOW_EXTENTS_MAX: usize = 32;

/// The prefetch window is this multiple of the bytes that the reader has consumed, so a reader that seeks wastes little.
const WINDOW_GROWTH: usize = 4;

/// How many bytes a scan may hold ahead of its position.
#[derive(Clone, Copy, Debug)]
pub struct Window(usize);

impl Window {
    /// The window for a reader that asks for `asked_bytes` at once, has consumed `taken_bytes`, and may use `share_bytes` of the download memory.
    pub fn new(asked_bytes: usize, taken_bytes: usize, share_bytes: usize) -> Self {
        let wanted_bytes = asked_bytes
            .min(READ_BLOCK_BYTES)
            .max(taken_bytes.saturating_mul(WINDOW_GROWTH));
        Self(
            wanted_bytes
                .min(share_bytes)
                .clamp(EXTENT_BYTES_MIN, WINDOW_BYTES_MAX),
        )
    }

    pub fn bytes(self) -> usize {
        self.0
    }

    /// The size of one download. It is a power of two, because the cache accounts for its blocks in powers of two.
    fn extent_bytes(self) -> usize {
        let size_bytes = (self.0 / 4).clamp(self.0.min(READ_BLOCK_BYTES), EXTENT_BYTES_MAX);
        1 << size_bytes.ilog2()
    }
}

/// Whole, checked batches. They count against the download memory limit until this is dropped.
pub struct Batches {
    pub run: ByteRun,
    /// The start offset of their segment.
    pub segment: Offset,
    /// For a `read_committed` scan: the aborted transactions that overlap `run`.
    pub aborted: Vec<AbortedTransaction>,
    _extents: Vec<Rc<Extent>>,
}

impl Batches {
    pub fn first_batch_bytes(&self) -> usize {
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        self.run.cursor().copy_at(self.run.start(), &mut header);
        RecordBatchHeader::from_array(&header).map_or(0, |header| header.size_bytes())
    }
}

pub struct Scan {
    objects: Rc<RemoteObjects>,
    budget: Semaphore,
    partition: TopicPartition,
    isolation: IsolationLevel,
    /// The next offset to read. All batches below it have been returned.
    offset: Offset,
    /// The segment of `offset`, and those that are being prefetched. Only the last one may have bytes left to download.
    open: VecDeque<OpenSegment>,
    /// The next remote segments, copied from the manifest (the partition's segment list), so that a new manifest does not interrupt prefetching.
    listed: Vec<SegmentEntry>,
    /// Download memory left over from the scan's last reservation. Without it, the scan would queue for `budget` again at each small segment.
    spare: Option<Permit>,
}

struct OpenSegment {
    entry: SegmentEntry,
    /// The position of the next batch in the segment's data object.
    position: FilePosition,
    order: OffsetOrder,
    /// The downloaded or downloading byte ranges. They cover the bytes from `position` on without a gap.
    extents: VecDeque<Rc<Extent>>,
    /// False once the segment's index has shown that no aborted transaction overlaps the rest of the segment, or without `read_committed`.
    may_have_aborted: bool,
}

impl Scan {
    pub fn new(
        objects: &Rc<RemoteObjects>,
        budget: &Semaphore,
        partition: TopicPartition,
        offset: Offset,
        isolation: IsolationLevel,
    ) -> Self {
        Self {
            objects: objects.clone(),
            budget: budget.clone(),
            partition,
            isolation,
            offset,
            open: VecDeque::new(),
            listed: Vec::new(),
            spare: None,
        }
    }

    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Returns the next batches, about `READ_BLOCK_BYTES` of them. `None`: the scan has only passed offsets without batches. Segments from `until`
    /// on are not prefetched. After an error the scan holds no memory, and the next call tries again.
    pub async fn next(
        &mut self,
        window: Window,
        until: Offset,
    ) -> Result<Option<Batches>, PartitionError> {
        let result = match self.open_current().await {
            Ok(true) => self.read(window, until).await,
            Ok(false) => {
                self.spare = None;
                return Err(PartitionError::OffsetNotAvailable);
            }
            Err(error) => Err(error),
        };
        if result.is_err() || self.offset >= until {
            self.spare = None;
        }
        result.map_err(|error| {
            self.open.clear();
            self.listed.clear();
            self.objects.report(self.partition, self.offset, error)
        })
    }

    /// Opens the segment that contains `self.offset`, unless it is open. Returns false if the remote store lacks that offset.
    async fn open_current(&mut self) -> Result<bool, StoreError> {
        if !self.open.is_empty() {
            return Ok(true);
        }
        let Some(entry) = self.segment_at(self.offset).await? else {
            return Ok(false);
        };
        let point = if self.offset == entry.span.start {
            first_point(&entry)
        } else {
            self.objects
                .index(self.partition, &entry)
                .await?
                .floor(self.offset)
        };
        self.open_at(entry, point).await;
        Ok(true)
    }

    async fn open_at(&mut self, entry: SegmentEntry, point: IndexPoint) {
        let may_have_aborted = self.isolation == IsolationLevel::ReadCommitted;
        if may_have_aborted {
            // Only start loading the index, which lists the aborted transactions. The load continues in parallel with the data download.
            poll_once(self.objects.index(self.partition, &entry)).await;
        }
        self.open.push_back(OpenSegment {
            entry,
            position: point.position,
            order: OffsetOrder::new(point.offset, point.offset..entry.span.end),
            extents: VecDeque::new(),
            may_have_aborted,
        });
    }

    async fn segment_at(&mut self, offset: Offset) -> Result<Option<SegmentEntry>, StoreError> {
        let has_offset =
            |entry: &&SegmentEntry| (entry.span.start..entry.span.end).contains(&offset);
        if !self.listed.iter().any(|entry| has_offset(&entry)) {
            self.listed = self.objects.segments_from(self.partition, offset).await?;
        }
        Ok(self.listed.iter().find(has_offset).copied())
    }

    async fn read(&mut self, window: Window, until: Offset) -> Result<Option<Batches>, StoreError> {
        let mut needed_end = self.open[0].position.plus(RECORD_BATCH_HEADER_BYTES as u64);
        while self.open[0].position < self.open[0].size() {
            needed_end = needed_end.min(self.open[0].size());
            self.download_up_to(needed_end, window).await?;
            self.prefetch(window, until).await;
            let Some((run, extents)) = self.open[0].downloaded(needed_end).await? else {
                // A shared download that another reader started has failed. Retry with a download of our own, which reports its error to this scan.
                self.release_extents();
                continue;
            };
            let (wanted, current) = (wanted(self.offset, READ_BLOCK_BYTES), &mut self.open[0]);
            let steps = &mut ReadSteps::unbounded();
            match select_in_order(
                &run,
                wanted,
                current.size(),
                steps,
                Some(&mut current.order),
            ) {
                Selection::Batches {
                    start, end, next, ..
                } => {
                    return self
                        .check(run.into_range(start, end), next, extents)
                        .await
                        .map(Some);
                }
                Selection::Needs { start, end } => {
                    current.advance(start);
                    self.check_length(end).await?;
                    needed_end = end;
                }
                Selection::Nothing => break,
                Selection::Corrupt { position } => return Err(self.damaged(position)),
                Selection::Paused { .. } => unreachable!("the steps are unbounded"),
            }
        }
        self.pass_segment();
        Ok(None)
    }

    /// Returns the batches of `run` up to the first with a wrong CRC, and moves the scan past them.
    async fn check(
        &mut self,
        mut run: ByteRun,
        mut next: Offset,
        extents: Vec<Rc<Extent>>,
    ) -> Result<Batches, StoreError> {
        let blocks: SourceBlocks = extents.iter().map(|extent| extent.block.clone()).collect();
        let start = run.start();
        let end = intact_end(&run, &blocks, start, run.end()).await;
        if end < run.end() {
            run = run.into_range(start, end);
            match select(
                &run,
                wanted(self.offset, usize::MAX),
                end,
                &mut ReadSteps::unbounded(),
            ) {
                Selection::Batches {
                    next: intact_next, ..
                } => next = intact_next,
                _ => return Err(self.damaged(start)),
            }
        }
        self.objects
            .context()
            .read_ahead()
            .on_intact(&blocks, &(start..end), end);
        let current = &mut self.open[0];
        let (span, mut aborted) = (current.entry.span, Vec::new());
        if current.may_have_aborted {
            let index = self.objects.index(self.partition, &current.entry).await?;
            aborted = index.aborted(self.offset..next);
            current.may_have_aborted =
                !aborted.is_empty() || !index.aborted(next..span.end).is_empty();
        }
        current.advance(end);
        current.order = OffsetOrder::new(next, next..span.end);
        self.offset = next;
        if end == current.size() {
            self.pass_segment();
        }
        Ok(Batches {
            run,
            segment: span.start,
            aborted,
            _extents: extents,
        })
    }

    /// Checks a batch's length against the segment's index, so that a damaged length cannot cause a huge download.
    async fn check_length(&self, needed_end: FilePosition) -> Result<(), StoreError> {
        let current = &self.open[0];
        if needed_end <= current.position.plus(EXTENT_BYTES_MAX as u64) {
            return Ok(());
        }
        let index = self.objects.index(self.partition, &current.entry).await?;
        // Allow one more batch header: after a gap from compaction, checking the offset order also needs the next batch's header.
        let end_max = index
            .ceiling(self.offset)
            .position
            .plus(RECORD_BATCH_HEADER_BYTES as u64);
        if needed_end > end_max {
            return Err(self.damaged(current.position));
        }
        Ok(())
    }

    /// Builds the error for a damaged batch. Also drops the segment's blocks from the cache, so that the next attempt sees a restored object.
    fn damaged(&self, position: FilePosition) -> StoreError {
        let (current, context) = (&self.open[0], self.objects.context());
        for extent in &current.extents {
            context.cache().forget_block(&extent.block);
        }
        match self.objects.store_for(self.partition, current.entry.data()) {
            Ok((store, location)) => StoreError {
                operation: "read",
                object: store.url_of(&location.key(current.entry.data())),
                failure: Damage::Batch { position }.into(),
            },
            Err(error) => error,
        }
    }

    /// Moves the scan to the end offset of the current segment. Compaction may have left the segment's last offsets without a batch.
    fn pass_segment(&mut self) {
        let passed = self.open.pop_front().expect("a segment is open");
        self.offset = passed.entry.span.end;
    }

    fn release_extents(&mut self) {
        self.open.truncate(1);
        self.open[0].extents.clear();
    }

    /// Starts the downloads that the next batch needs. Before it waits for download memory (`budget`), a scan drops the part of that batch that
    /// it has already downloaded. Otherwise several waiting scans could deadlock.
    async fn download_up_to(
        &mut self,
        needed_end: FilePosition,
        window: Window,
    ) -> Result<(), StoreError> {
        let missing_bytes = |current: &OpenSegment| {
            let size_bytes = needed_end.0.saturating_sub(current.covered_end().0) as usize;
            let size_bytes = size_bytes.next_power_of_two().max(window.extent_bytes());
            size_bytes.min(current.uncovered_bytes())
        };
        if self.open[0].covered_end() >= needed_end {
            return Ok(());
        }
        let size_bytes = missing_bytes(&self.open[0]);
        let spare = self.spare.as_mut();
        let permit = spare.and_then(|spare| spare.split_off(size_bytes));
        let _permit = match permit.or_else(|| self.budget.try_acquire(size_bytes)) {
            Some(permit) => permit,
            None => {
                self.spare = None;
                self.release_extents();
                let size_bytes = missing_bytes(&self.open[0]);
                let mut whole = self.budget.acquire(size_bytes.max(EXTENT_BYTES_MIN)).await;
                let permit = whole.split_off(size_bytes);
                self.spare = Some(whole);
                permit.expect("the permit is large enough")
            }
        };
        while self.open[0].covered_end() < needed_end {
            self.extend(0, missing_bytes(&self.open[0]).min(EXTENT_BYTES_MAX))?;
        }
        Ok(())
    }

    /// Starts downloads to fill the prefetch window, as far as `budget` allows. It never waits, and leaves errors to the read that needs the bytes.
    async fn prefetch(&mut self, window: Window, until: Offset) {
        while let room_bytes @ 1.. = self.room_in(window) {
            let last_index = self.open.len() - 1;
            let last = &self.open[last_index];
            if last.uncovered_bytes() > 0 {
                let size_bytes = window.extent_bytes().min(last.uncovered_bytes());
                if size_bytes > room_bytes {
                    return;
                }
                let permit = self.budget.try_acquire(size_bytes);
                if permit.is_none() || self.extend(last_index, size_bytes).is_err() {
                    return;
                }
                continue;
            }
            let next = last.entry.span.end;
            if next >= until {
                return;
            }
            let Some(Ok(Some(entry))) = poll_once(self.segment_at(next)).await else {
                return;
            };
            self.open_at(entry, first_point(&entry)).await;
        }
    }

    fn room_in(&self, window: Window) -> usize {
        let ahead_bytes: u64 = self
            .open
            .iter()
            .map(|segment| segment.covered_end().0 - segment.position.0)
            .sum();
        let extent_count: usize = self
            .open
            .iter()
            .map(|segment| segment.extents.len().max(1))
            .sum();
        if extent_count >= WINDOW_EXTENTS_MAX {
            return 0;
        }
        window.bytes().saturating_sub(ahead_bytes as usize)
    }

    fn extend(&mut self, index: usize, size_bytes: usize) -> Result<(), StoreError> {
        let segment = &mut self.open[index];
        let start = segment.covered_end();
        let wanted = start..start.plus(size_bytes as u64);
        let extent = Extent::containing(
            &self.objects,
            &self.budget,
            (self.partition, &segment.entry),
            wanted,
        )?;
        segment.extents.push_back(extent);
        Ok(())
    }
}

impl OpenSegment {
    fn size(&self) -> FilePosition {
        FilePosition(self.entry.span.size_bytes)
    }

    fn covered_end(&self) -> FilePosition {
        self.extents
            .back()
            .map_or(self.position, |extent| extent.end())
    }

    fn uncovered_bytes(&self) -> usize {
        (self.size().0 - self.covered_end().0) as usize
    }

    fn advance(&mut self, position: FilePosition) {
        self.position = position;
        self.extents.retain(|extent| extent.end() > position);
    }

    /// Waits until the bytes from `position` to `needed_end` are downloaded. Returns them together with the rest of their last extent. `None`: a
    /// download that another reader had started has failed.
    async fn downloaded(
        &self,
        needed_end: FilePosition,
    ) -> Result<Option<(ByteRun, Vec<Rc<Extent>>)>, StoreError> {
        let (mut run, mut extents) = (ByteRun::starting_at(self.position), Vec::new());
        for extent in &self.extents {
            if run.end() >= needed_end {
                break;
            }
            let Some(bytes) = extent.block.bytes(&(run.end()..extent.end())).await else {
                return extent.failure.get().cloned().map_or(Ok(None), Err);
            };
            run.push_part(bytes, extent.block.len_bytes());
            extents.push(extent.clone());
        }
        Ok(Some((run, extents)))
    }
}

fn first_point(entry: &SegmentEntry) -> IndexPoint {
    IndexPoint {
        offset: entry.span.start,
        position: FilePosition::ZERO,
    }
}

fn wanted(offset: Offset, max_bytes: usize) -> Wanted {
    Wanted {
        offset,
        max_bytes,
        first_whole: true,
        below: Offset(i64::MAX),
    }
}
