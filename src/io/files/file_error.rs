use std::io;
use std::path::{Path, PathBuf};

use crate::os_error::Shortage;

/// A failed file system operation, with its name and path.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct FileError {
    pub operation: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

/// The `operation` name for an fsync of a directory.
pub const SYNC_DIRECTORY: &str = "sync directory";

/// The `operation` name for rewriting the damaged segments of one log. That needs far more free disk space than opening a log does, so if this
/// operation runs out of space, other logs may still open.
pub const SALVAGE: &str = "salvage";

/// The `operation` name for a syncfs.
pub const SYNC_FILE_SYSTEM: &str = "sync the file system of";

/// The `operation` name for an fsync of a log file. Unlike a small file, a log is not rewritten after a failed sync, so there is no safe retry.
pub const SYNC_LOG: &str = "sync log";

impl FileError {
    pub fn is_disk_full(&self) -> bool {
        self.shortage() == Some(Shortage::Space)
    }

    /// Returns the exhausted resource, such as disk space, if the operation may be retried. A small file is rewritten in full by the retry, so that
    /// is safe even after a failed sync. A failed sync of a directory, a log or a file system is never retried: a second sync may report success
    /// for lost data.
    pub fn shortage(&self) -> Option<Shortage> {
        match self.operation {
            SYNC_DIRECTORY | SYNC_FILE_SYSTEM | SYNC_LOG => None,
            _ => Shortage::of(&self.source),
        }
    }

    /// Whether the disk can no longer be trusted: a read or write failed, or a failed fsync left the data in an unknown state.
    pub fn is_disk_failure(&self) -> bool {
        self.shortage().is_none() && (self.is_device_error() || self.operation.starts_with("sync"))
    }

    /// Whether the device failed (EIO), or the file system has become read-only (EROFS).
    pub fn is_device_error(&self) -> bool {
        matches!(self.source.raw_os_error(), Some(libc::EIO | libc::EROFS))
    }

    /// For `map_err`: names the operation and its path.
    pub fn of(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self {
            operation,
            path: path.to_owned(),
            source,
        }
    }
}

/// Drops the operation and the path, for callers that add their own context.
impl From<FileError> for io::Error {
    fn from(error: FileError) -> Self {
        error.source
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_distinguished_from_a_failure() {
        let failed = |number| {
            let source = io::Error::from_raw_os_error(number);
            FileError::of("write", Path::new("/x"))(source)
        };
        assert_eq!(failed(libc::EMFILE).shortage(), Some(Shortage::Descriptors));
        assert!(failed(libc::ENOSPC).is_disk_full());
        assert!(!failed(libc::EMFILE).is_disk_full());
        assert_eq!(failed(libc::EIO).shortage(), None);
        let source = io::Error::from_raw_os_error(libc::ENOMEM);
        let unsynced = FileError::of(SYNC_DIRECTORY, Path::new("/x"))(source);
        assert_eq!(unsynced.shortage(), None);
        assert!(unsynced.is_disk_failure());
    }
}
