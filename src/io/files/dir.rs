//! Directory operations. These calls block, so run them with `io::blocking::run`.

use std::io;
use std::path::Path;

use super::file_error::{FileError, SYNC_DIRECTORY, SYNC_FILE_SYSTEM};
use crate::fs::{self, File};
use crate::test_hooks::fault_point;
use crate::test_hooks::planted::Planted;

/// Makes the names in a directory survive a power cut: after creating, renaming or removing a file in it.
pub fn sync_dir(directory: &Path) -> Result<(), FileError> {
    let opened =
        fault_point::change(|| File::open(directory)).map_err(FileError::of("open", directory))?;
    fault_point::change(|| opened.sync_all()).map_err(FileError::of(SYNC_DIRECTORY, directory))
}

/// Makes a directory and what is missing above it, each name surviving a power cut: also that of the lowest one that is there already, since
/// whoever made it may have died before its name was synced.
pub fn create_dir_all(directory: &Path) -> Result<(), FileError> {
    let above = parent_of(directory);
    let is_there = || fs::try_is_dir(directory).map_err(FileError::of("stat", directory));
    if !is_there()? {
        // A path ends at its root, or where the process works.
        if above != directory {
            create_dir_all(above)?;
        }
        match fs::create_dir(directory) {
            // Another process was faster.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_there()? => {}
            made => made.map_err(FileError::of("create the directory", directory))?,
        }
        return sync_dir(above);
    }
    if Planted::DirectoryNameUnsynced.is_here() || is_root_of_its_own(directory, above) {
        return Ok(());
    }
    match sync_dir(above) {
        // A directory that this process may not read was not made by it; and not every file system has names to be synced.
        Err(error) if has_nothing_to_sync(&error.source) => Ok(()),
        synced => synced,
    }
}

/// Whether another file system begins with `directory`, whose name is none of its own.
fn is_root_of_its_own(directory: &Path, above: &Path) -> bool {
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

/// Makes everything that was done on the file system of `directory` survive a power cut: one call for any number of files.
pub fn sync_file_system(directory: &Path) -> Result<(), FileError> {
    let opened = File::open(directory).map_err(FileError::of("open", directory))?;
    fault_point::change(|| opened.sync_file_system())
        .map_err(FileError::of(SYNC_FILE_SYSTEM, directory))
}

/// Where a path lies; a bare name lies in the directory that the process works in.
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
    fn nested_directories_are_made_and_made_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let nested = directory.path().join("a/b/c");
        create_dir_all(&nested).expect("new directories");
        create_dir_all(&nested).expect("existing directories");
        assert!(nested.is_dir());
    }

    #[test]
    fn where_the_process_works_is_there_already() {
        create_dir_all(Path::new(".")).expect("a directory");
        create_dir_all(Path::new("/")).expect("a directory");
        create_dir_all(Path::new("disk")).expect("a directory, from here");
    }

    #[test]
    fn a_directory_on_a_file_system_without_names_to_sync_is_there_as_well() {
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
    fn a_directory_that_is_there_by_the_time_it_is_made_is_no_error() {
        let directory = tempfile::tempdir().expect("a directory");
        create_dir_all(&directory.path().join("new/../data")).expect("`new/..` is there");
        assert!(directory.path().join("data").is_dir());
    }
}
