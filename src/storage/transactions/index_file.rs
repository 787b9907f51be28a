//! The `.txnindex` files, in Kafka's format. A segment has one if it holds abort markers. Each entry is big-endian:
//!
//! ```text
//! | version i16 = 0 | producer id i64 | first offset i64 | marker offset i64 | last stable offset after the marker i64 |
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::directory::partition_files::PartitionFiles;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use crate::transactions::aborted_transaction::AbortedTransaction;
use corelog_base::model::{Offset, ProducerId};
use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;

pub const ENTRY_BYTES: usize = 34;

/// An upper bound on the size of a `.txnindex` file: an entry is smaller than its marker, and a segment has less than 2 GiB.
const FILE_BYTES_MAX: u64 = i32::MAX as u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionIndexDamage {
    #[error("its size of {size_bytes} bytes is not a multiple of {ENTRY_BYTES}")]
    Length { size_bytes: usize },
    #[error("entry {index} has an unknown version or offsets that are out of order")]
    Entry { index: usize },
    #[error("the .txnindex files do not have the entries that the producer snapshot counts")]
    Mismatch,
}

/// Identifies the content of one `.txnindex` file. Entries are only appended or removed, so equal summaries mean equal entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSummary {
    pub(super) count: usize,
    pub(super) last_marker: Offset,
}

impl FileSummary {
    /// A file that must be rewritten or removed.
    pub(super) const OUTDATED: Self = Self {
        count: 0,
        last_marker: Offset::UNKNOWN,
    };
}

/// The `.txnindex` files on disk, by the base offset in their names.
pub type SavedFiles = BTreeMap<Offset, FileSummary>;

/// The changes that a checkpoint makes to the index files.
#[derive(Debug, Default)]
pub struct IndexChanges {
    pub(super) written: Vec<(Offset, Vec<u8>)>,
    pub(super) removed: Vec<Offset>,
    pub(super) result: SavedFiles,
}

impl IndexChanges {
    pub fn is_empty(&self) -> bool {
        self.written.is_empty() && self.removed.is_empty()
    }

    /// The `.txnindex` files that exist after these changes.
    pub fn result(&self) -> SavedFiles {
        self.result.clone()
    }

    /// Writes and syncs the changed `.txnindex` files. Call this before writing the producer snapshot, which holds their entry count and checksum.
    /// Does blocking I/O.
    pub fn write(&self, dir: &Path) -> Result<(), FileError> {
        let mut written = self.written.iter();
        written.try_for_each(|(base, bytes)| atomic_file::replace(&path_of(dir, *base), bytes))
    }

    /// Removes the obsolete `.txnindex` files. Call this only after writing the new checkpoint, because a recovery from the previous checkpoint
    /// may need their entries. Does blocking I/O.
    pub fn remove_unwanted(&self, dir: &Path) -> Result<(), FileError> {
        let mut removed = self.removed.iter();
        removed.try_for_each(|base_offset| atomic_file::remove(&path_of(dir, *base_offset)))
    }
}

pub fn encode(entry: &AbortedTransaction) -> [u8; ENTRY_BYTES] {
    let mut bytes = [0; ENTRY_BYTES];
    bytes[2..10].copy_from_slice(&entry.producer_id.0.to_be_bytes());
    bytes[10..18].copy_from_slice(&entry.first_offset.0.to_be_bytes());
    bytes[18..26].copy_from_slice(&entry.marker_offset.0.to_be_bytes());
    bytes[26..].copy_from_slice(&entry.stable_offset.0.to_be_bytes());
    bytes
}

pub fn decode(file: &[u8]) -> Result<Vec<AbortedTransaction>, TransactionIndexDamage> {
    let (rows, rest) = file.as_chunks::<ENTRY_BYTES>();
    if !rest.is_empty() {
        let size_bytes = file.len();
        return Err(TransactionIndexDamage::Length { size_bytes });
    }
    let mut entries: Vec<AbortedTransaction> = Vec::with_capacity(rows.len());
    for (index, row) in rows.iter().enumerate() {
        let field = |at: usize| i64::from_be_bytes(*row[at..].first_chunk().expect("in the row"));
        let entry = AbortedTransaction {
            producer_id: ProducerId(field(2)),
            first_offset: Offset(field(10)),
            marker_offset: Offset(field(18)),
            stable_offset: Offset(field(26)),
        };
        let follows = entries.last().map(|last| last.marker_offset) < Some(entry.marker_offset);
        if row[..2] != [0, 0] || !follows || entry.first_offset > entry.marker_offset {
            return Err(TransactionIndexDamage::Entry { index });
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// Reads the entries of a `.txnindex` file. A missing file has no entries. Does blocking I/O.
pub fn read(
    path: &Path,
) -> Result<Result<Vec<AbortedTransaction>, TransactionIndexDamage>, FileError> {
    let file = bad_sectors::read(path, FILE_BYTES_MAX)?;
    Ok(decode(&file.unwrap_or_default()))
}

/// The base offsets that have an index file. Compaction or retention may have removed their segments.
pub fn listed(files: &PartitionFiles) -> impl Iterator<Item = Offset> {
    let names = files.others.iter();
    let indexes = names.filter(|name| name.kind == SegmentFileKind::TransactionIndex);
    indexes.map(|name| name.base_offset)
}

pub(super) fn path_of(dir: &Path, base_offset: Offset) -> PathBuf {
    dir.join(SegmentFileName::new(base_offset, SegmentFileKind::TransactionIndex).to_string())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_file_is_refused_or_encodes_to_the_same_bytes(
            file in prop::collection::vec(0..2_u8, 0..=3 * ENTRY_BYTES),
            is_whole: bool,
        ) {
            let skipped_bytes = if is_whole { file.len() % ENTRY_BYTES } else { 0 };
            let file = &file[skipped_bytes..];
            if let Ok(entries) = decode(file) {
                prop_assert_eq!(entries.iter().flat_map(encode).collect::<Vec<_>>(), file);
            }
        }
    }
}
