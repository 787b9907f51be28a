//! The aborted transactions of one log, in the order of their markers.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::Path;

use crate::directory::partition_files::PartitionFiles;
use crate::transactions::aborted_transaction::AbortedTransaction;
use crate::transactions::index_file::{
    self, FileSummary, IndexChanges, SavedFiles, TransactionIndexDamage, listed, path_of, read,
};
use corelog_base::model::Offset;
use corelog_io::checksum_frame::checksum;
use corelog_io::file_error::FileError;

/// A digest of the aborted-transaction index, stored in the producer snapshot. Kafka's `.txnindex` format has no checksum, and a lost entry
/// would expose aborted records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexDigest {
    /// Entries whose marker is below this offset have been dropped from the index, but may still be in the files.
    pub floor: Offset,
    pub count: u64,
    /// The sum of the entries' checksums.
    pub sum: u64,
}

/// A log's aborted-transaction index. All of it is in memory, at 32 bytes per transaction. Retention and compaction remove entries.
#[derive(Clone, Debug, Default)]
pub struct AbortedIndex {
    entries: VecDeque<AbortedTransaction>,
    digest: IndexDigest,
    saved: SavedFiles,
    removal_count: u64,
}

impl AbortedIndex {
    /// Restores the index below `end` from the contents of its files. Returns `None` if the result does not match `digest`.
    pub(crate) fn restored(
        files: Vec<(Offset, Vec<AbortedTransaction>)>,
        digest: IndexDigest,
        end: Offset,
    ) -> Option<Self> {
        Some(Self::of_files(files, digest.floor..end)).filter(|index| index.digest == digest)
    }

    /// The index of a log that is reopened with the end offset `end`. Returns `None` if the result does not match `digest`.
    pub(crate) fn reopened(mut self, digest: IndexDigest, end: Offset) -> Option<Self> {
        self.truncate_from_end(end);
        for summary in self
            .saved
            .values_mut()
            .filter(|summary| summary.last_marker >= end)
        {
            *summary = FileSummary::OUTDATED;
        }
        (self.digest == digest).then_some(self)
    }

    /// The base offsets that have a `.txnindex` file.
    pub(crate) fn files(&self) -> impl Iterator<Item = Offset> {
        self.saved.keys().copied()
    }

    /// Makes the next checkpoint write each file for which `is_saved` is false.
    pub(crate) fn retain_files(&mut self, is_saved: impl Fn(Offset) -> bool) {
        self.saved.retain(|base_offset, _| is_saved(*base_offset));
    }

    /// Builds the index of the entries whose markers are in `offsets`.
    pub(crate) fn of_files(
        files: Vec<(Offset, Vec<AbortedTransaction>)>,
        offsets: Range<Offset>,
    ) -> Self {
        let mut index = Self::default();
        index.digest.floor = offsets.start;
        let mut all = Vec::with_capacity(files.iter().map(|(_, entries)| entries.len()).sum());
        for (base_offset, mut entries) in files {
            let count = entries.len();
            entries.retain(|entry| offsets.contains(&entry.marker_offset));
            let summary = entries.last().filter(|_| entries.len() == count);
            let summary = summary.map_or(FileSummary::OUTDATED, |last| FileSummary {
                count,
                last_marker: last.marker_offset,
            });
            index.saved.insert(base_offset, summary);
            all.append(&mut entries);
        }
        // After a compaction has merged segments, two files may hold the same entry.
        all.sort_unstable_by_key(|entry| entry.marker_offset);
        all.dedup_by_key(|entry| entry.marker_offset);
        index.digest.count = all.len() as u64;
        index.digest.sum = all.iter().map(checksum_of).fold(0, u64::wrapping_add);
        index.entries = all.into();
        index
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<AbortedTransaction>()
    }

    pub fn iter(&self) -> impl Iterator<Item = &AbortedTransaction> {
        self.entries.iter()
    }

    pub fn digest(&self) -> IndexDigest {
        self.digest
    }

    /// A counter that changes whenever entries are removed. If it has changed during a read, the index may no longer list the aborted
    /// transactions among the records that were read.
    pub fn removal_count(&self) -> u64 {
        self.removal_count
    }

    pub(super) fn push(&mut self, entry: AbortedTransaction) {
        let last = self.entries.back().map(|last| last.marker_offset);
        assert!(last < Some(entry.marker_offset), "markers come in order");
        self.digest.count += 1;
        self.digest.sum = self.digest.sum.wrapping_add(checksum_of(&entry));
        self.entries.push_back(entry);
    }

    /// Whether an abort marker lies at `offset` or after it.
    pub fn reaches(&self, offset: Offset) -> bool {
        let last = self.entries.back();
        last.is_some_and(|last| last.marker_offset >= offset)
    }

