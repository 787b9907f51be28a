use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use crate::scrub_files::DAMAGE_FILE;
use corelog_base::model::{FilePosition, Offset, TimestampMs};
use corelog_io::fs;

use crate::directory::file_names::{self, LOCAL_START_FILE, SEGMENT_TABLE_FILE};
use crate::index::time_index::TimeIndexEntry;
use crate::segment::segment_name::{
    DELETED_SUFFIX, SWAP_SUFFIX, SegmentFileKind, SegmentFileName, is_leftover,
};
use corelog_io::atomic_file;
use corelog_io::fault_point;
use corelog_io::file_error::{FileError, SYNC_LOG};

const REWRITE_STEP_BYTES: usize = 1024 * 1024;

/// The files in a partition's directory that are named after an offset. Unknown files are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionFiles {
    /// The segments by base offset, with the size of their `.log` in bytes.
    pub segments: BTreeMap<Offset, u64>,
    /// Everything else that belongs to an offset: indexes and producer snapshots.
    pub others: Vec<SegmentFileName>,
    /// The files that a crash left partly created or partly removed.
    pub leftovers: Vec<String>,
    pub(crate) has_local_start: bool,
    pub(crate) has_table: bool,
    /// Whether a read has found damage, which `damaged-segments` lists.
    pub(crate) has_known_damage: bool,
    /// Whether a crash has interrupted the replacement of a segment.
    pub(crate) has_swap: bool,
    pub(crate) roll_snapshots: BTreeSet<Offset>,
}

impl PartitionFiles {
    pub fn list(dir: &Path) -> Result<Self, FileError> {
        let mut files = Self::list_names(dir)?;
        files.measure(dir, |_| None)?;
        Ok(files)
    }

    /// Finds the segments among `base_offsets`, without listing the directory.
    pub(crate) fn among(dir: &Path, base_offsets: &[Offset]) -> Result<Self, FileError> {
        let mut files = Self::default();
        for &base_offset in base_offsets {
            match size_bytes_of(dir, base_offset) {
                Err(error) if error.source.kind() == io::ErrorKind::NotFound => {}
                size_bytes => _ = files.segments.insert(base_offset, size_bytes?),
            }
        }
        Ok(files)
    }

    /// Sets the size of each segment. Each size that `known` lacks can cost a disk read.
    pub(crate) fn measure(
        &mut self,
        dir: &Path,
        known: impl Fn(Offset) -> Option<u64>,
    ) -> Result<(), FileError> {
        for (&base_offset, size_bytes) in &mut self.segments {
            *size_bytes = known(base_offset).map_or_else(|| size_bytes_of(dir, base_offset), Ok)?;
        }
        Ok(())
    }

    /// Whether both index files of the segment exist.
    pub(crate) fn has_indexes(&self, base_offset: Offset) -> bool {
        let [offsets, times] = [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex]
            .map(|kind| SegmentFileName::new(base_offset, kind));
        let found = self.others.binary_search(&offsets);
        found.is_ok_and(|index| self.others.get(index + 1) == Some(&times))
    }

    /// Like `list`, but leaves the size of each segment at 0.
    pub(crate) fn list_names(dir: &Path) -> Result<Self, FileError> {
        let mut files = Self::default();
        for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
            let entry = entry.map_err(FileError::of("list", dir))?;
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            match SegmentFileName::parse(&name) {
                Some(SegmentFileName {
                    base_offset,
                    kind: SegmentFileKind::Log,
                }) => _ = files.segments.insert(base_offset, 0),
                Some(other) => files.others.push(other),
                None if name == SEGMENT_TABLE_FILE => files.has_table = true,
                None if name == DAMAGE_FILE => files.has_known_damage = true,
                None if name.ends_with(SWAP_SUFFIX) => files.has_swap = true,
                None if is_leftover(&name) => files.leftovers.push(name),
                None if name == LOCAL_START_FILE => files.has_local_start = true,
                None => files
                    .roll_snapshots
                    .extend(file_names::parse_roll_name(&name)),
            }
        }
        files.others.sort_unstable();
        Ok(files)
    }

    /// Removes the files that a crash left partly created or partly removed. They hold no part of the log, but recovery may need their space.
    pub fn remove_leftovers(&mut self, dir: &Path) -> Result<(), FileError> {
        for name in std::mem::take(&mut self.leftovers) {
            atomic_file::remove(&dir.join(name))?;
        }
        Ok(())
    }

    /// Removes orphaned files: indexes without a `.log`, and producer snapshots at any offset other than the recovery point.
    pub fn remove_strays(&self, dir: &Path, recovery_point: Offset) -> Result<(), FileError> {
        let is_stray = |name: &&SegmentFileName| match name.kind {
            SegmentFileKind::Producers => name.base_offset != recovery_point,
            // Keep a `.txnindex` without its segment, because the checkpoint may count its entries. The next checkpoint moves them to the
            // right file.
            SegmentFileKind::TransactionIndex => false,
            _ => !self.segments.contains_key(&name.base_offset),
        };
        for name in self.others.iter().filter(is_stray) {
            atomic_file::remove(&dir.join(name.to_string()))?;
        }
        Ok(())
    }
}

