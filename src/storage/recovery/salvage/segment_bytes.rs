//! Reads any part of a segment file through a buffer of a fixed size, whatever length a damaged batch declares.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::record::crc;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

/// The most that one call to [`SegmentBytes::at`] returns.
pub const WINDOW_BYTES: usize = 256 * 1024;

pub type HeaderBytes = [u8; RECORD_BATCH_HEADER_BYTES];

pub struct SegmentBytes {
    path: PathBuf,
    /// A missing file reads as an empty one.
    file: Option<File>,
    size_bytes: u64,
    window_start: u64,
    window: Vec<u8>,
}

impl SegmentBytes {
    pub fn open(path: PathBuf) -> Result<Self, FileError> {
        let file = match bad_sectors::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened.map_err(FileError::of("open", &path))?),
        };
        let metadata = file.as_ref().map(File::metadata).transpose();
        let metadata = metadata.map_err(FileError::of("look up", &path))?;
        Ok(Self {
            size_bytes: metadata.map_or(0, |metadata| metadata.size_bytes()),
            path,
            file,
            window_start: 0,
            window: Vec::new(),
        })
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Reads `len_bytes` at `position`. Returns fewer bytes only at the end of the file.
    pub fn at(&mut self, position: u64, len_bytes: usize) -> Result<&[u8], FileError> {
        assert!(len_bytes <= WINDOW_BYTES, "a read fits into the window");
        let left_bytes = self.size_bytes.saturating_sub(position);
        let Some(file) = self.file.as_ref().filter(|_| left_bytes > 0) else {
            return Ok(&[]);
        };
        let len_bytes = left_bytes.min(len_bytes as u64);
        let window_end = self.window_start + self.window.len() as u64;
        if position < self.window_start || position + len_bytes > window_end {
            self.window
                .resize(left_bytes.min(WINDOW_BYTES as u64) as usize, 0);
            file.read_exact_at(&mut self.window, position)
                .map_err(FileError::of("read", &self.path))?;
            self.window_start = position;
        }
        Ok(&self.window[(position - self.window_start) as usize..][..len_bytes as usize])
    }

    /// Reads the bytes of a batch header at `position`. Any part after the end of the file is filled with zeros.
    pub fn header_at(&mut self, position: u64) -> Result<HeaderBytes, FileError> {
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        let bytes = self.at(position, header.len())?;
        header[..bytes.len()].copy_from_slice(bytes);
        Ok(header)
    }

    /// Passes the bytes of `range` to `take`, one buffer at a time. Stops at the end of the file.
    pub fn for_each_part(
        &mut self,
        range: Range<u64>,
        mut take: impl FnMut(&[u8]) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        let end = range.end.min(self.size_bytes);
        (range.start..end)
            .step_by(WINDOW_BYTES)
            .try_for_each(|position| {
                take(self.at(position, (end - position).min(WINDOW_BYTES as u64) as usize)?)
            })
    }

    pub fn crc_of(&mut self, range: Range<u64>) -> Result<u32, FileError> {
        let mut crc = 0;
        self.for_each_part(range, |part| {
            crc = crc::crc32c_append(crc, part);
            Ok(())
        })?;
        Ok(crc)
    }

    pub fn is_zero(&mut self, range: Range<u64>) -> Result<bool, FileError> {
        let bytes = self.at(range.start, (range.end - range.start) as usize)?;
        Ok(bytes.iter().all(|byte| *byte == 0))
    }
}
