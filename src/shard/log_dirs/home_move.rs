//! Moves the metadata log to another home directory, at a start and before the log is opened. The right column says what the next start does
//! after a crash at that step. All functions do blocking I/O.
//!
//! ```text
//! the files are copied into TARGET/__metadata.new                begins again
//!   -> SOURCE/__metadata is renamed to __metadata.moving         renames it back, and begins again
//!     -> the copy is renamed to TARGET/__metadata                finishes the move
//!       -> the source is renamed to __metadata.old
//! ```
//!
//! So the node's Raft votes are never in two usable places. No start opens the log in `__metadata.old`. It is a backup, for the case that the target was
//! no lasting storage.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::reserve;
use corelog_base::config::log_dirs::absolute_path;
use corelog_controller::METADATA_DIRECTORY;
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fs};

/// The start of the names of the files that list the created replicas. They lie in the home directory, beside `__metadata`.
pub(crate) const CREATED_REPLICAS_FILE: &str = "created-replicas";

const COPY: &str = "__metadata.new";
const MOVING: &str = "__metadata.moving";
const OLD: &str = "__metadata.old";

/// A file in the source's renamed metadata directory, with the absolute paths of the source and the target, and a zero byte between them.
const ROUTE: &str = "moved-to";

/// An upper bound on the size of `ROUTE`: twice Linux's `PATH_MAX`.
const ROUTE_BYTES_MAX: u64 = 8 << 10;

/// Where the last move out of `source` has put the metadata log. `None` also if `source` is a copy of that directory.
pub(super) fn target_of(source: &Path) -> Option<PathBuf> {
    let folder = if is_interrupted(source) { MOVING } else { OLD };
    let route = atomic_file::read(&source.join(folder).join(ROUTE), ROUTE_BYTES_MAX).ok()??;
    let rest = route.strip_prefix(absolute_path(source).as_os_str().as_bytes())?;
    Some(OsStr::from_bytes(rest.strip_prefix(b"\0")?).into())
}

/// A full disk is no error. A config that is changed back before the next start then does not find the target.
fn record_route(source: &Path, target: &Path) -> Result<(), FileError> {
    let ends = [source, target].map(absolute_path);
    let route = ends
        .each_ref()
        .map(|end| end.as_os_str().as_bytes())
        .join(&0);
    let path = source.join(MOVING).join(ROUTE);
    match reserve::draw_on(source, || atomic_file::replace(&path, &route)) {
        Err(error) if error.is_disk_full() => Ok(()),
        written => written,
    }
}

/// Whether a move out of `directory` was interrupted.
pub(super) fn is_interrupted(directory: &Path) -> bool {
    fs::is_dir(directory.join(MOVING))
}

/// Puts the metadata log back after an interrupted move whose target has none.
pub(super) fn undo(source: &Path) -> Result<(), FileError> {
    atomic_file::remove(&source.join(MOVING).join(ROUTE))?;
    rename(source, MOVING, METADATA_DIRECTORY)
}

pub(super) fn run(source: &Path, target: &Path) -> Result<(), FileError> {
    let copy = target.join(COPY);
    remove_directory(&copy)?;
    dir::create_dir_all(&copy)?;
    copy_files(&list(&source.join(METADATA_DIRECTORY))?, &copy)?;
    remove_created_replicas(target)?;
    copy_files(&created_replicas(source)?, target)?;
    dir::sync_dir(target)?;
    remove_directory(&source.join(MOVING))?;
    rename(source, METADATA_DIRECTORY, MOVING)?;
    record_route(source, target)?;
    rename(target, COPY, METADATA_DIRECTORY)?;
    tracing::info!(from = %source.display(), to = %target.display(), "moved the metadata log");
    finish(source)
}

/// The last step of a move whose target has the metadata log.
pub(super) fn finish(source: &Path) -> Result<(), FileError> {
    // The metadata log may have moved back since.
    if !fs::is_dir(source.join(METADATA_DIRECTORY)) {
        remove_created_replicas(source)?;
    }
    remove_directory(&source.join(OLD))?;
    rename(source, MOVING, OLD)
}

fn rename(directory: &Path, from: &str, to: &str) -> Result<(), FileError> {
    let (from, to) = (directory.join(from), directory.join(to));
    reserve::draw_on(directory, || {
        fs::rename(&from, &to).map_err(FileError::of("rename", &from))
    })?;
    dir::sync_dir(directory)
}

fn copy_files(files: &[PathBuf], target: &Path) -> Result<(), FileError> {
    // Skip unfinished files: their names are those through which the others are written.
    let is_unfinished = |path: &&PathBuf| path.extension().is_some_and(|end| end == "tmp");
    for path in files.iter().filter(|path| !is_unfinished(path)) {
        let bytes = fs::read(path).map_err(FileError::of("read", path))?;
        let name = path.file_name().expect("a listed file has a name");
        atomic_file::replace(&target.join(name), &bytes)?;
    }
    Ok(())
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let entries = fs::read_dir(directory);
    let paths = entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(FileError::of("list", directory))
}

fn created_replicas(directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let mut paths = list(directory)?;
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // A topic can have this name too.
        name.starts_with(CREATED_REPLICAS_FILE) && !fs::is_dir(path)
    });
    Ok(paths)
}

fn remove_created_replicas(directory: &Path) -> Result<(), FileError> {
    (created_replicas(directory)?.iter()).try_for_each(|path| atomic_file::remove(path))
}

fn remove_directory(path: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(FileError::of("remove", path)),
    }
}
