//! Journal replay: writes journal entries into segment files, for any number of partitions in one pass over their ring file. Replay only
//! adds or repeats bytes. Recovery then checks each log as if those bytes had been written there directly, and has them synced.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::continuation;
use super::entry::Entry;
use super::read_bytes::{InRing, ReadBytes, Trust};
use super::scan::ScannedRing;
use crate::checkpoint::PartitionCheckpoint;
use crate::cleaner;
use crate::directory::partition_files::PartitionFiles;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::limits::{SCAN_BUFFER_BYTES, SECTOR_BYTES};
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::fault_point;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

/// The most memory in which the replay of one journal ring file merges entries into larger writes. Above it, all buffered entries are written.
const GATHERED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How far beyond the end of its segment file a `Trust::Unverified` entry may start. An entry further away is assumed to have a
/// damaged position, and is ignored.
const UNVERIFIED_HOLE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A partition whose journal entries are to be replayed.
#[derive(Clone, Debug)]
pub struct ReplayTarget {
    pub partition: TopicPartition,
    pub dir: PathBuf,
    /// Whether the partition has no other replica, so that no leader can restore what a damaged journal has lost. If so, replay also writes
    /// unverified entries, such as those salvaged from damaged blocks, and the entries after a lost one.
    pub is_only_replica: bool,
}

/// The result of replaying one partition: the number of bytes written to its segments.
pub type Replayed = Result<u64, FileError>;

/// Replays the entries of one journal file into the segments of each partition in `targets`. Each target comes with the location of its first
/// valid entry in that file.
pub fn replay(
    ring: &ScannedRing,
    targets: &[(ReplayTarget, InRing)],
) -> Vec<(TopicPartition, Replayed)> {
    let (mut writers, mut results) = (BTreeMap::new(), Vec::new());
    for (target, first) in targets {
        match SegmentWriter::new(target, *first, ring.damage.is_some()) {
            Ok(writer) => drop(writers.insert(target.partition, writer)),
            Err(error) => results.push((target.partition, Err(error))),
        }
    }
    let Some(from) = writers.values().map(|writer| writer.first.block).min() else {
        return results;
    };
    let mut gathered_bytes = 0;
    let read = ring.read(from, |entry| {
        if let Entry::Append {
            partition,
            segment,
            position,
            bytes,
        } = entry
            && let Some(writer) = writers.get_mut(&partition)
        {
            gathered_bytes -= writer.memory_bytes();
            match writer.add(segment, position, bytes) {
                Ok(()) => gathered_bytes += writer.memory_bytes(),
                Err(error) => {
                    writers.remove(&partition);
                    results.push((partition, Err(error)));
                }
            }
            if gathered_bytes > GATHERED_BYTES_MAX {
                flush_all(&mut writers, &mut results);
                gathered_bytes = 0;
            }
        }
        !writers.is_empty()
    });
    flush_all(&mut writers, &mut results);
    results.extend(writers.into_iter().map(|(partition, writer)| {
        let result = read.as_ref().map(|()| writer.written_bytes);
        (partition, result.map_err(copy_of))
    }));
    results
}

/// Writes the buffered entries of all partitions. A partition whose write fails is removed from `writers`, and its error goes to `results`.
fn flush_all(
    writers: &mut BTreeMap<TopicPartition, SegmentWriter<'_>>,
    results: &mut Vec<(TopicPartition, Replayed)>,
) {
    writers.retain(|partition, writer| {
        let flushed = writer.flush();
        flushed
            .map_err(|error| results.push((*partition, Err(error))))
            .is_ok()
    });
}

fn copy_of(error: &FileError) -> FileError {
    let source = error.source.raw_os_error();
    let source = source.map_or_else(|| error.source.kind().into(), io::Error::from_raw_os_error);
    FileError::of(error.operation, &error.path)(source)
}

/// Decides which of a partition's journal entries are replayed into its segment files. It must see the entries in the order of writing.
pub struct Placement {
    /// The partition's recovery point, as a segment and a position in it. Entries that end at or before it are ignored.
    from: (Offset, FilePosition),
    /// The size of each segment, by base offset, once the entries admitted so far are written.
    segments: BTreeMap<Offset, u64>,
}

