//! A read buffer that slides over a journal ring file, so that a scan never holds the whole file in memory.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use corelog_base::model::limits::CHUNK_BYTES_MAX;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

const WINDOW_BYTES: u64 = 8 * CHUNK_BYTES_MAX as u64;

pub struct Window {
    path: PathBuf,
    file: File,
    pub size_bytes: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl Window {
    pub fn open(path: &Path) -> Result<Option<Self>, FileError> {
        let file = match bad_sectors::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(FileError::of("open", path))?,
        };
        let metadata = file.metadata().map_err(FileError::of("look up", path))?;
        Ok(Some(Self {
            path: path.to_owned(),
            file,
            size_bytes: metadata.size_bytes(),
            start: 0,
            bytes: Vec::new(),
        }))
    }

    /// The bytes from `position` on: at least the maximum size of a journal block, or all up to the end of the file.
    pub fn at(&mut self, position: u64) -> Result<&[u8], FileError> {
        if position >= self.size_bytes {
            return Ok(&[]);
        }
        let needed_end = self.size_bytes.min(position + CHUNK_BYTES_MAX as u64);
        if position < self.start || needed_end > self.start + self.bytes.len() as u64 {
            let len_bytes = WINDOW_BYTES.min(self.size_bytes - position);
            if self.bytes.len() != len_bytes as usize {
                self.bytes = vec![0; len_bytes as usize];
            }
            self.file
                .read_exact_at(&mut self.bytes, position)
                .map_err(FileError::of("read", &self.path))?;
            self.start = position;
        }
        Ok(&self.bytes[(position - self.start) as usize..])
    }

    /// The bytes in the range `positions`, limited to the maximum size of a journal block.
    pub fn up_to_a_block(&mut self, positions: Range<u64>) -> Result<&[u8], FileError> {
        let len_bytes = (positions.end - positions.start).min(CHUNK_BYTES_MAX as u64) as usize;
        let bytes = self.at(positions.start)?;
        Ok(&bytes[..len_bytes.min(bytes.len())])
    }

    pub fn drop_cached_pages(&self) {
        self.file.drop_cached_pages();
    }
}
