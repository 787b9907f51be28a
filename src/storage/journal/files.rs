//! The journal's directory, and the sizes of the files in it.

use std::path::{Path, PathBuf};

use crate::journal::ring::RING_BYTES_MIN;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::file_error::FileError;
use corelog_io::fs;

/// This name cannot collide with a partition directory, whose name ends in a number.
pub(super) const RINGS_DIRECTORY: &str = "__journal";

/// Rounds `bytes` down to a valid ring file size (whole pages). Returns 0 if it is below `RING_BYTES_MIN`.
pub(super) fn usable_bytes(bytes: u64) -> u64 {
    if bytes < RING_BYTES_MIN {
        0
    } else {
        bytes - bytes % PAGE_BYTES as u64
    }
}

/// The paths and sizes of the journal's files that have `extension`.
pub(super) fn existing_files(
    data: &Path,
    extension: &str,
) -> Result<Vec<(PathBuf, u64)>, FileError> {
    let directory = data.join(RINGS_DIRECTORY);
    let list = || -> std::io::Result<_> {
        let mut rings = Vec::new();
        if fs::try_exists(&directory)? {
            for entry in fs::read_dir(&directory)? {
                let entry = entry?;
                if entry.path().extension().is_some_and(|it| it == extension) {
                    rings.push((entry.path(), entry.metadata()?.size_bytes()));
                }
            }
        }
        rings.sort();
        Ok(rings)
    };
    list().map_err(FileError::of("list", &directory))
}
