//! Directory operations. These calls block, so run them with `io::blocking::run`.

use std::io;
use std::path::Path;

use super::file_error::{FileError, SYNC_DIRECTORY, SYNC_FILE_SYSTEM};
use crate::fs::{self, File};
use crate::test_hooks::fault_point;
use crate::test_hooks::planted::Planted;

/// Makes a directory's entries survive a power loss. Call it after creating, renaming or removing a file in the directory.
pub fn sync_dir(directory: &Path) -> Result<(), FileError> {
    let opened =
        fault_point::change(|| File::open(directory)).map_err(FileError::of("open", directory))?;
    fault_point::change(|| opened.sync_all()).map_err(FileError::of(SYNC_DIRECTORY, directory))
}

/// Creates a directory and its missing ancestors, and syncs the parent of each, so that they survive a power loss. Also syncs the parent of the
/// deepest directory that already exists, because the process that created that directory may have crashed before its own sync.
pub fn create_dir_all(directory: &Path) -> Result<(), FileError> {
    let above = parent_of(directory);
    let is_there = || fs::try_is_dir(directory).map_err(FileError::of("stat", directory));
    if !is_there()? {
        // The recursion ends at the root or at the working directory.
        if above != directory {
            create_dir_all(above)?;
        }
        match fs::create_dir(directory) {
            // Another process created the directory first.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_there()? => {}
            made => made.map_err(FileError::of("create the directory", directory))?,
        }
        return sync_dir(above);
    }
    if Planted::DirectoryNameUnsynced.is_here() || is_mount_point(directory, above) {
        return Ok(());
    }
    match sync_dir(above) {
        // Ignore the error if the file system cannot sync directories, or if this process may not open the parent. In the second case
        // the broker did not create `directory`, so it has no change to sync.
        Err(error) if has_nothing_to_sync(&error.source) => Ok(()),
        synced => synced,
    }
}

/// Whether `directory` is the root or a mount point. Its directory entry is then not on its own file system, and needs no sync.
fn is_mount_point(directory: &Path, above: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|it| it.device()).ok();
    directory.parent().is_none() || device(directory) != device(above)
}

fn has_nothing_to_sync(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::Unsupported
            | io::ErrorKind::ReadOnlyFilesystem
    )
}

/// Makes all changes on the file system of `directory` survive a power loss. One call covers any number of files.
pub fn sync_file_system(directory: &Path) -> Result<(), FileError> {
    let opened = File::open(directory).map_err(FileError::of("open", directory))?;
    fault_point::change(|| opened.sync_file_system())
        .map_err(FileError::of(SYNC_FILE_SYSTEM, directory))
}

/// Returns the parent directory of `path`, which is `.` for a bare file name.
pub(crate) fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn creating_nested_directories_twice_succeeds() {
        let directory = tempfile::tempdir().expect("a directory");
        let nested = directory.path().join("a/b/c");
        create_dir_all(&nested).expect("new directories");
        create_dir_all(&nested).expect("existing directories");
        assert!(nested.is_dir());
    }

    #[test]
    fn creating_the_working_directory_succeeds() {
        create_dir_all(Path::new(".")).expect("a directory");
        create_dir_all(Path::new("/")).expect("a directory");
        create_dir_all(Path::new("disk")).expect("a directory, from here");
    }

    #[test]
    fn an_existing_directory_is_accepted_on_a_file_system_without_directory_sync() {
        create_dir_all(Path::new("/proc/self/fd")).expect("a directory");
        sync_file_system(Path::new(".")).expect("a file system");
    }

    #[test]
    fn an_error_names_the_path() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("file");
        fs::write(&path, b"").expect("a file");
        let error = create_dir_all(&path.join("below")).expect_err("a file is no directory");
        assert_eq!(error.path, path);
        let error = sync_dir(&directory.path().join("missing")).expect_err("no directory");
        assert!(error.to_string().contains("missing"), "{error}");
    }

    #[test]
    fn a_directory_that_appears_during_its_creation_is_not_an_error() {
        let directory = tempfile::tempdir().expect("a directory");
        create_dir_all(&directory.path().join("new/../data")).expect("`new/..` is there");
        assert!(directory.path().join("data").is_dir());
    }
}
