//! Lets tools read a partition's segments as they would be after journal replay, without changing a file. The broker may be running.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use super::entry::Entry;
use super::read_bytes::{InRing, Trust};
use super::replay::Placement;
use super::scan::{self, ScannedRing};
use super::stored::{JournalError, JournalLoss, Source, StoredJournal};
use crate::recovery::recover::Crash;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

/// A read-only view of a data directory's journal (the shards' write-ahead logs), for command-line tools.
#[derive(Debug, Default)]
pub struct JournalView {
    journal: StoredJournal,
    losses: Vec<JournalLoss>,
    /// The intact journal entries. Unlike a broker, a tool keeps this list in memory, so that it scans each ring file once for all partitions.
    entries: BTreeMap<TopicPartition, Vec<JournaledBytes>>,
    /// The entries of the ack buffers (page-cache files of unwritten log bytes). Their bytes are copied, because a running broker soon reuses them.
    buffered: BTreeMap<TopicPartition, Vec<(JournaledBytes, Vec<u8>)>>,
}

/// Bytes of a segment that the journal holds.
#[derive(Clone, Copy, Debug)]
struct JournaledBytes {
    segment: Offset,
    position: FilePosition,
    place: InRing,
    len_bytes: usize,
}

/// Whether the damaged file may have held entries of `partition` that are not in its segments.
pub fn may_affect(view: &JournalView, loss: &JournalLoss, partition: TopicPartition) -> bool {
    view.journal.may_affect(loss, partition)
}

impl JournalView {
    pub fn read(data: &Path) -> Result<Self, JournalError> {
        let mut view = Self::read_once(data)?;
        // A scan that races with a running broker can miss a block. So scan again: real damage shows up in the same place both times.
        if !view.losses.is_empty() {
            let first_losses = std::mem::take(&mut view).losses;
            view = Self::read_once(data)?;
            view.losses.retain(|loss| first_losses.contains(loss));
        }
        Ok(view)
    }

    fn read_once(data: &Path) -> Result<Self, JournalError> {
        let mut entries: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut buffered: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let journal = StoredJournal::read_with(data, |source, entry| {
            if let Entry::Append {
                partition,
                segment,
                position,
                bytes,
            } = entry
                && bytes.trust == Trust::Intact
            {
                let entry = JournaledBytes {
                    segment,
                    position,
                    place: bytes.place,
                    len_bytes: bytes.bytes.len(),
                };
                match source {
                    Source::Ring => entries.entry(partition).or_default().push(entry),
                    Source::AckBuffer => {
                        let of_partition = buffered.entry(partition).or_default();
                        of_partition.push((entry, bytes.bytes.to_vec()));
                    }
                }
            }
        })?;
        // If the manifest, which says which journal files are valid, is unusable, trust no entry. Drop those that the scan has already collected.
        if journal.losses().iter().any(|loss| loss.ring.is_none()) {
            entries.clear();
            buffered.clear();
        }
        Ok(Self {
            losses: journal.losses().to_vec(),
            journal,
            entries,
            buffered,
        })
    }

    pub fn losses(&self) -> &[JournalLoss] {
        &self.losses
    }

    /// Whether the journal's reported losses may include records of `partition`.
    pub fn may_cover(&self, partition: TopicPartition) -> bool {
        self.journal.may_cover(partition)
    }

    /// Returns the partition's bytes that are in the journal but missing from its segments in `dir`. Read the segments only after this call.
    pub fn overlay(
        &self,
        partition: TopicPartition,
        dir: &Path,
    ) -> Result<PartitionOverlay, FileError> {
        let mut overlay = PartitionOverlay {
            segments: BTreeMap::new(),
            crash: self.journal.crash_of(partition),
        };
        if !self.journal.has_entries(partition) {
            return Ok(overlay);
        }
        let mut placement = Placement::of(dir)?;
        let mut applies = |entry: &JournaledBytes| {
            placement.admits(entry.segment, entry.position, entry.len_bytes, 0)
        };
        let found = self.journal.entries_of(Source::Ring, partition);
        if let Some(((ring, first), entries)) = found.zip(self.entries.get(&partition)) {
            let entries = entries
                .iter()
                .filter(|entry| entry.place >= first && applies(entry));
            overlay.add_journaled(ring, &entries.collect::<Vec<_>>(), dir)?;
        }
        let buffered = self.buffered.get(&partition).into_iter().flatten();
        let buffered: Vec<_> = buffered.filter(|(entry, _)| applies(entry)).collect();
        overlay.add_buffered(&buffered, dir)?;
        Ok(overlay)
    }
}

