//! The `-future` directory into which a replica is copied when it moves to another log directory. This module copies the small files, such as
//! indexes and checkpoints. The shard copies the segments themselves.
//!
//! All calls do blocking I/O. Each file is synced when it is copied, and [`FutureDirectory::complete`] syncs their directory entries.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::file_names::LOCAL_START_FILE;
use super::partition_dir::FutureDirName;
use super::partition_directory::PartitionDirectory;
use super::{file_names, move_count};
use crate::caching_mark::CACHING_MARK_FILE;
use crate::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint};
use crate::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;
use crate::directory::partition_files;
use crate::leader_epochs::LEADER_EPOCHS_FILE;
use crate::loss_marks::LossMark;
use crate::producers::roll_snapshot;
use crate::scrub_files::{DAMAGE_FILE, POSITION_FILE};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName, is_leftover};
use corelog_base::model::{Offset, TopicName, TopicPartition};
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::{self, File};
use corelog_io::{dir, fault_point};

const COPY_STEP_BYTES: u64 = 256 * 1024;

/// The files that may appear at any time and are not named after an offset, except for loss marks.
const CHANGING_FILES: [&str; 7] = [
    CHECKPOINT_FILE,
    LEADER_EPOCHS_FILE,
    CLEANER_CHECKPOINT_FILE,
    LOCAL_START_FILE,
    CACHING_MARK_FILE,
    DAMAGE_FILE,
    POSITION_FILE,
];

#[derive(Clone, Debug)]
pub struct FutureDirectory {
    name: FutureDirName,
    path: PathBuf,
    /// The partition directory that this one becomes when the move completes.
    replica: PartitionDirectory,
    /// The files of the source that belonged to no segment when it was last listed.
    others: BTreeSet<String>,
}

impl FutureDirectory {
    pub fn new(log_dir: &Path, topic: &TopicName, id: TopicPartition) -> Self {
        let name = FutureDirName::new(topic, id);
        Self {
            path: log_dir.join(name.to_string()),
            name,
            replica: PartitionDirectory::new(log_dir, topic, id),
            others: BTreeSet::new(),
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

    /// Copies the indexes and the `.roll` snapshot of a segment.
    pub fn copy_indexes(&self, source: &Path, base: Offset) -> Result<(), FileError> {
        for kind in [
            SegmentFileKind::OffsetIndex,
            SegmentFileKind::TimeIndex,
            SegmentFileKind::TransactionIndex,
        ] {
            self.copy_if_present(source, &SegmentFileName::new(base, kind).to_string())?;
        }
        self.copy_if_present(source, &file_names::roll_name(base))
    }

    /// Removes the copy of a segment. Its `.txnindex` stays, because the source's checkpoint may still count those entries.
    pub fn remove_segment(&self, base: Offset) -> Result<(), FileError> {
        partition_files::remove_segment(&self.path, base)?;
        roll_snapshot::remove(&self.path, base)
    }

    /// Lists `source` while the replica is still served, so that [`Self::complete`] does not have to.
    pub fn list_others(&mut self, source: &Path) -> Result<(), FileError> {
        let mut others = names(source)?;
        let bases: BTreeSet<_> = others
            .iter()
            .filter_map(|name| segment_base(name))
            .collect();
        others.retain(|name| {
            let parsed =
                SegmentFileName::parse(name).filter(|name| name.kind != SegmentFileKind::Producers);
            let base = parsed
                .map(|name| name.base_offset)
                .or_else(|| file_names::parse_roll_name(name));
            base.is_none_or(|base| !bases.contains(&base))
                && !is_leftover(name)
                && name != move_count::FILE_NAME
                && !fs::is_dir(source.join(name))
        });
        self.others = others;
        Ok(())
    }

    /// Makes this a durable copy of `source`, which must be closed. The segments and their indexes have been copied and synced.
    pub fn complete(
        &self,
        source: &Path,
        marks: &[LossMark],
        move_count: u32,
    ) -> Result<(), FileError> {
        let mut small = self.others.clone();
        small.extend(CHANGING_FILES.map(String::from));
        small.extend(marks.iter().map(|mark| mark.file_name()));
        if let Ok(checkpoint) = PartitionCheckpoint::read(source)? {
            let offset = checkpoint.recovery_point.offset;
            small.insert(SegmentFileName::new(offset, SegmentFileKind::Producers).to_string());
        }
        for name in &small {
            self.copy_if_present(source, name)?;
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

    fn copy_if_present(&self, source: &Path, name: &str) -> Result<(), FileError> {
        let from = source.join(name);
        match copy_file(&from, &self.path.join(name)) {
            Err(error)
                if error.source.kind() == std::io::ErrorKind::NotFound && error.path == from =>
            {
                Ok(())
            }
            copied => copied,
        }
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

fn names(directory: &Path) -> Result<BTreeSet<String>, FileError> {
    let list = || {
        let entries = fs::read_dir(directory)?;
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect::<std::io::Result<_>>()
    };
    list().map_err(FileError::of("list", directory))
}

fn copy_file(from: &Path, to: &Path) -> Result<(), FileError> {
    let source = bad_sectors::open(from).map_err(FileError::of("open", from))?;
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
        for base in [0, 5] {
            future.copy_indexes(source.path(), Offset(base)).unwrap();
        }
        future.list_others(source.path()).unwrap();
        assert_eq!(names(future.path()).unwrap().len(), 2);
        for base in [0, 5] {
            std::fs::write(future.segment_path(Offset(base)), "batches").unwrap();
        }
        std::fs::remove_file(source.path().join(deleted)).unwrap();
        std::fs::write(source.path().join(&rebuilt), "newer").unwrap();

        future.remove_segment(Offset(0)).unwrap();
        future.complete(source.path(), &[], 2).unwrap();
        future.promote(&mut Vec::new()).unwrap();
        let moved = target.path().join(format!("{topic}-3"));
        let segment = rebuilt.replace(".index", ".log");
        let expected = [&rebuilt, &segment, "move.count", "partition.checkpoint"];
        assert_eq!(Vec::from_iter(names(&moved).unwrap()), expected);
        assert_eq!(std::fs::read(moved.join(&rebuilt)).unwrap(), b"newer");
        assert_eq!(move_count::read(&moved).unwrap(), 2);
    }
}
