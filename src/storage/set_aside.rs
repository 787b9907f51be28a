//! Keeps bytes that leave a log because they are damaged or were truncated, so that an operator can still inspect them.
//!
//! ```text
//! __set_aside/<topic>-<partition>/<file>.<n>.saved                   a whole file
//! __set_aside/<topic>-<partition>/<file>.from-<position>.<n>.saved   a file's bytes from that position on
//! __set_aside/__journal/...                                          the same for the journal
//! ```
//!
//! `n` counts from 1, so nothing is overwritten. The broker never reads or deletes these files. No name here parses as a partition
//! directory or a segment, so recovery, the removal of stray directories and Kafka's tools all ignore these files.
//!
//! Every function does blocking I/O. A file is durable when its function returns. On a full disk the function fails with an error for which
//! `is_disk_full` holds, and leaves the original unchanged: the caller decides whether to wait for space or to drop the bytes.

use std::io;
use std::path::{Path, PathBuf};

use crate::directory::partition_dir::PartitionDirName;
use corelog_base::model::FilePosition;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::fs::{self, File};
use corelog_io::{atomic_file, dir, fault_point};

/// The subdirectory of a log directory that holds the files that were set aside.
pub const SET_ASIDE_DIRECTORY: &str = "__set_aside";

const SUFFIX: &str = ".saved";

/// The name of a copy until it is complete. If a crash leaves this file behind, the next copy overwrites it.
const UNFINISHED_FILE: &str = "unfinished.tmp";

const COPY_STEP_BYTES: usize = 256 * 1024;

/// The directory in which the files of one partition, or of the journal, are set aside. Only one thread may use it at a time.
#[derive(Clone, Debug)]
pub struct SetAside {
    directory: PathBuf,
}

impl SetAside {
    /// The set-aside directory for a partition's files, normally under the parent of `partition_dir`. If `partition_dir` is not named like a
    /// partition directory, its parent may not be a log directory, so the files are kept inside `partition_dir` instead.
    pub fn of_partition(partition_dir: &Path) -> Self {
        let name = partition_dir.file_name().and_then(|name| name.to_str());
        let name = name.filter(|name| PartitionDirName::parse(name).is_some());
        let directory = match name {
            Some(name) => partition_dir.with_file_name(SET_ASIDE_DIRECTORY).join(name),
            None => partition_dir.join(SET_ASIDE_DIRECTORY),
        };
        Self { directory }
    }

    pub fn of_journal(log_dir: &Path) -> Self {
        Self {
            directory: log_dir.join(SET_ASIDE_DIRECTORY).join("__journal"),
        }
    }

    /// Moves a whole file into the set-aside directory, and returns its new path. `reason` is logged.
    pub fn move_file(&self, path: &Path, reason: &str) -> Result<PathBuf, FileError> {
        // The new name is durable before the old name goes, so no power loss leaves the file without a name.
        let to = self.link_file(path, reason)?;
        atomic_file::remove(path)?;
        dir::sync_dir(path.parent().unwrap_or(path))?;
        Ok(to)
    }

    /// Hard-links a file into the set-aside directory, before the caller removes it or replaces it by a rename. The caller must not write to it.
    pub fn link_file(&self, path: &Path, reason: &str) -> Result<PathBuf, FileError> {
        let to = self.free_path(path, "")?;
        fault_point::growth(|| fs::hard_link(path, &to)).map_err(FileError::of("link", path))?;
        dir::sync_dir(&self.directory)?;
        tracing::warn!(from = %path.display(), path = %to.display(), reason, "set a file aside");
        Ok(to)
    }

    /// Copies a file's bytes from `from` to its end, and returns the copy's path. The caller then truncates the file. Returns `None` if
    /// those bytes are all zero, as preallocated space is. Runs of zeros take no disk space in the copy.
    pub fn copy_tail(
        &self,
        path: &Path,
        from: FilePosition,
        reason: &str,
    ) -> Result<Option<PathBuf>, FileError> {
        let unfinished = self.directory.join(UNFINISHED_FILE);
        let finish = || {
            if !self.write_copy(path, from, &unfinished)? {
                return Ok(None);
            }
            let to = self.free_path(path, &format!(".from-{from}"))?;
            fault_point::growth(|| fs::rename(&unfinished, &to))
                .map_err(FileError::of("rename", &unfinished))?;
            dir::sync_dir(&self.directory)?;
            tracing::warn!(from = %path.display(), position = %from, path = %to.display(), reason, "set the end of a file aside");
            Ok(Some(to))
        };
        // After an error, remove the incomplete copy, so that it does not keep the last free blocks of a full disk.
        finish().inspect_err(|_| drop(atomic_file::remove(&unfinished)))
    }