impl Placement {
    pub fn of(dir: &Path) -> Result<Self, FileError> {
        let mut files = PartitionFiles::list_names(dir)?;
        let last_segment = files.segments.keys().next_back().copied();
        let from = match PartitionCheckpoint::read(dir)? {
            Ok(checkpoint) => {
                let point = checkpoint.recovery_point;
                (point.segment, point.position)
            }
            // A compacted log without a recovery point: replay only from the last segment on, because compaction may have rewritten any sealed one.
            Err(_) if cleaner::checkpoint::read(dir)?.is_some() => {
                (last_segment.unwrap_or_default(), FilePosition::ZERO)
            }
            Err(_) => (Offset::ZERO, FilePosition::ZERO),
        };
        let first_needed = last_segment.map_or(from.0, |last| last.min(from.0));
        files.segments = files.segments.split_off(&first_needed);
        files.measure(dir, |_| None)?;
        let segments = files.segments;
        Ok(Self { from, segments })
    }

    /// Whether a journal entry is to be replayed. The entry may start up to `hole_bytes_max` after the current end of its segment.
    pub fn admits(
        &mut self,
        segment: Offset,
        position: FilePosition,
        len_bytes: usize,
        hole_bytes_max: u64,
    ) -> bool {
        let end = position.plus(len_bytes as u64);
        // Only the newest segment file may be created. A power loss cannot lose an older one, because a roll syncs their directory entries.
        let may_create = match self.segments.keys().next_back() {
            Some(last) => segment > *last,
            None => segment == self.from.0,
        };
        let size_bytes = self.segments.get(&segment).copied();
        let Some(size_bytes) = size_bytes.or(may_create.then_some(0)) else {
            return false;
        };
        let applies =
            (segment, end) > self.from && position.0.saturating_sub(size_bytes) <= hole_bytes_max;
        if applies {
            self.segments.insert(segment, size_bytes.max(end.0));
        }
        applies
    }
}

/// Buffers the consecutive journal entries of one partition, and writes them to its segment together.
struct SegmentWriter<'a> {
    target: &'a ReplayTarget,
    first: InRing,
    is_ring_damaged: bool,
    placement: Placement,
    segment: Offset,
    start: FilePosition,
    gathered: Vec<u8>,
    /// Where each entry ends in `gathered`, if the entries are not `Trust::Intact`. Such entries never replace bytes that the segment already has.
    doubtful_ends: Vec<usize>,
    written_bytes: u64,
}

impl<'a> SegmentWriter<'a> {
    fn new(
        target: &'a ReplayTarget,
        first: InRing,
        is_ring_damaged: bool,
    ) -> Result<Self, FileError> {
        Ok(Self {
            target,
            first,
            is_ring_damaged,
            placement: Placement::of(&target.dir)?,
            segment: Offset::ZERO,
            start: FilePosition::ZERO,
            gathered: Vec::new(),
            doubtful_ends: Vec::new(),
            written_bytes: 0,
        })
    }

    fn memory_bytes(&self) -> usize {
        self.gathered.capacity() + self.doubtful_ends.capacity() * size_of::<usize>()
    }

    fn add(
        &mut self,
        segment: Offset,
        position: FilePosition,
        mut read: ReadBytes<'_>,
    ) -> Result<(), FileError> {
        if read.trust < Trust::Corrected && (!self.target.is_only_replica || read.bytes.is_empty())
        {
            return Ok(());
        }
        let hole_bytes_max = match (read.trust, self.target.is_only_replica) {
            (Trust::Continuation, _) => {
                read.bytes = &read.bytes[..self.continuing_bytes(segment, position, read.bytes)?];
                if read.bytes.is_empty() {
                    return Ok(());
                }
                0
            }
            (Trust::Unverified, _) => {
                // A damaged entry must not create a bogus segment. So accept it for an unknown segment only if it holds that segment's first batch.
                let is_first = position == FilePosition::ZERO
                    && read.bytes.starts_with(&segment.0.to_be_bytes());
                let is_known = segment == self.placement.from.0
                    || self.placement.segments.contains_key(&segment);
                if !is_first && !is_known {
                    return Ok(());
                }
                UNVERIFIED_HOLE_BYTES_MAX
            }
            (_, true) if self.is_ring_damaged => u64::MAX,
            _ => 0,
        };
        let len_bytes = read.bytes.len();
        if read.place < self.first
            || !self
                .placement
                .admits(segment, position, len_bytes, hole_bytes_max)
        {
            return Ok(());
        }
        let is_intact = read.trust == Trust::Intact;
        // If the entry is not intact, skip its part below the recovery point: recovery would not detect damage that replay wrote there.
        let skipped_bytes = match self.placement.from {
            (from_segment, from) if !is_intact && from_segment == segment => {
                from.0.saturating_sub(position.0)
            }
            _ => 0,
        };
        let position = position.plus(skipped_bytes);
        let gathered_end = self.start.plus(self.gathered.len() as u64);
        // Entries of the ack buffer overlap: each repeats the end of the previous one. Drop the overlap from `gathered`, so both share one write.
        if is_intact
            && self.doubtful_ends.is_empty()
            && segment == self.segment
            && (self.start..gathered_end).contains(&position)
            && position.plus(len_bytes as u64) >= gathered_end
        {
            self.gathered.truncate((position.0 - self.start.0) as usize);
        }
        if (segment, position) != (self.segment, self.start.plus(self.gathered.len() as u64))
            || is_intact != self.doubtful_ends.is_empty()
            || self.gathered.len() >= SCAN_BUFFER_BYTES
        {
            self.flush()?;
            (self.segment, self.start) = (segment, position);
        }
        self.gathered
            .extend_from_slice(&read.bytes[skipped_bytes as usize..]);
        if !is_intact {
            self.doubtful_ends.push(self.gathered.len());
        }
        Ok(())
    }