fn size_bytes_of(dir: &Path, base_offset: Offset) -> Result<u64, FileError> {
    let path = dir.join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string());
    let metadata = fs::metadata(&path).map_err(FileError::of("look up", &path))?;
    Ok(metadata.size_bytes())
}

/// The files of a segment. The `.log` file is renamed or removed first, so that recovery can recognize leftover indexes as strays.
const SEGMENT_KINDS: [SegmentFileKind; 3] = [
    SegmentFileKind::Log,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
];

/// The modification time of a segment's file, as a fallback for a segment without timestamps. Returns `NONE` without I/O if the segment has a
/// largest timestamp (`latest`).
pub fn written_at(
    dir: &Path,
    base_offset: Offset,
    latest: Option<TimeIndexEntry>,
) -> Result<TimestampMs, FileError> {
    if latest.is_some() {
        return Ok(TimestampMs::NONE);
    }
    let path = dir.join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string());
    let modified = fs::metadata(&path).and_then(|it| it.modified());
    modified.map_err(FileError::of("look up", &path))
}

/// Renames a segment and its indexes to `.deleted`, as Kafka does, which takes them out of the log. Reads of the open file continue.
pub fn rename_deleted(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    for kind in SEGMENT_KINDS {
        let from = dir.join(SegmentFileName::new(base_offset, kind).to_string());
        match fault_point::growth(|| fs::rename(&from, with_deleted_suffix(&from))) {
            // Ignore a missing file: a segment may have no index, or an attempt before a crash may have renamed the file already.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(FileError::of("rename", &from)(error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Hard-links a segment's `.log` file under its `.deleted` name, so that removing the original name does not free its bytes. Returns
/// false if the `.deleted` name already exists.
pub fn link_deleted(dir: &Path, base_offset: Offset) -> Result<bool, FileError> {
    let path = dir.join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string());
    match fault_point::growth(|| fs::hard_link(&path, with_deleted_suffix(&path))) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        linked => linked.map(|()| true).map_err(FileError::of("link", &path)),
    }
}

/// Creates an empty file for a segment that has none. The caller has exclusive use of the directory, and syncs it.
pub fn create_if_missing(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    let path = dir.join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string());
    if !fs::try_exists(&path).map_err(FileError::of("look up", &path))? {
        fault_point::growth(|| fs::File::options().write(true).create_new(true).open(&path))
            .map_err(FileError::of("create", &path))?;
    }
    Ok(())
}

/// The path of a deleted segment's `.log` file.
pub fn deleted_log_path(dir: &Path, base_offset: Offset) -> PathBuf {
    let name = SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string();
    with_deleted_suffix(&dir.join(name))
}

/// Removes the files that [`rename_deleted`] has renamed.
pub fn remove_deleted(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    for kind in SEGMENT_KINDS {
        let renamed = dir.join(SegmentFileName::new(base_offset, kind).to_string());
        atomic_file::remove(&with_deleted_suffix(&renamed))?;
    }
    Ok(())
}

/// Removes a segment's indexes, which can be rebuilt from its `.log` file.
pub fn remove_indexes(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
        atomic_file::remove(&dir.join(SegmentFileName::new(base_offset, kind).to_string()))?;
    }
    Ok(())
}

fn with_deleted_suffix(path: &Path) -> PathBuf {
    let mut renamed = path.as_os_str().to_owned();
    renamed.push(DELETED_SUFFIX);
    renamed.into()
}

/// Syncs a segment's file. The bytes before `unsynced_from` are known to be synced.
pub fn sync_segment(
    dir: &Path,
    base_offset: Offset,
    unsynced_from: FilePosition,
) -> Result<(), FileError> {
    let path = dir.join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string());
    let file = fs::File::open(&path).map_err(FileError::of("open", &path))?;
    fault_point::change(|| file.sync_all())
        // If the sync fails, rewrite the unsynced bytes. Report the sync's error, whether or not the rewrite succeeds.
        .inspect_err(|_| drop(rewrite(&path, unsynced_from)))
        .map_err(FileError::of(SYNC_LOG, &path))
}

