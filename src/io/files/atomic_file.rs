//! Replaces small files atomically. These calls block, so run them with `io::blocking::run`.

use std::io::{self, Read};
use std::path::Path;

use super::dir;
use super::file_error::FileError;
use crate::fs::{self, File, bad_sectors};
use crate::test_hooks::fault_point;
use crate::test_hooks::planted::Planted;

/// The suffix of the temporary file that [`replace`] writes and then renames.
pub const UNFINISHED_SUFFIX: &str = ".tmp";

/// Replaces a small file atomically. After a crash at any point, the path holds either the old bytes or the new bytes. Once this returns
/// `Ok`, the new bytes survive a power loss. Each path may have only one writer at a time.
pub fn replace(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    replace_through(path, UNFINISHED_SUFFIX, bytes)
}

/// Like [`replace`], with another suffix for the temporary file. Overwrites a temporary file that a crash left.
pub fn replace_through(path: &Path, suffix: &str, bytes: &[u8]) -> Result<(), FileError> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(suffix);
    let unfinished = Path::new(&unfinished);
    let written = write_new(unfinished, bytes).and_then(|()| {
        fault_point::growth(|| fs::rename(unfinished, path))
            .map_err(FileError::of("rename", unfinished))
    });
    if let Err(error) = written {
        // Free the temporary file's space: on a full disk, the next write may need it.
        let _ = remove(unfinished);
        return Err(error);
    }
    if Planted::RenameWithoutSync.is_here() {
        return Ok(());
    }
    dir::sync_dir(dir::parent_of(path))
}

/// Overwrites the start of an existing file in place. Use it instead of [`replace`] when the disk has no space for a temporary file.
pub fn overwrite(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    let file = fault_point::change(|| bad_sectors::open_with(File::options().write(true), path))
        .map_err(FileError::of("open", path))?;
    fault_point::change(|| file.write_all_at(bytes, 0)).map_err(FileError::of("write", path))?;
    fault_point::change(|| file.sync_all()).map_err(FileError::of("sync", path))
}

fn write_new(unfinished: &Path, bytes: &[u8]) -> Result<(), FileError> {
    let file = fault_point::growth(|| File::create(unfinished))
        .map_err(FileError::of("create", unfinished))?;
    fault_point::write_all_at(&file, bytes, 0).map_err(FileError::of("write", unfinished))?;
    fault_point::change(|| file.sync_all()).map_err(FileError::of("sync", unfinished))
}

/// Reads a small file, or returns `None` if it does not exist. To bound memory, reads at most `bytes_max + 1` bytes. The caller's decoder
/// then rejects an oversized file as incomplete.
pub fn read(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, FileError> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(FileError::of("open", path))?,
    };
    let mut bytes = Vec::new();
    file.take(bytes_max.saturating_add(1))
        .read_to_end(&mut bytes)
        .map_err(FileError::of("read", path))?;
    Ok(Some(bytes))
}

/// Removes a file. A missing file is not an error.
pub fn remove(path: &Path) -> Result<(), FileError> {
    match fault_point::change(|| fs::remove_file(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(FileError::of("remove", path)(error))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_no_temporary_file_remains() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        assert_eq!(read(&path, 100).unwrap(), None);
        replace(&path, b"one").unwrap();
        replace(&path, b"two!").unwrap();
        assert_eq!(read(&path, 100).unwrap().unwrap(), b"two!");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_beyond_its_bound_is_read_no_further() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        replace(&path, &[0; 5_000]).unwrap();
        assert_eq!(read(&path, 100).unwrap().unwrap().len(), 101);
    }

    #[test]
    fn a_temporary_file_left_by_a_crash_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        for suffix in [UNFINISHED_SUFFIX, ".new"] {
            let left_over = dir.path().join(format!("state{suffix}"));
            fs::write(left_over, b"left over from a crash").unwrap();
            replace_through(&path, suffix, b"new").unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"new");
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "{suffix}");
        }
    }

    #[test]
    fn errors_name_the_operation_and_the_path() {
        let error = replace(Path::new("/nonexistent/x"), b"")
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("cannot create /nonexistent/x.tmp: "),
            "{error}"
        );
        assert!(remove(Path::new("/nonexistent/x")).is_ok());
    }
}
