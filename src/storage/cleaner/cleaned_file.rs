//! Writes a cleaned segment: writes the batches to `<base offset>.log.cleaned` and builds the indexes from those batches.

use std::path::Path;

use crate::cleaner::error::CleaningError;
use crate::cleaner::swap::cleaned_log_path;
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::index_files::IndexTail;
use crate::reading::open_files::{OpenFiles, SegmentFile};
use crate::segment::segment_key::SegmentKey;
use corelog_base::model::limits::CHUNK_BYTES_MAX;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::chunk::{ChunkPool, OpenChunk};
use corelog_io::disk::OpenMode;

/// The step by which the file of a cleaned segment is preallocated.
const CLEANED_SPACE_STEP_BYTES: u64 = 4 * 1024 * 1024;

/// A cleaned segment that is being written. It becomes part of the log only when it is swapped in.
pub struct CleanedFile {
    file: SegmentFile,
    pool: ChunkPool,
    /// The write buffer being filled. It is written only when full, so every write except the last consists of whole pages.
    open: OpenChunk,
    /// The end of the written bytes, which is where `open` starts.
    written: FilePosition,
    /// The end of the preallocated disk space. It grows in small steps, so that little unused space has to be truncated when the file is finished.
    space: FilePosition,
    indexes: IndexBuilder,
    end: Offset,
    written_bytes: u64,
}

/// A cleaned segment whose file is synced and has its exact length. Its indexes are still only in memory.
pub struct CleanedSegment {
    pub size: FilePosition,
    pub indexes: IndexBuilder,
}

impl CleanedFile {
    pub async fn create(
        key: SegmentKey,
        dir: &Path,
        index_interval_bytes: u64,
        files: &OpenFiles,
        pool: &ChunkPool,
    ) -> Result<Self, CleaningError> {
        let path = cleaned_log_path(dir, key.segment);
        let file = files.get(key, &path, OpenMode::Create).await?;
        file.truncate(0).await?;
        Ok(Self {
            file,
            pool: pool.clone(),
            open: pool.take(CHUNK_BYTES_MAX),
            written: FilePosition::ZERO,
            space: FilePosition::ZERO,
            indexes: IndexBuilder::new(key.segment, index_interval_bytes),
            end: key.segment,
            written_bytes: 0,
        })
    }

    /// Appends a batch.
    pub async fn push(
        &mut self,
        header: &RecordBatchHeader,
        batch: &[u8],
    ) -> Result<(), CleaningError> {
        let position = self.size();
        let last_offset = header.last_offset();
        let span = last_offset.since(self.base_offset());
        if position.0 + batch.len() as u64 > i32::MAX as u64 || span > i64::from(i32::MAX) {
            return Err(CleaningError::TooLarge {
                path: self.file.path().to_owned(),
                last_offset,
            });
        }
        self.indexes
            .on_batch(last_offset, header.newest_record(), position);
        self.end = header.next_offset();
        let mut rest = batch;
        while !rest.is_empty() {
            let (now, behind) = rest.split_at(rest.len().min(self.open.remaining()));
            self.open.append(now);
            rest = behind;
            if self.open.remaining() == 0 {
                self.write_open().await?;
            }
        }
        Ok(())
    }

    /// The number of bytes written to disk since the last call.
    pub fn take_written_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.written_bytes)
    }

    pub fn base_offset(&self) -> Offset {
        self.indexes.base_offset()
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Offset {
        self.end
    }

    fn size(&self) -> FilePosition {
        self.written.plus(self.open.len() as u64)
    }

    /// Completes when the file's contents are synced. The file's name is durable only after a sync of the directory.
    pub async fn finish(mut self) -> Result<CleanedSegment, CleaningError> {
        let size = self.size();
        if !self.open.is_empty() {
            self.write_open().await?;
        }
        self.file.truncate(size.0).await?;
        self.file.fdatasync().await?;
        self.indexes.seal();
        Ok(CleanedSegment {
            size,
            indexes: self.indexes,
        })
    }

    async fn write_open(&mut self) -> Result<(), CleaningError> {
        let full = std::mem::replace(&mut self.open, self.pool.take(CHUNK_BYTES_MAX)).freeze();
        let end = self.written.plus(full.padded_len() as u64);
        if end > self.space {
            let step = self.space.0..self.written.0 + CLEANED_SPACE_STEP_BYTES;
            self.space = FilePosition(step.end);
            self.file.allocate(step).await?;
        }
        self.file.write(&full, self.written).await?;
        self.written = self.written.plus(full.len() as u64);
        self.written_bytes += full.padded_len() as u64;
        Ok(())
    }
}

impl CleanedSegment {
    /// The entries to write to the segment's index files.
    pub fn index_tail(&self) -> IndexTail {
        IndexTail::of(&self.indexes, IndexLengths::default())
    }
}
