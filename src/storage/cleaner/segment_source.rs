//! Reads a sealed segment for the cleaner, batch by batch from start to end, bypassing the read-ahead cache.

use std::path::PathBuf;

use crate::cleaner::error::CleaningError;
use crate::reading::open_files::{OpenFiles, SegmentFile};
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::segment_key::LogId;
use corelog_base::model::limits::{READ_BLOCK_BYTES, RECORD_BATCH_HEADER_BYTES};
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::disk::{OpenMode, read_marking_bad_sectors};

pub struct SegmentSource {
    file: SegmentFile,
    path: PathBuf,
    size: FilePosition,
    /// The lowest possible base offset of the next batch. The actual one may be higher, because compaction leaves gaps.
    next_offset: Offset,
    /// The offset after the segment's last batch.
    end_offset: Offset,
    /// The file position of the first byte in `buffer`.
    position: FilePosition,
    buffer: Vec<u8>,
    /// How many bytes of `buffer` have been returned to the caller.
    taken_bytes: usize,
    read_bytes: u64,
}

impl SegmentSource {
    pub async fn open(
        segment: &SealedSegment,
        log: LogId,
        files: &OpenFiles,
    ) -> Result<Self, CleaningError> {
        let path = segment.path().to_owned();
        let file = files
            .get(segment.key(log), &path, OpenMode::Existing)
            .await?;
        Ok(Self {
            file,
            path,
            size: segment.size(),
            next_offset: segment.base_offset(),
            end_offset: segment.next_offset(),
            position: FilePosition::ZERO,
            buffer: Vec::new(),
            taken_bytes: 0,
            read_bytes: 0,
        })
    }

    /// Returns the next complete batch with a valid CRC, or `None` at the end of the segment. No CRC covers the base offset, so this checks
    /// that it lies after the previous batch and within the segment.
    pub async fn next_batch(
        &mut self,
    ) -> Result<Option<(RecordBatchHeader, &[u8])>, CleaningError> {
        if self.is_at_end() {
            return Ok(None);
        }
        if self.held_bytes() < RECORD_BATCH_HEADER_BYTES {
            self.read_until(RECORD_BATCH_HEADER_BYTES).await?;
        }
        let at = self.position.plus(self.taken_bytes as u64);
        let header = RecordBatchHeader::parse(&self.buffer[self.taken_bytes..])
            .ok()
            .filter(|header| at.plus(header.size_bytes() as u64) <= self.size)
            .filter(|header| header.counts_fit() && header.base_offset >= self.next_offset)
            .filter(|header| header.next_offset() <= self.end_offset)
            .ok_or_else(|| self.corrupt(at))?;
        if self.held_bytes() < header.size_bytes() {
            self.read_until(header.size_bytes()).await?;
        }
        let from = self.taken_bytes;
        self.taken_bytes += header.size_bytes();
        let batch = &self.buffer[from..self.taken_bytes];
        if !header.crc_fits(batch) {
            return Err(self.corrupt(at));
        }
        self.next_offset = header.next_offset();
        Ok(Some((header, batch)))
    }

    /// Whether the batch returned last was the segment's last batch.
    pub fn is_at_end(&self) -> bool {
        self.position.plus(self.taken_bytes as u64) >= self.size
    }

    /// The number of bytes read from disk since the last call.
    pub fn take_read_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.read_bytes)
    }

    fn corrupt(&self, position: FilePosition) -> CleaningError {
        CleaningError::Corrupt {
            path: self.path.clone(),
            position,
        }
    }

    fn held_bytes(&self) -> usize {
        self.buffer.len() - self.taken_bytes
    }

    /// Reads until `needed_bytes` are held, or the segment ends.
    async fn read_until(&mut self, needed_bytes: usize) -> Result<(), CleaningError> {
        self.buffer.drain(..self.taken_bytes);
        self.position = self.position.plus(self.taken_bytes as u64);
        self.taken_bytes = 0;
        while self.buffer.len() < needed_bytes {
            let from = self.position.plus(self.buffer.len() as u64);
            let wanted_bytes = (self.size.0 - from.0).min(READ_BLOCK_BYTES as u64) as usize;
            let bytes = read_marking_bad_sectors(&self.file, from, wanted_bytes).await?;
            if wanted_bytes == 0 || bytes.len() < wanted_bytes {
                return Err(self.corrupt(from));
            }
            self.read_bytes += bytes.len() as u64;
            self.buffer.extend_from_slice(&bytes);
        }
        Ok(())
    }
}
