//! Why an attempt to move a replica to another log directory has ended early.

use corelog_io::disk::DiskError;
use corelog_io::file_error::FileError;

#[derive(Debug, thiserror::Error)]
pub(super) enum MoveError {
    #[error("the move was cancelled or redirected, or the broker is stopping")]
    Ended,
    /// The source log was closed or truncated, or a resource such as file descriptors was exhausted. The move starts over.
    #[error("{0}")]
    Interrupted(String),
    /// A lasting failure, such as a full disk or an I/O error. The broker cancels the move.
    #[error("{0}")]
    Failed(String),
}

impl MoveError {
    pub fn of_file(error: &FileError) -> Self {
        Self::of(error, error.shortage().is_some() && !error.is_disk_full())
    }

    pub fn of_disk(error: &DiskError) -> Self {
        let is_full = error.shortage() == Some(corelog_io::os_error::Shortage::Space);
        Self::of(error, error.shortage().is_some() && !is_full)
    }

    fn of(error: &dyn std::fmt::Display, may_pass: bool) -> Self {
        if may_pass {
            Self::Interrupted(error.to_string())
        } else {
            Self::Failed(error.to_string())
        }
    }
}
