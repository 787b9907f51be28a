//! The errors of a compaction.

use std::path::PathBuf;

use corelog_base::model::{FilePosition, Offset};
use corelog_io::disk::{DiskError, DiskOperation};
use corelog_io::file_error::{FileError, SYNC_DIRECTORY};
use corelog_io::os_error::OsErrorKind;

/// Why a compaction ended early. The log is unchanged, except for the groups of segments that were already replaced.
#[derive(Debug, thiserror::Error)]
pub enum CleaningError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{}: the batch at position {position} is damaged", path.display())]
    Corrupt {
        path: PathBuf,
        position: FilePosition,
    },
    #[error("{}: the batch that ends at offset {last_offset} would exceed the maximum segment size", path.display())]
    TooLarge { path: PathBuf, last_offset: Offset },
    #[error("cannot rewrite the records of the batch at offset {base_offset}: {source}")]
    Rewrite {
        base_offset: Offset,
        source: std::io::Error,
    },
    /// The shard cancelled the cleaning: the topic is deleted or no longer compacted, segments were deleted, or the broker is stopping.
    #[error("compaction was cancelled")]
    Ended,
}

impl CleaningError {
    /// Whether the error leaves it unknown which of the written bytes are on disk.
    pub fn is_device_failure(&self) -> bool {
        let error = match self {
            Self::Disk(error) => error,
            Self::File(error) => return error.operation == SYNC_DIRECTORY,
            _ => return false,
        };
        let changes = !matches!(error.operation(), DiskOperation::Read | DiskOperation::Open);
        changes && error.kind() == OsErrorKind::Device
    }
}
