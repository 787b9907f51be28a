//! An empty file in a partition's directory that exists while `write.caching` may acknowledge records from memory. If the broker finds the
//! file at startup, the replica may have lost records, even if the topic's config has changed since.
//!
//! The file is not synced: after a power loss every replica counts as having lost records anyway.

use std::path::Path;

use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, fs};

pub(crate) const CACHING_MARK_FILE: &str = "write.caching";

pub fn create(dir: &Path) -> Result<(), FileError> {
    let path = dir.join(CACHING_MARK_FILE);
    let created = fs::File::create(&path).map(drop);
    created.map_err(FileError::of("create", &path))
}

pub fn remove(dir: &Path) -> Result<(), FileError> {
    atomic_file::remove(&dir.join(CACHING_MARK_FILE))
}

/// Removes the file, and returns whether it existed.
pub fn take(dir: &Path) -> Result<bool, FileError> {
    let path = dir.join(CACHING_MARK_FILE);
    let exists = fs::try_exists(&path).map_err(FileError::of("look up", &path))?;
    if exists {
        remove(dir)?;
    }
    Ok(exists)
}