    fn continuing_bytes(
        &mut self,
        segment: Offset,
        position: FilePosition,
        bytes: &[u8],
    ) -> Result<usize, FileError> {
        self.flush()?;
        let path = self.path_of(segment);
        match bad_sectors::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            opened => opened
                .and_then(|file| continuation::verified_bytes(&file, position, bytes))
                .map_err(FileError::of("read", &path)),
        }
    }

    fn path_of(&self, segment: Offset) -> PathBuf {
        let name = SegmentFileName::new(segment, SegmentFileKind::Log);
        self.target.dir.join(name.to_string())
    }

    /// Writes the buffered entries to their segment file, and frees the buffer.
    fn flush(&mut self) -> Result<(), FileError> {
        let mut bytes = std::mem::take(&mut self.gathered);
        let doubtful_ends = std::mem::take(&mut self.doubtful_ends);
        if bytes.is_empty() {
            return Ok(());
        }
        let path = self.path_of(self.segment);
        let open =
            || bad_sectors::open_with(File::options().read(true).write(true).create(true), &path);
        let file = fault_point::growth(open).map_err(FileError::of("open", &path))?;
        if !doubtful_ends.is_empty() {
            keep_stored(&file, self.start, &mut bytes, &doubtful_ends)
                .map_err(FileError::of("read", &path))?;
        }
        let len_bytes = bytes.len() as u64;
        let end = self.start.plus(len_bytes);
        let metadata = file.metadata().map_err(FileError::of("look up", &path))?;
        // Pad to a whole sector when extending the file: recovery treats a file that ends inside a sector as sealed and synced.
        if end.0 > metadata.size_bytes() {
            let padded_bytes = end.0.next_multiple_of(SECTOR_BYTES) - self.start.0;
            bytes.resize(padded_bytes as usize, 0);
        }
        fault_point::write_all_at(&file, &bytes, self.start.0)
            .map_err(FileError::of("write", &path))?;
        self.start = end;
        self.written_bytes += len_bytes;
        Ok(())
    }
}

/// Keeps journal entries that may be damaged from overwriting segment data. Each entry in `bytes` that differs from the file is replaced by the
/// file's bytes. Zeros in the file do not count as a difference. `ends` are the end positions of the entries in `bytes`.
fn keep_stored(
    file: &File,
    start: FilePosition,
    bytes: &mut [u8],
    ends: &[usize],
) -> io::Result<()> {
    let left_bytes = file.metadata()?.size_bytes().saturating_sub(start.0);
    let mut stored = vec![0; left_bytes.min(bytes.len() as u64) as usize];
    file.read_exact_at(&mut stored, start.0)?;
    stored.resize(bytes.len(), 0);
    let mut from = 0;
    for &end in ends {
        let (entry, stored) = (&mut bytes[from..end], &stored[from..end]);
        if entry
            .iter()
            .zip(stored)
            .any(|(new, old)| *old != 0 && old != new)
        {
            entry.copy_from_slice(stored);
        }
        from = end;
    }
    Ok(())
}
