//! Reads a segment's batches from its file and checks them. It bypasses the cache, which may hold intact copies of damaged bytes.
//!
//! A bad sector, a failed read, a short file and a missing file all look like a damaged batch. The
//! only errors are shortages, after which the same call may succeed.

use std::ops::Range;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::replication::backlog;
use corelog_base::model::limits::{READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::header::{CrcCheck, RecordBatchHeader};
use corelog_io::disk::{DiskError, OpenMode, read_marking_bad_sectors};
use corelog_storage::reading::open_files::SegmentFile;
use corelog_storage::segment::segment_key::SegmentKey;

/// No checksum covers a batch's length, so a larger batch is checked block by block before it is held in memory.
const UNCHECKED_BYTES_MAX: usize = 4 * READ_BLOCK_BYTES;

pub(super) struct StoredBatches<'a> {
    partition: &'a HostedPartition,
    segment: Offset,
    file: Option<SegmentFile>,
    unread: Range<FilePosition>,
    /// From `taken_bytes` on, the first bytes of `unread`.
    buffer: Vec<u8>,
    taken_bytes: usize,
}

impl<'a> StoredBatches<'a> {
    pub async fn open(
        context: &ShardContext,
        partition: &'a HostedPartition,
        key: SegmentKey,
        unread: Range<FilePosition>,
    ) -> Result<Self, DiskError> {
        let path = partition.replica().log().segment_path(key.segment);
        let file = match context.files().get(key, &path, OpenMode::Existing).await {
            Err(error) if error.shortage().is_some() => return Err(error),
            opened => opened.ok(),
        };
        Ok(Self {
            partition,
            segment: key.segment,
            file,
            unread,
            buffer: Vec::new(),
            taken_bytes: 0,
        })
    }

    pub fn position(&self) -> FilePosition {
        self.unread.start
    }

    pub fn is_at_end(&self) -> bool {
        self.unread.is_empty()
    }

    /// Whether the next batch needs another block from the disk.
    pub fn is_drained(&self) -> bool {
        self.taken_bytes == self.buffer.len()
    }

    pub fn skip(&mut self, size_bytes: usize) {
        self.unread.start = self
            .unread
            .start
            .plus(size_bytes as u64)
            .min(self.unread.end);
        self.taken_bytes = (self.taken_bytes + size_bytes).min(self.buffer.len());
    }

    /// Makes the next read a whole block, unless `size_bytes` are in the buffer.
    pub fn refill_unless_held(&mut self, size_bytes: usize) {
        if self.buffer.len() - self.taken_bytes < size_bytes {
            self.taken_bytes = self.buffer.len();
        }
    }

    /// The header of the next batch, if that batch is intact, lies within `offsets`, and has the leader epoch that the log has there.
    pub async fn intact_within(
        &mut self,
        offsets: Range<Offset>,
    ) -> Result<Option<RecordBatchHeader>, DiskError> {
        let header = RecordBatchHeader::parse(self.peek(RECORD_BATCH_HEADER_BYTES).await?).ok();
        let fitting = header.filter(|header| {
            offsets.contains(&header.base_offset)
                && header.counts_fit()
                && header.next_offset() <= offsets.end
                && self.position().plus(header.size_bytes() as u64) <= self.unread.end
                && has_own_epoch(self.partition, header)
        });
        let Some(header) = fitting else {
            return Ok(None);
        };
        let size_bytes = header.size_bytes();
        if size_bytes > UNCHECKED_BYTES_MAX {
            let mut check = CrcCheck::default();
            for from in (0..size_bytes).step_by(READ_BLOCK_BYTES) {
                let mut block = Vec::new();
                read_into(
                    &mut block,
                    self.file.as_ref(),
                    self.position().plus(from as u64),
                    size_bytes - from,
                )
                .await?;
                check.add(&block);
            }
            if !check.fits(&header) {
                return Ok(None);
            }
        }
        Ok(header
            .crc_fits(self.peek(size_bytes).await?)
            .then_some(header))
    }

    /// Passes the batch that continues the log at `next`, and advances `next`. Returns false if that
    /// batch is damaged or missing, and `None` if it cannot be checked now.
    pub async fn pass_intact(&mut self, next: &mut Offset) -> Option<bool> {
        // A truncation may move the batch boundaries, so only the segment bounds a batch.
        let end = self.partition.segment_around(self.segment).end;
        let Some(header) = self.intact_within(*next..end).await.ok()? else {
            return Some(false);
        };
        if header.base_offset > *next
            && !backlog::was_compacted(self.partition, *next).await.ok()?
        {
            return Some(false);
        }
        self.skip(header.size_bytes());
        *next = header.next_offset();
        Some(true)
    }

    /// The next `size_bytes`, or fewer at the end of the segment.
    pub async fn peek(&mut self, size_bytes: usize) -> Result<&[u8], DiskError> {
        let left_bytes = self.unread.end.0.saturating_sub(self.unread.start.0) as usize;
        let size_bytes = size_bytes.min(left_bytes);
        while self.buffer.len() - self.taken_bytes < size_bytes {
            self.buffer.drain(..std::mem::take(&mut self.taken_bytes));
            // Read only the rest of a batch that has begun, so that the buffer drains at its end.
            let wanted_bytes = match self.buffer.len() {
                0 => left_bytes,
                held_bytes => size_bytes - held_bytes,
            };
            let from = self.position().plus(self.buffer.len() as u64);
            read_into(&mut self.buffer, self.file.as_ref(), from, wanted_bytes).await?;
        }
        Ok(&self.buffer[self.taken_bytes..][..size_bytes])
    }
}

/// The segment that holds `offset`, and how many of its bytes are in its file.
pub(super) fn stored_extent(
    partition: &HostedPartition,
    offset: Offset,
) -> (SegmentKey, FilePosition) {
    let replica = partition.replica();
    let (log, written) = (replica.log(), replica.log().marks().in_segment());
    let (key, size) = match log.sealed().find(offset) {
        Some(sealed) => (sealed.key(log.id()), sealed.size()),
        None => (log.active_key(), log.active().size()),
    };
    let is_growing = key.segment == written.segment && key.generation == 0;
    (key, if is_growing { written.position } else { size })
}

/// No checksum covers a batch's leader epoch.
pub(super) fn has_own_epoch(partition: &HostedPartition, header: &RecordBatchHeader) -> bool {
    let epoch = partition
        .replica()
        .log()
        .epochs()
        .epoch_of(header.base_offset);
    epoch.is_none_or(|epoch| epoch == header.leader_epoch)
}

/// Appends `wanted_bytes` to `buffer`, or one block if that is less.
async fn read_into(
    buffer: &mut Vec<u8>,
    file: Option<&SegmentFile>,
    from: FilePosition,
    wanted_bytes: usize,
) -> Result<(), DiskError> {
    let size_bytes = wanted_bytes.min(READ_BLOCK_BYTES);
    let start = buffer.len();
    if let Some(file) = file {
        match read_marking_bad_sectors(file, from, size_bytes).await {
            Ok(bytes) => buffer.extend_from_slice(&bytes),
            Err(error) if error.shortage().is_some() => return Err(error),
            Err(error) => tracing::warn!(%error, "cannot read a segment"),
        }
    }
    buffer.resize(start + size_bytes, 0);
    Ok(())
}
