//! Reads a segment's batches from its file and checks them. It bypasses the cache, which may hold intact copies of damaged bytes.
//!
//! Bytes that cannot be read count as zeros, so a bad sector, a short file and a missing file all look like a damaged batch. The only errors
//! are shortages, after which the same call may succeed.

use std::ops::Range;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::limits::{PAGE_BYTES, READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::header::{CrcCheck, RecordBatchHeader};
use corelog_io::disk::{DiskError, OpenMode};
use corelog_storage::log::SegmentKey;
use corelog_storage::reading::open_files::SegmentFile;

/// No checksum covers a batch's length, so a larger batch is checked block by block before it is held in memory.
const UNCHECKED_BYTES_MAX: usize = 4 * READ_BLOCK_BYTES;

/// After a failed read, its pages are read one by one, until this many have failed. A bad sector can take seconds to fail.
const FAILED_PAGES_MAX: usize = 8;

pub(super) struct StoredBatches<'a> {
    partition: &'a HostedPartition,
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
    let (start, mut done_bytes, mut failed_count) = (buffer.len(), 0, 0);
    while let Some(file) =
        file.filter(|_| done_bytes < size_bytes && failed_count <= FAILED_PAGES_MAX)
    {
        let position = from.plus(done_bytes as u64);
        let step_bytes = match failed_count {
            0 => size_bytes,
            _ => (size_bytes - done_bytes).min(PAGE_BYTES - position.0 as usize % PAGE_BYTES),
        };
        match file.read(position, step_bytes).await {
            Ok(bytes) => buffer.extend_from_slice(&bytes),
            Err(error) if error.shortage().is_some() => return Err(error),
            Err(_) if failed_count == 0 => {
                failed_count = 1;
                continue;
            }
            Err(error) => {
                failed_count += 1;
                tracing::warn!(%error, "cannot read a page of a segment");
            }
        }
        done_bytes += step_bytes;
        buffer.resize(start + done_bytes, 0);
    }
    buffer.resize(start + size_bytes, 0);
    Ok(())
}
