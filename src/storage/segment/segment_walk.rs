use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use corelog_base::model::limits::{PAGE_BYTES, RECORD_BATCH_HEADER_BYTES, SCAN_BUFFER_BYTES};
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::crc;
use corelog_base::record::header::CRC_COVERS_FROM;

use crate::journal::overlay::{OverlaidFile, SegmentOverlay};
use crate::recovery::crash::{lacks_first_sector, sector_ends};
use crate::recovery::scan::BadBatch;
use corelog_io::file_error::FileError;

/// Reads a segment file batch by batch, for the inspection tools. Unlike a recovery scan, it continues past a bad batch, as long as the
/// batch's length shows where the next batch starts.
#[derive(Debug)]
pub struct SegmentWalk {
    path: PathBuf,
    source: BufReader<OverlaidFile>,
    size_bytes: u64,
    position: FilePosition,
    batch: Vec<u8>,
}

/// What the walk found at a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// A batch with its full length. `crc` is `None` if the stored CRC is correct, and otherwise holds the computed CRC.
    Batch {
        header: RecordBatchHeader,
        crc: Option<u32>,
    },
    /// Zeros up to the end of the file.
    ReservedSpace,
    /// The bytes are not a batch, so no later batch can be located.
    NoBatch(BadBatch),
}

impl SegmentWalk {
    pub fn open(path: &Path, overlay: SegmentOverlay) -> Result<Self, FileError> {
        let file = OverlaidFile::open(path, overlay)?;
        let size_bytes = file.size_bytes();
        Ok(Self {
            path: path.to_owned(),
            source: BufReader::with_capacity(SCAN_BUFFER_BYTES, file),
            size_bytes,
            position: FilePosition::ZERO,
            batch: Vec::new(),
        })
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The bytes of the batch that was found last.
    pub fn batch(&self) -> &[u8] {
        &self.batch
    }

    /// Whether all or part of the batch that was found last is only in the journal (the write-ahead log), and not yet in the segment file.
    pub fn is_in_journal(&self) -> bool {
        let end = self.position.0;
        let file = self.source.get_ref();
        file.needs_journal(end - self.batch.len() as u64..end)
    }

    /// Whether `found`, the last item of the walk, is a batch whose write was interrupted. The broker writes whole pages into preallocated space, so
    /// such a batch has only zeros from the start of its last page on. The walk still finds any data beyond the zeros that follow a batch.
    pub(crate) fn is_interrupted(
        &mut self,
        position: FilePosition,
        found: Found,
    ) -> Result<bool, FileError> {
        let page_end = (position.0 + self.batch.len() as u64).next_multiple_of(PAGE_BYTES as u64);
        let written_bytes = page_end.saturating_sub(position.0 + PAGE_BYTES as u64);
        let (written, last_page) = self.batch.split_at(written_bytes as usize);
        let looks_unwritten =
            || page_end <= self.size_bytes && !is_zero(written) && is_zero(last_page);
        match found {
            Found::Batch { crc: Some(_), .. } if looks_unwritten() => {
                let next = self.source.fill_buf();
                Ok(is_zero(next.map_err(FileError::of("read", &self.path))?))
            }
            Found::NoBatch(BadBatch::Header(_)) if looks_unwritten() => self.is_zero_to_the_end(),
            _ => Ok(false),
        }
    }

    /// Whether a write that a power loss has dropped explains why `found`, the last item of the walk, is not the batch at offset `expected`.
    pub(crate) fn lacks_write(
        &self,
        position: FilePosition,
        found: Found,
        expected: Offset,
    ) -> bool {
        let start = position.0;
        match found {
            Found::Batch { header, crc: None } => {
                header.base_offset != expected && lacks_first_sector(start, &self.batch)
            }
            Found::ReservedSpace => false,
            Found::NoBatch(BadBatch::Torn { .. }) => true,
            Found::Batch { .. } | Found::NoBatch(_) => {
                let in_batch = |position| (position - start) as usize;
                let mut ends = sector_ends(start..start + self.batch.len() as u64);
                self.batch.len() < RECORD_BATCH_HEADER_BYTES
                    || ends.any(|end| is_zero(&self.batch[in_batch(end.start)..in_batch(end.end)]))
            }
        }
    }

    /// Returns the next item and its position. Returns `None` at the end of the file, or after bytes that are not a batch.
    pub fn read_next(&mut self) -> Result<Option<(FilePosition, Found)>, FileError> {
        let position = self.position;
        let left_bytes = self.size_bytes - position.0;
        if left_bytes == 0 {
            return Ok(None);
        }
        self.batch.clear();
        self.read(left_bytes.min(RECORD_BATCH_HEADER_BYTES as u64))?;
        let found = self.judge(left_bytes)?;
        self.position = match &found {
            Found::Batch { header, .. } => position.plus(header.size_bytes() as u64),
            Found::ReservedSpace | Found::NoBatch(_) => FilePosition(self.size_bytes),
        };
        Ok(Some((position, found)))
    }

    fn judge(&mut self, left_bytes: u64) -> Result<Found, FileError> {
        if is_zero(&self.batch) && self.is_zero_to_the_end()? {
            return Ok(Found::ReservedSpace);
        }
        let header = match RecordBatchHeader::parse(&self.batch) {
            Ok(header) => header,
            Err(error) => return Ok(Found::NoBatch(error.into())),
        };
        let size_bytes = header.size_bytes() as u64;
        if size_bytes > left_bytes {
            return Ok(Found::NoBatch(BadBatch::Torn {
                size_bytes,
                have_bytes: left_bytes,
            }));
        }
        self.read(size_bytes - RECORD_BATCH_HEADER_BYTES as u64)?;
        let computed = crc::crc32c(&self.batch[CRC_COVERS_FROM..]);
        Ok(Found::Batch {
            header,
            crc: (computed != header.crc).then_some(computed),
        })
    }

    /// Appends the next `len_bytes` of the file to `batch`. The file must have that many bytes left.
    fn read(&mut self, len_bytes: u64) -> Result<(), FileError> {
        (&mut self.source)
            .take(len_bytes)
            .read_to_end(&mut self.batch)
            .map(|_| ())
            .map_err(FileError::of("read", &self.path))
    }

    fn is_zero_to_the_end(&mut self) -> Result<bool, FileError> {
        let mut block = [0; 4096];
        loop {
            let read = self
                .source
                .read(&mut block)
                .map_err(FileError::of("read", &self.path))?;
            if read == 0 {
                return Ok(true);
            }
            if !is_zero(&block[..read]) {
                return Ok(false);
            }
        }
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}
