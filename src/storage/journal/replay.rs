//! Writes one partition's journal entries into its segment files. Replay only adds or repeats bytes. Recovery then checks the log as if
//! those bytes had been written there directly, and has them synced.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ring::RingId;
use super::scan::InRing;
use crate::checkpoint::PartitionCheckpoint;
use crate::cleaner;
use crate::directory::partition_files::PartitionFiles;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::limits::SCAN_BUFFER_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::fault_point;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

/// Bytes of a segment that the journal holds.
#[derive(Clone, Copy, Debug)]
pub struct JournaledBytes {
    pub segment: Offset,
    pub position: FilePosition,
    pub bytes: InRing,
}

impl JournaledBytes {
    fn end(&self) -> FilePosition {
        self.position.plus(self.bytes.len_bytes as u64)
    }
}

/// The valid entries of one partition, in log order. They all lie in one ring.
#[derive(Debug)]
pub struct PartitionEntries {
    pub ring: Arc<PathBuf>,
    pub ring_id: RingId,
    pub entries: Vec<JournaledBytes>,
}

/// The entries that replay writes into one segment.
pub struct SegmentEntries<'a> {
    pub segment: Offset,
    pub entries: &'a [JournaledBytes],
}

impl PartitionEntries {
    /// Returns the number of bytes written.
    pub fn replay(&self, dir: &Path) -> Result<u64, FileError> {
        let mut written_bytes = 0;
        for SegmentEntries { segment, entries } in self.plan(dir)? {
            let name = SegmentFileName::new(segment, SegmentFileKind::Log);
            written_bytes += self.write(&dir.join(name.to_string()), entries)?;
        }
        Ok(written_bytes)
    }

    /// Selects the entries that apply to the files in `dir`, and changes nothing.
    pub fn plan(&self, dir: &Path) -> Result<Vec<SegmentEntries<'_>>, FileError> {
        let mut segments = PartitionFiles::list(dir)?.segments;
        let last_segment = segments.keys().next_back().copied();
        let from = match PartitionCheckpoint::read(dir)? {
            Ok(checkpoint) => {
                let point = checkpoint.recovery_point;
                (point.segment, point.position)
            }
            // Without a recovery point, any sealed segment of a compacted log may have been rewritten.
            Err(_) if cleaner::checkpoint::read(dir)?.is_some() => {
                (last_segment.unwrap_or_default(), FilePosition::ZERO)
            }
            Err(_) => (Offset::ZERO, FilePosition::ZERO),
        };
        let first = self
            .entries
            .partition_point(|entry| (entry.segment, entry.end()) <= from);
        let mut planned = Vec::new();
        for entries in self.entries[first..].chunk_by(|one, next| one.segment == next.segment) {
            let segment = entries[0].segment;
            // A power loss can only take the name of the newest segment, because a roll syncs the earlier names.
            let may_create = match segments.keys().next_back() {
                Some(last) => segment > *last,
                None => segment == from.0,
            };
            let mut size_bytes = match segments.get(&segment) {
                Some(size_bytes) => *size_bytes,
                None if may_create && entries[0].position == FilePosition::ZERO => 0,
                None => continue,
            };
            let leaves_no_hole = |entry: &&JournaledBytes| {
                let fits = entry.position.0 <= size_bytes;
                if fits {
                    size_bytes = size_bytes.max(entry.end().0);
                }
                fits
            };
            let entries = &entries[..entries.iter().take_while(leaves_no_hole).count()];
            planned.push(SegmentEntries { segment, entries });
            segments.insert(segment, size_bytes);
        }
        Ok(planned)
    }

    /// Writes consecutive entries together.
    fn write(&self, path: &Path, mut entries: &[JournaledBytes]) -> Result<u64, FileError> {
        let ring = File::open(&*self.ring).map_err(FileError::of("open", &self.ring))?;
        let file = fault_point::growth(|| File::options().write(true).create(true).open(path));
        let file = file.map_err(FileError::of("open", path))?;
        let (mut buffer, mut written_bytes) = (Vec::new(), 0);
        while let Some(start) = entries.first().map(|entry| entry.position) {
            buffer.clear();
            while let Some((entry, later)) = entries.split_first()
                && entry.position == start.plus(buffer.len() as u64)
                && buffer.len() < SCAN_BUFFER_BYTES
            {
                let filled_bytes = buffer.len();
                buffer.resize(filled_bytes + entry.bytes.len_bytes, 0);
                ring.read_exact_at(&mut buffer[filled_bytes..], entry.bytes.position.0)
                    .map_err(FileError::of("read", &self.ring))?;
                entries = later;
            }
            fault_point::write_all_at(&file, &buffer, start.0)
                .map_err(FileError::of("write", path))?;
            written_bytes += buffer.len() as u64;
        }
        Ok(written_bytes)
    }
}
