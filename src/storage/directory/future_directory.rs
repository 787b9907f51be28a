//! The `-future` directory into which a replica is copied when it moves to another log directory. This module copies the small files, such as
//! indexes and checkpoints. The shard copies the segments themselves.
//!
//! All calls do blocking I/O. Each file is synced when it is copied, and [`FutureDirectory::complete`] syncs their directory entries.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::move_count;
use super::partition_dir::FutureDirName;
use super::partition_directory::PartitionDirectory;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName, is_leftover};
use corelog_base::model::{Offset, TimestampMs, TopicName, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::fs::{self, File};
use corelog_io::{atomic_file, dir, fault_point};

const COPY_STEP_BYTES: u64 = 256 * 1024;

/// The most files that one call of `copy_ahead` copies, so that it does not occupy a blocking thread for long.
const FILES_AHEAD_MAX: usize = 64;

/// The number of digits of the base offset with which a segment's file names begin.
const OFFSET_DIGITS: usize = 20;

#[derive(Clone, Debug)]
pub struct FutureDirectory {
    name: FutureDirName,
    path: PathBuf,
    /// The partition directory that this one becomes when the move completes.
    replica: PartitionDirectory,
    /// The small files copied so far, with the size and modification time that each source file had before it was copied.
    copied: BTreeMap<String, (u64, TimestampMs)>,
}

impl FutureDirectory {
    pub fn new(log_dir: &Path, topic: &TopicName, id: TopicPartition) -> Self {
        let name = FutureDirName::new(topic, id);
        Self {
            path: log_dir.join(name.to_string()),
            name,
            replica: PartitionDirectory::new(log_dir, topic, id),
            copied: BTreeMap::new(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn segment_path(&self, base: Offset) -> PathBuf {
        let name = SegmentFileName::new(base, SegmentFileKind::Log);
        self.path.join(name.to_string())
    }

    pub fn create(&self) -> Result<(), FileError> {
        fault_point::growth(|| fs::create_dir(&self.path))
            .map_err(FileError::of("create the directory", &self.path))
    }

    /// Renames the directory for its deletion, and returns the new path. `None` if it does not exist.
    pub fn discard(&self) -> Result<Option<PathBuf>, FileError> {
        discard(&self.path, &self.name)
    }

    /// Copies the indexes and producer snapshots of the segments below `below`, which no longer change. Returns whether any are left to copy.
    pub fn copy_ahead(&mut self, source: &Path, below: Offset) -> Result<bool, FileError> {
        let is_due = |name: &String| {
            let base = name.get(..OFFSET_DIGITS).and_then(|base| base.parse().ok());
            base.is_some_and(|base| Offset(base) < below) && !self.copied.contains_key(name)
        };
        let due: Vec<_> = small_files(source)?.into_iter().filter(is_due).collect();
        for name in due.iter().take(FILES_AHEAD_MAX) {
            match self.copy_if_changed(source, name) {
                // Ignore a missing file: retention has deleted it meanwhile.
                Err(error) if error.source.kind() == std::io::ErrorKind::NotFound => {}
                copied => copied?,
            }
        }
        Ok(due.len() > FILES_AHEAD_MAX)
    }

    /// Makes this a durable copy of `source`, which must be closed. The segments with these `bases` have been copied and synced.
    pub fn complete(
        &mut self,
        source: &Path,
        bases: &BTreeSet<Offset>,
        move_count: u32,
    ) -> Result<(), FileError> {
        let small = small_files(source)?;
        for name in names(&self.path)? {
            let is_wanted = match segment_base(&name) {
                Some(base) => bases.contains(&base),
                None => small.contains(&name),
            };
            if !is_wanted {
                atomic_file::remove(&self.path.join(name))?;
            }
        }
        for name in &small {
            self.copy_if_changed(source, name)?;
        }
        move_count::write(&self.path, move_count)?;
        dir::sync_dir(self.log_dir())
    }

    /// Completes the move: renames the `-future` directory to the partition directory's name. Anything that had that name is renamed to `-stray`,
    /// and its new path is added to `displaced`. After an error, the call may be repeated.
    pub fn promote(&self, displaced: &mut Vec<PathBuf>) -> Result<(), FileError> {
        let exists = |path| fs::try_exists(path).map_err(FileError::of("look up", path));
        if exists(&self.path)? {
            if exists(self.replica.path())? {
                displaced.push(self.replica.displace()?);
                dir::sync_dir(self.log_dir())?;
            }
            fault_point::growth(|| fs::rename(&self.path, self.replica.path()))
                .map_err(FileError::of("rename", &self.path))?;
        }
        dir::sync_dir(self.log_dir())
    }

    fn log_dir(&self) -> &Path {
        self.path.parent().expect("it lies in a log directory")
    }

    fn copy_if_changed(&mut self, source: &Path, name: &str) -> Result<(), FileError> {
        let (from, to) = (source.join(name), self.path.join(name));
        let found = fs::metadata(&from).and_then(|file| Ok((file.size_bytes(), file.modified()?)));
        let found = found.map_err(FileError::of("look up", &from))?;
        if self.copied.get(name) != Some(&found) {
            self.copied.remove(name);
            copy_file(&from, &to)?;
            self.copied.insert(name.to_owned(), found);
        }
        Ok(())
    }
}

/// Renames the copy at `path` for its deletion, and returns the new path. `None` if it does not exist.
pub fn discard(path: &Path, name: &FutureDirName) -> Result<Option<PathBuf>, FileError> {
    let to = path.with_file_name(name.for_deletion().to_string());
    match fault_point::change(|| fs::rename(path, &to)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        renamed => (renamed.map(|()| Some(to))).map_err(FileError::of("rename", path)),
    }
}

fn segment_base(name: &str) -> Option<Offset> {
    let name = SegmentFileName::parse(name)?;
    (name.kind == SegmentFileKind::Log).then_some(name.base_offset)
}

/// Every file that belongs to the replica, except for its segments and its move count.
fn small_files(directory: &Path) -> Result<BTreeSet<String>, FileError> {
    let mut small = names(directory)?;
    small.retain(|name| {
        segment_base(name).is_none()
            && !is_leftover(name)
            && name != move_count::FILE_NAME
            && (SegmentFileName::parse(name).is_some() || !fs::is_dir(directory.join(name)))
    });
    Ok(small)
}

fn names(directory: &Path) -> Result<BTreeSet<String>, FileError> {
    let list = || {
        let entries = fs::read_dir(directory)?;
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect::<std::io::Result<_>>()
    };
    list().map_err(FileError::of("list", directory))
}

fn copy_file(from: &Path, to: &Path) -> Result<(), FileError> {
    let source = File::open(from).map_err(FileError::of("open", from))?;
    let metadata = source.metadata().map_err(FileError::of("look up", from))?;
    let target = fault_point::growth(|| File::create(to)).map_err(FileError::of("create", to))?;
    let size_bytes = metadata.size_bytes();
    let mut buffer = vec![0; size_bytes.min(COPY_STEP_BYTES) as usize];
    for position in (0..size_bytes).step_by(COPY_STEP_BYTES as usize) {
        let piece = &mut buffer[..COPY_STEP_BYTES.min(size_bytes - position) as usize];
        (source.read_exact_at(piece, position)).map_err(FileError::of("read", from))?;
        fault_point::write_all_at(&target, piece, position).map_err(FileError::of("write", to))?;
    }
    fault_point::change(|| target.sync_all()).map_err(FileError::of("sync", to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    #[test]
    fn a_complete_copy_has_the_sources_newest_small_files_and_nothing_else() {
        let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let id = TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(7)),
            partition: PartitionIndex(3),
        };
        let topic = TopicName::new(&"t".repeat(249)).unwrap();
        let mut future = FutureDirectory::new(target.path(), &topic, id);
        let name = future.path().file_name().unwrap().to_str().unwrap();
        assert_eq!(FutureDirName::parse(name).unwrap().id, id);
        future.create().unwrap();
        let index = |base| SegmentFileName::new(Offset(base), SegmentFileKind::OffsetIndex);
        let [deleted, rebuilt] = [0, 5].map(|base| index(base).to_string());
        for name in [&deleted, &rebuilt, "partition.checkpoint", "a.tmp"] {
            std::fs::write(source.path().join(name), "old").unwrap();
        }
        assert!(!future.copy_ahead(source.path(), Offset(9)).unwrap());
        assert_eq!(names(future.path()).unwrap().len(), 2);
        for base in [0, 5] {
            std::fs::write(future.segment_path(Offset(base)), "batches").unwrap();
        }
        std::fs::remove_file(source.path().join(deleted)).unwrap();
        std::fs::write(source.path().join(&rebuilt), "newer").unwrap();

        future
            .complete(source.path(), &[Offset(5)].into(), 2)
            .unwrap();
        future.promote(&mut Vec::new()).unwrap();
        let moved = target.path().join(format!("{topic}-3"));
        let segment = rebuilt.replace(".index", ".log");
        let expected = [&rebuilt, &segment, "move.count", "partition.checkpoint"];
        assert_eq!(Vec::from_iter(names(&moved).unwrap()), expected);
        assert_eq!(std::fs::read(moved.join(&rebuilt)).unwrap(), b"newer");
        assert_eq!(move_count::read(&moved).unwrap(), 2);
    }
}
