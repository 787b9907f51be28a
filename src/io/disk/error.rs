//! File errors, with the path and the position at which they occurred.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use crate::files::file_error::{FileError, SYNC_DIRECTORY, SYNC_FILE_SYSTEM, SYNC_LOG};
use crate::os_error::{OsErrorKind, Shortage};
use crate::test_hooks::planted::Planted;
use corelog_base::model::FilePosition;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOperation {
    Open,
    Write,
    Read,
    Allocate,
    Truncate,
    Sync,
    Rename,
    Stat,
    Close,
}

impl fmt::Display for DiskOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "open",
            Self::Write => "write",
            Self::Read => "read",
            Self::Allocate => "allocate space for",
            Self::Truncate => "truncate",
            Self::Sync => "fdatasync",
            Self::Rename => "rename",
            Self::Stat => "stat",
            Self::Close => "close",
        })
    }
}

#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("cannot {operation} '{}': {source}", path.display())]
    File {
        operation: DiskOperation,
        path: PathBuf,
        source: io::Error,
    },
    #[error("cannot {operation} '{}' at {position} ({len_bytes} bytes): {source}", path.display())]
    Range {
        operation: DiskOperation,
        path: PathBuf,
        position: FilePosition,
        len_bytes: usize,
        source: io::Error,
    },
    /// A short read or write. The remaining bytes were not retried, and their state is unknown. The kernel gives no reason, so for a write
    /// `no_space` records whether the file system lacked the space for the remaining bytes.
    #[error("{operation} of '{}' at {position} stopped after {got_bytes} of {wanted_bytes} bytes", path.display())]
    Short {
        operation: DiskOperation,
        path: PathBuf,
        position: FilePosition,
        wanted_bytes: usize,
        got_bytes: usize,
        no_space: bool,
    },
}

/// Converts the error of a blocking file or directory operation.
impl From<FileError> for DiskError {
    fn from(error: FileError) -> Self {
        let FileError {
            operation,
            path,
            source,
        } = error;
        Self::File {
            operation: match operation {
                SYNC_DIRECTORY | SYNC_FILE_SYSTEM | SYNC_LOG => DiskOperation::Sync,
                _ => DiskOperation::Rename,
            },
            path,
            source,
        }
    }
}

impl DiskError {
    pub fn operation(&self) -> DiskOperation {
        match self {
            Self::File { operation, .. }
            | Self::Range { operation, .. }
            | Self::Short { operation, .. } => *operation,
        }
    }

    #[cfg(test)]
    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::File { path, .. } | Self::Range { path, .. } | Self::Short { path, .. } => path,
        }
    }

    pub fn kind(&self) -> OsErrorKind {
        match self {
            Self::File { source, .. } | Self::Range { source, .. } => OsErrorKind::of(source),
            Self::Short { no_space: true, .. } => OsErrorKind::Shortage(Shortage::Space),
            Self::Short {
                no_space: false, ..
            } => OsErrorKind::Device,
        }
    }

    /// Returns the exhausted resource, if the operation may be retried once that resource is available. A failed fdatasync is never
    /// retried, whatever its error: a second call reports success although the data is lost.
    pub fn shortage(&self) -> Option<Shortage> {
        match (self.operation(), self.kind()) {
            (DiskOperation::Sync, _) => None,
            (_, OsErrorKind::Shortage(Shortage::Space)) if Planted::FullDiskIsBroken.is_here() => {
                None
            }
            (_, OsErrorKind::Shortage(shortage)) => Some(shortage),
            _ => None,
        }
    }

    /// Builds the error that opening `path` returns when no file descriptor is left (EMFILE).
    pub fn no_descriptor(path: &Path) -> Self {
        let source = io::Error::from_raw_os_error(libc::EMFILE);
        Self::file(DiskOperation::Open, path, source)
    }

    pub(super) fn file(operation: DiskOperation, path: &Path, source: io::Error) -> Self {
        Self::File {
            operation,
            path: path.to_owned(),
            source,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(operation: DiskOperation, number: i32) -> DiskError {
        let source = io::Error::from_raw_os_error(number);
        DiskError::file(operation, Path::new("/x"), source)
    }

    #[test]
    fn a_failed_blocking_sync_is_not_retried_after_its_conversion() {
        for operation in [SYNC_DIRECTORY, SYNC_FILE_SYSTEM, SYNC_LOG] {
            let source = io::Error::from_raw_os_error(libc::ENOSPC);
            let error = DiskError::from(FileError::of(operation, Path::new("/x"))(source));
            assert_eq!(error.shortage(), None, "{operation}");
        }
    }

    #[test]
    fn every_operation_but_a_sync_may_be_tried_again_after_a_shortage() {
        use DiskOperation::{Allocate, Close, Open, Read, Stat, Sync, Truncate, Write};
        for (number, shortage) in [
            (libc::ENOSPC, Shortage::Space),
            (libc::EDQUOT, Shortage::Space),
            (libc::EMFILE, Shortage::Descriptors),
            (libc::ENFILE, Shortage::Descriptors),
            (libc::ENOMEM, Shortage::Memory),
            (libc::EAGAIN, Shortage::Busy),
        ] {
            for operation in [Open, Write, Read, Allocate, Truncate, Stat, Close] {
                assert_eq!(failed(operation, number).shortage(), Some(shortage));
            }
            assert_eq!(failed(Sync, number).shortage(), None, "{number}");
        }
        for operation in [Open, Write, Read, Allocate, Truncate, Sync, Stat, Close] {
            assert_eq!(failed(operation, libc::EIO).shortage(), None);
            assert_eq!(failed(operation, libc::EIO).kind(), OsErrorKind::Device);
        }
    }

    #[test]
    fn a_message_names_operation_path_and_position() {
        let error = DiskError::Short {
            operation: DiskOperation::Write,
            path: "/data/t-0/00000000000000000000.log".into(),
            position: FilePosition(8192),
            wanted_bytes: 16384,
            got_bytes: 4096,
            no_space: false,
        };
        assert_eq!(
            error.to_string(),
            "write of '/data/t-0/00000000000000000000.log' at 8192 stopped after 4096 of 16384 bytes"
        );
        assert_eq!(error.kind(), OsErrorKind::Device);
    }
}