/// Writes the file's bytes from `from` on again, after a failed fsync. The kernel would otherwise report the next fsync as a success without
/// saving them. The rewrite marks their pages as dirty, so the fsync at the next startup either saves them or fails too.
fn rewrite(path: &Path, from: FilePosition) -> io::Result<()> {
    let file = fs::File::options().read(true).write(true).open(path)?;
    let size_bytes = file.metadata()?.size_bytes();
    let mut buffer = vec![0; REWRITE_STEP_BYTES];
    for position in (from.0..size_bytes).step_by(REWRITE_STEP_BYTES) {
        let part = &mut buffer[..REWRITE_STEP_BYTES.min((size_bytes - position) as usize)];
        file.read_exact_at(part, position)?;
        file.write_all_at(part, position)?;
    }
    Ok(())
}

/// Removes a segment and then its indexes. A concurrent listing of the directory may see indexes without a segment.
pub fn remove_segment(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    for kind in SEGMENT_KINDS {
        atomic_file::remove(&dir.join(SegmentFileName::new(base_offset, kind).to_string()))?;
    }
    Ok(())
}

/// Removes the producer snapshot of a checkpoint that was replaced, if there is one.
pub fn remove_producers(dir: &Path, offset: Offset) -> Result<(), FileError> {
    atomic_file::remove(
        &dir.join(SegmentFileName::new(offset, SegmentFileKind::Producers).to_string()),
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn only_files_that_belong_to_no_segment_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let kept = [
            "00000000000000000100.log",
            "00000000000000000100.index",
            "00000000000000000100.timeindex",
            "00000000000000000150.producers",
            "leader-epoch-checkpoint",
            "notes.txt",
        ];
        let strays = [
            "00000000000000000050.index",
            "00000000000000000050.timeindex",
            "00000000000000000140.producers",
            "00000000000000000000.log.deleted",
            "partition.checkpoint.tmp",
        ];
        for name in kept.iter().chain(&strays) {
            fs::write(dir.path().join(name), b"x").unwrap();
        }
        let mut files = PartitionFiles::list(dir.path()).unwrap();
        assert_eq!(files.segments, BTreeMap::from([(Offset(100), 1)]));
        files.remove_leftovers(dir.path()).unwrap();
        files.remove_strays(dir.path(), Offset(150)).unwrap();
        let mut left: Vec<_> = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        left.sort();
        let mut kept = kept.to_vec();
        kept.sort();
        assert_eq!(left, kept);
    }

    #[test]
    fn a_renamed_segment_is_a_leftover_and_then_gone() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["00000000000000000007.log", "00000000000000000007.index"] {
            fs::write(dir.path().join(name), b"x").unwrap();
        }
        rename_deleted(dir.path(), Offset(7)).unwrap();
        let files = PartitionFiles::list(dir.path()).unwrap();
        assert!(files.segments.is_empty() && files.others.is_empty());
        assert_eq!(files.leftovers.len(), 2);
        remove_deleted(dir.path(), Offset(7)).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        rename_deleted(dir.path(), Offset(7)).unwrap();
        remove_deleted(dir.path(), Offset(7)).unwrap();
    }

    #[test]
    fn only_a_segment_without_timestamps_uses_its_files_modification_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("00000000000000000007.log");
        let file = fs::File::create(&path).unwrap();
        let modified = UNIX_EPOCH + std::time::Duration::from_millis(1_234_567);
        file.set_modified(modified).unwrap();
        let at = |latest| written_at(dir.path(), Offset(7), latest).unwrap();
        assert_eq!(at(None), TimestampMs(1_234_567));
        let latest = TimeIndexEntry {
            timestamp: TimestampMs(5),
            offset: Offset(7),
        };
        assert_eq!(at(Some(latest)), TimestampMs::NONE);
    }

    #[test]
    fn a_segment_is_removed_with_its_indexes() {
        let dir = tempfile::tempdir().unwrap();
        for kind in [SegmentFileKind::Log, SegmentFileKind::TimeIndex] {
            fs::write(
                dir.path()
                    .join(SegmentFileName::new(Offset(7), kind).to_string()),
                b"",
            )
            .unwrap();
        }
        remove_segment(dir.path(), Offset(7)).unwrap();
        assert_eq!(
            PartitionFiles::list(dir.path()).unwrap(),
            PartitionFiles::default()
        );
    }
}