/// The bytes of one partition that are only in the journal, by segment. Their size is bounded by the broker's write-back memory (its budget
/// for bytes that are not in segments yet), except after a power loss.
#[derive(Debug, Default)]
pub struct PartitionOverlay {
    segments: BTreeMap<Offset, SegmentOverlay>,
    pub(crate) crash: Crash,
}

impl PartitionOverlay {
    fn add_journaled(
        &mut self,
        scanned: &ScannedRing,
        entries: &[&JournaledBytes],
        dir: &Path,
    ) -> Result<(), FileError> {
        let ring_path = &*scanned.path;
        let ring = bad_sectors::open(ring_path).map_err(FileError::of("open", ring_path))?;
        let mut missing = Vec::new();
        for entries in entries.chunk_by(|one, next| one.segment == next.segment) {
            let segment = entries[0].segment;
            let path = dir.join(SegmentFileName::new(segment, SegmentFileKind::Log).to_string());
            let file = open_if_present(&path)?;
            for entry in entries {
                let mut bytes = vec![0; entry.len_bytes];
                ring.read_exact_at(&mut bytes, entry.place.position.0)
                    .map_err(FileError::of("read", ring_path))?;
                let same_bytes = common_prefix(file.as_ref(), entry.position, &bytes)
                    .map_err(FileError::of("read", &path))?;
                if same_bytes < bytes.len() {
                    missing.push((entry, same_bytes, bytes.split_off(same_bytes)));
                }
            }
        }
        // Skip the blocks that the journal has freed since the scan. A running broker may have reused their space, but only after it has written
        // their bytes to the segments.
        let header = scan::header(ring_path)?.filter(|header| header.id == scanned.id);
        let tail = header.map(|header| header.tail.sequence);
        for (entry, same_bytes, bytes) in missing {
            if tail.is_some_and(|tail| tail <= entry.place.block) {
                let segment = self.segments.entry(entry.segment).or_default();
                segment.add(entry.position.0 + same_bytes as u64, bytes);
            }
        }
        Ok(())
    }

    fn add_buffered(
        &mut self,
        entries: &[&(JournaledBytes, Vec<u8>)],
        dir: &Path,
    ) -> Result<(), FileError> {
        for entries in entries.chunk_by(|one, next| one.0.segment == next.0.segment) {
            let segment = entries[0].0.segment;
            let path = dir.join(SegmentFileName::new(segment, SegmentFileKind::Log).to_string());
            let file = open_if_present(&path)?;
            for (entry, bytes) in entries {
                let same_bytes = common_prefix(file.as_ref(), entry.position, bytes)
                    .map_err(FileError::of("read", &path))?;
                if same_bytes < bytes.len() {
                    let start = entry.position.0 + same_bytes as u64;
                    self.segments
                        .entry(segment)
                        .or_default()
                        .add(start, bytes[same_bytes..].to_vec());
                }
            }
        }
        Ok(())
    }

    /// The base offsets of the segments that have bytes only in the journal. The last such segment may have no file yet.
    pub fn segments(&self) -> impl Iterator<Item = Offset> {
        self.segments.keys().copied()
    }

    pub fn take(&mut self, segment: Offset) -> SegmentOverlay {
        self.segments.remove(&segment).unwrap_or_default()
    }
}

/// The byte ranges of one segment that are only in the journal, by file position. They do not overlap.
#[derive(Debug, Default)]
pub struct SegmentOverlay(BTreeMap<u64, Vec<u8>>);