    /// Copies the bytes of `path` from position `from` on to the file `to`. Returns false, and creates no file, if they are all zero.
    fn write_copy(&self, path: &Path, from: FilePosition, to: &Path) -> Result<bool, FileError> {
        let source = bad_sectors::open(path).map_err(FileError::of("open", path))?;
        let metadata = source.metadata().map_err(FileError::of("look up", path))?;
        let size_bytes = metadata.size_bytes().saturating_sub(from.0);
        let (mut buffer, mut copy) = (vec![0; COPY_STEP_BYTES], None);
        for done_bytes in (0..size_bytes).step_by(COPY_STEP_BYTES) {
            let step_bytes = (size_bytes - done_bytes).min(COPY_STEP_BYTES as u64);
            let part = &mut buffer[..step_bytes as usize];
            source
                .read_exact_at(part, from.0 + done_bytes)
                .map_err(FileError::of("read", path))?;
            if part.iter().all(|byte| *byte == 0) {
                continue;
            }
            let file = match &copy {
                Some(file) => file,
                None => {
                    dir::create_dir_all(&self.directory)?;
                    let created = fault_point::growth(|| File::create(to));
                    &*copy.insert(created.map_err(FileError::of("create", to))?)
                }
            };
            fault_point::write_all_at(file, part, done_bytes)
                .map_err(FileError::of("write", to))?;
        }
        let Some(file) = copy else {
            return Ok(false);
        };
        fault_point::growth(|| file.set_len(size_bytes)).map_err(FileError::of("extend", to))?;
        fault_point::change(|| file.sync_all()).map_err(FileError::of("sync", to))?;
        Ok(true)
    }

    /// Creates the set-aside directory if needed, and returns an unused path in it for the file `original`.
    fn free_path(&self, original: &Path, part: &str) -> Result<PathBuf, FileError> {
        dir::create_dir_all(&self.directory)?;
        let name = original.file_name().unwrap_or_default().to_string_lossy();
        let mut number = 1_u64;
        loop {
            let path = self
                .directory
                .join(format!("{name}{part}.{number}{SUFFIX}"));
            if !fs::try_exists(&path).map_err(FileError::of("look up", &path))? {
                return Ok(path);
            }
            number += 1;
        }
    }
}

/// How many files are set aside in a log directory.
pub fn file_count(log_dir: &Path) -> io::Result<u64> {
    let places = match fs::read_dir(log_dir.join(SET_ASIDE_DIRECTORY)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        places => places?,
    };
    // Ignore errors and unknown names: an operator may be removing these files, or may have put other files here.
    let files = places
        .flatten()
        .flat_map(|place| fs::read_dir(place.path()));
    let saved = files
        .flatten()
        .flatten()
        .filter(|file| file.file_name().to_string_lossy().ends_with(SUFFIX));
    Ok(saved.count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::partition_dir::RemovedDirName;
    use corelog_io::fault_point::planned::{self, Fault};

    fn segment_with(bytes: &[u8]) -> (tempfile::TempDir, SetAside, PathBuf) {
        let log_dir = tempfile::tempdir().unwrap();
        let partition_dir = log_dir.path().join("t-0");
        std::fs::create_dir(&partition_dir).unwrap();
        let path = partition_dir.join("0.log");
        std::fs::write(&path, bytes).unwrap();
        (log_dir, SetAside::of_partition(&partition_dir), path)
    }

    #[test]
    fn files_and_tails_are_kept_under_new_names_and_counted() {
        let bytes = [vec![7; 10], vec![0; 2 * COPY_STEP_BYTES]].concat();
        let (log_dir, place, path) = segment_with(&bytes);
        let copy = |from| place.copy_tail(&path, FilePosition(from), "test").unwrap();
        assert_eq!(copy(10), None, "only zeros follow");
        assert_eq!(file_count(log_dir.path()).unwrap(), 0);
        let (first, second) = (copy(4).unwrap(), copy(4).unwrap());
        assert!(first.ends_with("__set_aside/t-0/0.log.from-4.1.saved"));
        assert_eq!(std::fs::read(second).unwrap(), bytes[4..]);
        let moved = place.move_file(&path, "test").unwrap();
        assert_eq!(std::fs::read(moved).unwrap(), bytes);
        assert!(!path.exists());
        assert_eq!(file_count(log_dir.path()).unwrap(), 3);
    }

    #[test]
    fn the_directory_is_neither_a_partition_nor_a_stray() {
        assert_eq!(PartitionDirName::parse(SET_ASIDE_DIRECTORY), None);
        assert_eq!(RemovedDirName::parse(SET_ASIDE_DIRECTORY), None);
    }

    #[test]
    fn a_full_disk_leaves_the_original_and_no_partial_copy() {
        planned::for_each_change(|at| {
            let (log_dir, place, path) = segment_with(b"records");
            let copy = || place.copy_tail(&path, FilePosition(1), "test");
            let (copied, has_met) = planned::with(at, Fault::DiskFull, copy);
            assert!(copied.as_ref().err().is_none_or(FileError::is_disk_full));
            let count = file_count(log_dir.path()).unwrap();
            assert_eq!(count, u64::from(copied.is_ok()));
            assert!(!place.directory.join(UNFINISHED_FILE).exists());
            assert_eq!(std::fs::read(&path).unwrap(), b"records");
            has_met
        });
    }
}
