//! A payload file in memory, and how far the producers of this process have sent it.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs};

use serde::{Deserialize, Serialize};

use corelog_base::record::crc;

use super::PayloadError;
use super::walk::Walk;
use crate::load::record::STAMP_BYTES;

/// The largest accepted payload file. Each process that generates load holds it in memory.
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// Clones share the bytes and the position, so all producers together send the file once per pass.
#[derive(Clone, Serialize, Deserialize)]
pub struct PayloadFile {
    /// Too large for a message. A worker gets the bytes separately, and calls `set_bytes`.
    #[serde(skip)]
    shared: Arc<Shared>,
    /// The slices that the producers have taken.
    #[serde(skip)]
    taken_count: Arc<AtomicU64>,
    /// The size of the largest record. The file is at least as long.
    message_bytes: usize,
    /// Where this process starts, as a share of one pass.
    start_share: f64,
    /// The largest batch before compression. None for `batch.size`.
    plain_batch_bytes: Option<usize>,
}

#[derive(Default)]
struct Shared {
    bytes: Arc<Vec<u8>>,
    checksum_changes: OnceLock<Box<[u32]>>,
}

impl PayloadFile {
    pub(super) fn read(path: &Path, message_bytes: usize) -> Result<Self, PayloadError> {
        let failed = |source| PayloadError::Read {
            path: path.to_owned(),
            source,
        };
        let metadata = fs::metadata(path).map_err(failed)?;
        if !metadata.is_file() {
            let path = path.to_owned();
            return Err(PayloadError::NotRegular { path });
        }
        if metadata.len() > FILE_BYTES_MAX {
            let (path, got) = (path.to_owned(), metadata.len());
            return Err(PayloadError::TooLarge { path, got });
        }
        let bytes = fs::read(path).map_err(failed)?;
        if bytes.len() < message_bytes {
            return Err(PayloadError::TooSmall {
                path: path.to_owned(),
                got: bytes.len(),
                message_bytes,
            });
        }
        Ok(Self::new(bytes, message_bytes))
    }

    pub fn new(bytes: Vec<u8>, message_bytes: usize) -> Self {
        let mut file = Self {
            shared: Arc::default(),
            taken_count: Arc::default(),
            message_bytes,
            start_share: 0.0,
            plain_batch_bytes: None,
        };
        assert!(file.set_bytes(&Arc::new(bytes)), "a file holds a message");
        file
    }

    /// Returns false, and changes nothing, if `bytes` is shorter than a message.
    #[must_use]
    pub fn set_bytes(&mut self, bytes: &Arc<Vec<u8>>) -> bool {
        let holds_message = bytes.len() >= self.message_bytes;
        if holds_message {
            self.shared = Arc::new(Shared {
                bytes: Arc::clone(bytes),
                ..Shared::default()
            });
        }
        holds_message
    }

    pub fn bytes(&self) -> &[u8] {
        &self.shared.bytes
    }

    pub fn message_bytes(&self) -> usize {
        self.message_bytes
    }

    pub fn start_at(&mut self, share: f64) {
        self.start_share = share;
    }

    /// Begins a new pass, which earlier clones do not share.
    pub fn rewind(&mut self) {
        self.taken_count = Arc::default();
    }

    pub fn limit_batches(&mut self, plain_bytes: usize) {
        self.plain_batch_bytes = Some(plain_bytes);
    }

    pub fn plain_batch_bytes(&self) -> Option<usize> {
        self.plain_batch_bytes
    }

    /// A reader for records that all have the size `message_bytes`.
    pub fn records(&self) -> FileReader {
        self.reader(self.message_bytes)
    }

    /// A reader for records of mixed sizes. Its slices are single bytes.
    pub fn stream(&self) -> FileReader {
        self.reader(1)
    }

    fn reader(&self, slice_bytes: usize) -> FileReader {
        let walk = Walk::new(self.bytes().len(), slice_bytes);
        FileReader {
            shared: Arc::clone(&self.shared),
            taken_count: Arc::clone(&self.taken_count),
            slice_bytes,
            walk,
            start: (self.start_share * walk.slice_count() as f64) as u64,
        }
    }

    /// The bytes of a record that follow its stamp. The last record ends at the end of the file,
    /// so it may overlap the record before it.
    #[inline]
    pub fn filler(&self, record: usize) -> &[u8] {
        let bytes = self.bytes();
        let end = ((record + 1) * self.message_bytes).min(bytes.len());
        &bytes[end - self.message_bytes + STAMP_BYTES..end]
    }

    /// For each record, the CRC of its filler XOR that of the first filler. The first call reads
    /// the whole file, so that no send has to compute a CRC.
    pub fn checksum_changes(&self) -> &[u32] {
        self.shared.checksum_changes.get_or_init(|| {
            let first = crc::crc32c(self.filler(0));
            let records = 0..self.bytes().len().div_ceil(self.message_bytes);
            records
                .map(|record| crc::crc32c(self.filler(record)) ^ first)
                .collect()
        })
    }
}

impl fmt::Debug for PayloadFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PayloadFile({} bytes)", self.bytes().len())
    }
}

/// Hands out the slices of a file, by their numbers.
pub struct FileReader {
    shared: Arc<Shared>,
    taken_count: Arc<AtomicU64>,
    slice_bytes: usize,
    walk: Walk,
    start: u64,
}

impl FileReader {
    /// Takes the next `count` slices. No other producer of this process gets them in this pass.
    pub fn take(&self, count: usize) -> impl Iterator<Item = Range<usize>> + use<> {
        let taken = self.taken_count.fetch_add(count as u64, Relaxed);
        self.walk.ranges(self.start + taken, count)
    }

    pub fn has_finished_a_pass(&self) -> bool {
        self.taken_count.load(Relaxed) >= self.walk.slice_count() as u64
    }

    /// One pass in pieces of about `piece_bytes`, without taking any slice. The last piece
    /// continues into the next pass.
    pub fn pieces(&self, piece_bytes: usize) -> impl Iterator<Item = Vec<u8>> {
        let (bytes, count) = (&self.shared.bytes, piece_bytes.div_ceil(self.slice_bytes));
        let offset = move |slice: usize| (slice * self.slice_bytes).min(bytes.len());
        (0..self.walk.slice_count())
            .step_by(count)
            .map(move |first| {
                let ranges = self.walk.ranges(first as u64, count);
                let parts = ranges.map(|range| &bytes[offset(range.start)..offset(range.end)]);
                Vec::from_iter(parts).concat()
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_split_into_messages_and_the_last_one_ends_with_the_file() {
        let text: Vec<u8> = (0..100).collect();
        let file = PayloadFile::new(text.clone(), 40);
        let records = file.records().take(4).flatten();
        let fillers = Vec::from_iter(records.map(|record| file.filler(record)));
        let expected = [32..40, 72..80, 92..100, 32..40].map(|range| &text[range]);
        assert_eq!(fillers, expected);
    }

    #[test]
    fn a_file_that_is_too_small_too_large_or_no_file_is_refused_with_the_reason() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("payload");
        let refusal = |path: &Path| PayloadFile::read(path, 100).unwrap_err().to_string();
        assert!(refusal(&path).contains("No such file"));
        assert!(refusal(directory.path()).contains("not a regular file"));
        let file = fs::File::create(&path).unwrap();
        file.set_len(99).unwrap();
        assert!(refusal(&path).contains("fewer than a message of 100 bytes"));
        file.set_len(FILE_BYTES_MAX + 1).unwrap();
        assert!(refusal(&path).contains("the limit is 1 GiB"));
    }
}