    /// The transactions that have a record or their marker in `offsets`, or that span it.
    pub fn overlapping(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for entry in self.entries.range(self.count_below(offsets.start)..) {
            if entry.first_offset < offsets.end {
                found.push(*entry);
            }
            if entry.stable_offset >= offsets.end {
                break;
            }
        }
        found
    }

    /// Drops the entries whose markers are below `start`.
    pub fn forget_below(&mut self, start: Offset) {
        if self.count_below(start) > 0 {
            self.digest.floor = start;
            self.remove_where(|entry| entry.marker_offset < start);
        }
    }

    /// Drops the entries for `markers`, whose transactions have no batch left after compaction. `markers` must be sorted.
    pub fn forget_markers(&mut self, markers: &[Offset]) {
        if !markers.is_empty() {
            self.remove_where(|entry| markers.binary_search(&entry.marker_offset).is_ok());
        }
    }

    pub(super) fn truncate_from_end(&mut self, end: Offset) {
        self.digest.floor = self.digest.floor.min(end);
        self.remove_where(|entry| entry.marker_offset >= end);
    }

    fn remove_where(&mut self, is_removed: impl Fn(&AbortedTransaction) -> bool) {
        self.removal_count += 1;
        self.entries.retain(|entry| {
            let stays = !is_removed(entry);
            if !stays {
                self.digest.count -= 1;
                self.digest.sum = self.digest.sum.wrapping_sub(checksum_of(entry));
            }
            stays
        });
        self.entries.shrink_to(2 * self.entries.len());
    }

    fn count_below(&self, offset: Offset) -> usize {
        self.entries
            .partition_point(|entry| entry.marker_offset < offset)
    }

    /// Records that a `.txnindex` file exists for `base_offset`. Unless this index was loaded from that file, the next checkpoint rewrites or
    /// removes the file.
    pub(crate) fn note_file(&mut self, base_offset: Offset) {
        self.saved
            .entry(base_offset)
            .or_insert(FileSummary::OUTDATED);
    }

    /// Plans which `.txnindex` files to write or remove, so that each segment's file lists the abort markers in that segment. `segments` are the
    /// base offsets of the log's segments, in order.
    pub fn plan_save(&self, segments: impl Iterator<Item = Offset>) -> IndexChanges {
        let mut changes = IndexChanges::default();
        if self.entries.is_empty() && self.saved.is_empty() {
            return changes;
        }
        let (mut segments, mut from) = (segments.peekable(), 0);
        while let Some(base_offset) = segments.next() {
            let next = segments.peek();
            let to = next.map_or(self.entries.len(), |next| self.count_below(*next));
            if to == from {
                continue;
            }
            let summary = FileSummary {
                count: to - from,
                last_marker: self.entries[to - 1].marker_offset,
            };
            if self.saved.get(&base_offset) != Some(&summary) {
                let entries = self.entries.range(from..to);
                let bytes = entries.map(index_file::encode).collect::<Vec<_>>();
                changes.written.push((base_offset, bytes.into_flattened()));
            }
            changes.result.insert(base_offset, summary);
            from = to;
        }
        let saved = self.saved.keys().copied();
        let unwanted = saved.filter(|base_offset| !changes.result.contains_key(base_offset));
        changes.removed = unwanted.collect();
        changes
    }

    /// Records that the changes from [`Self::plan_save`] are on disk.
    pub fn on_saved(&mut self, files: SavedFiles) {
        self.saved = files;
    }
}

fn checksum_of(entry: &AbortedTransaction) -> u64 {
    checksum(&[&index_file::encode(entry)]).into()
}

/// Loads the aborted-transaction index below `end`, and checks it against `digest` from the producer snapshot there. The files in
/// `known` are not read. Does blocking I/O.
pub(crate) fn load(
    dir: &Path,
    files: &PartitionFiles,
    mut known: BTreeMap<Offset, Vec<AbortedTransaction>>,
    digest: IndexDigest,
    end: Offset,
) -> Result<Result<AbortedIndex, TransactionIndexDamage>, FileError> {
    let mut contents = Vec::new();
    if digest.count > 0 {
        for base_offset in listed(files) {
            if let Some(entries) = known.remove(&base_offset) {
                contents.push((base_offset, entries));
                continue;
            }
            match read(&path_of(dir, base_offset))? {
                Ok(entries) => contents.push((base_offset, entries)),
                Err(damage) => return Ok(Err(damage)),
            }
        }
    }
    Ok(AbortedIndex::restored(contents, digest, end).ok_or(TransactionIndexDamage::Mismatch))
}