impl SegmentOverlay {
    /// Adds `bytes` at position `start`. They replace any earlier bytes that they overlap, as in journal replay.
    fn add(&mut self, start: u64, bytes: Vec<u8>) {
        let end = start + bytes.len() as u64;
        let covered: Vec<u64> = self.within(start..end).map(|piece| piece.0).collect();
        for earlier_start in covered {
            let mut earlier = self.0.remove(&earlier_start).unwrap_or_default();
            if earlier_start + earlier.len() as u64 > end {
                let after = earlier.split_off((end - earlier_start) as usize);
                self.0.insert(end, after);
            }
            if earlier_start < start {
                earlier.truncate((start - earlier_start) as usize);
                self.0.insert(earlier_start, earlier);
            }
        }
        self.0.insert(start, bytes);
    }

    fn end(&self) -> u64 {
        let last = self.0.last_key_value();
        last.map_or(0, |(start, bytes)| start + bytes.len() as u64)
    }

    fn within(&self, range: Range<u64>) -> impl Iterator<Item = (u64, &[u8])> {
        let earlier = self.0.range(..range.end).rev();
        earlier
            .map(|(start, bytes)| (*start, &bytes[..]))
            .take_while(move |(start, bytes)| start + bytes.len() as u64 > range.start)
    }
}

/// Reads a segment file from its start, with the journal's bytes in their places.
#[derive(Debug)]
pub struct OverlaidFile {
    /// `None` once the reader has passed the end of the file.
    file: Option<File>,
    overlay: SegmentOverlay,
    size_bytes: u64,
    position: u64,
}

impl OverlaidFile {
    pub fn open(path: &Path, overlay: SegmentOverlay) -> Result<Self, FileError> {
        let file = if overlay.0.is_empty() {
            Some(bad_sectors::open(path).map_err(FileError::of("open", path))?)
        } else {
            open_if_present(path)?
        };
        let metadata = file.as_ref().map(File::metadata).transpose();
        let metadata = metadata.map_err(FileError::of("look up", path))?;
        let file_bytes = metadata.map_or(0, |metadata| metadata.size_bytes());
        Ok(Self {
            file,
            size_bytes: file_bytes.max(overlay.end()),
            overlay,
            position: 0,
        })
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Whether a byte of the range is only in the journal.
    pub fn needs_journal(&self, range: Range<u64>) -> bool {
        self.overlay.within(range).next().is_some()
    }
}

impl Read for OverlaidFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut len_bytes = self.file.as_mut().map_or(Ok(0), |file| file.read(out))?;
        if len_bytes == 0 && !out.is_empty() {
            self.file = None;
            let left_bytes = self.overlay.end().saturating_sub(self.position);
            len_bytes = left_bytes.min(out.len() as u64) as usize;
            out[..len_bytes].fill(0);
        }
        let (start, end) = (self.position, self.position + len_bytes as u64);
        for (piece_start, piece) in self.overlay.within(start..end) {
            let from = piece_start.max(start);
            let count = (end.min(piece_start + piece.len() as u64) - from) as usize;
            out[(from - start) as usize..][..count]
                .copy_from_slice(&piece[(from - piece_start) as usize..][..count]);
        }
        self.position = end;
        Ok(len_bytes)
    }
}

fn open_if_present(path: &Path) -> Result<Option<File>, FileError> {
    match bad_sectors::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(FileError::of("open", path)),
    }
}

/// How many leading bytes of `bytes` match the file's contents at `position`.
fn common_prefix(file: Option<&File>, position: FilePosition, bytes: &[u8]) -> io::Result<usize> {
    let Some(file) = file else {
        return Ok(0);
    };
    let left_bytes = file.metadata()?.size_bytes().saturating_sub(position.0);
    let mut stored = vec![0; left_bytes.min(bytes.len() as u64) as usize];
    file.read_exact_at(&mut stored, position.0)?;
    let pairs = stored.iter().zip(bytes);
    Ok(pairs.take_while(|(stored, byte)| stored == byte).count())
}
